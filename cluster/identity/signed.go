package identity

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/service"
)

// Signing determines which workers must sign their requests.
type Signing string

// The values of [Signing].
const (
	// SignOnceSeen is the default. Once a worker registers with a signature, it must always sign. Other workers need
	// only present their key.
	SignOnceSeen Signing = ""
	SignRequired Signing = "require" // all workers must sign
	SignIgnored  Signing = "off"     // signatures are never required or checked
)

const (
	// signatureWindow is the largest allowed difference between a signature's time and the control plane's. A worker that
	// exceeds it is sent the correct time, and signs again.
	signatureWindow = 30 * time.Second
	// maxSignatures limits the signatures in each of the replay cache's two generations.
	maxSignatures = 1 << 20
)

// ErrStale rejects a request that was signed for a different run (process) of the control plane, was signed outside the
// time window, or was replayed. It does not count as a failed login: the response carries the current run and time, and
// the worker retries.
var ErrStale = entropy.Errorf(entropy.CodeUnauthorized,
	"the request was signed for a different run of the control plane or a different time, or it was replayed").
	WithHint("sign it again with the value of the %s header; entropy worker does this automatically", auth.HeaderSignFor)

// ErrRepeated is the [ErrStale] for a valid signature that was, or may have been, used before.
var ErrRepeated = fmt.Errorf("repeated signature: %w", ErrStale)

// boundKey holds the public signing key that is bound to a worker's credential.
type boundKey struct {
	keyHash string
	public  [ed25519.PublicKeySize]byte
	runKey  *auth.RunKey // the most recently used run key, or nil
}

// BindWorkerKey binds the worker key with the given hash to a public signing key. Requests that present the worker key
// must then have a matching signature, and open requests without one are canceled.
func (a *Authenticator) BindWorkerKey(id entropy.WorkerID, keyHash string, public [ed25519.PublicKeySize]byte) {
	a.mu.Lock()
	old := a.bound[id]
	a.bound[id] = boundKey{keyHash: keyHash, public: public}
	a.mu.Unlock()
	if old.keyHash != keyHash || old.public != public {
		a.recheck(id)
	}
}

// Run returns the ID of this control plane process and the time since its start. Workers include both in their signatures.
func (a *Authenticator) Run() auth.Run {
	return auth.Run{ID: a.run, Time: a.now().Sub(a.began).Milliseconds()}
}

// SignedBy returns the public key that signed an authenticated request. It returns false if the request is unsigned or
// signatures are ignored.
func (a *Authenticator) SignedBy(r *http.Request) (public [ed25519.PublicKeySize]byte, ok bool) {
	values := r.Header[auth.HeaderSignature]
	if len(values) != 1 || a.conf.Signing == SignIgnored {
		return public, false
	}
	s, err := auth.ParseSignature(values[0])
	return s.Key, err == nil
}

// checkSignature checks the signature of a request that presents a worker's key. If the "known" argument is true, the
// request was already accepted, and only the signer's identity is checked.
func (a *Authenticator) checkSignature(r *http.Request, key Credential, known bool) error {
	if a.conf.Signing == SignIgnored {
		return nil
	}
	a.mu.RLock()
	owner := a.bound[entropy.WorkerID(key.ID)]
	a.mu.RUnlock()
	bound := owner.keyHash == key.Hash
	switch values := r.Header[auth.HeaderSignature]; {
	case len(values) == 0 && bound:
		return entropy.Errorf(entropy.CodeUnauthorized, "worker %s normally signs its requests, but this one is not signed", key.ID).
			WithHint("run the release of entropy that last ran on the worker, or a newer one; " +
				"to accept unsigned requests, start entropy control with --signed-workers off")
	case len(values) == 0 && a.conf.Signing == SignRequired:
		return entropy.Errorf(entropy.CodeUnauthorized, "this control plane accepts only workers that sign their requests").
			WithHint("upgrade entropy on %s", key.ID)
	case len(values) == 0:
		return nil
	case len(values) > 1:
		return errUnauthorized
	}
	s, err := auth.ParseSignature(r.Header[auth.HeaderSignature][0])
	switch {
	case err != nil:
		return err
	case bound && s.Key != owner.public:
		return entropy.Errorf(entropy.CodeUnauthorized, "the request is not signed with the key of worker %s", key.ID).
			WithHint("copy %s from the worker's old data directory; "+
				"if it is lost, run entropy worker reset-identity on the worker and join with a different --name", SigningKeyFile)
	case known:
		return nil
	}
	return a.admitOnce(r, key, &s)
}

// admitOnce verifies a new request's signature and rejects replays.
func (a *Authenticator) admitOnce(r *http.Request, key Credential, s *auth.Signature) error {
	now := a.Run()
	if off := s.Run.Time - now.Time; s.Run.ID != now.ID || max(off, -off) > signatureWindow.Milliseconds() {
		return ErrStale
	}
	if !a.verify(r, key, s) {
		return errUnauthorized
	}
	if !a.replays.first([16]byte(s.Value[:16]), s.Run.Time, now.Time) {
		return ErrRepeated
	}
	if r.Body != nil && !auth.NamesContent(r.URL.Path) {
		r.Body = &signedBody{r.Body, sha256.New(), s.Body}
	}
	return nil
}

// verify reports whether the holder of s.Key signed the request. The worker may use that key directly, or an
// [auth.RunKey], a secret that it shares with this process. One run key is cached per worker, and only for workers
// with a registered signing key, so that unknown callers cannot consume memory.
func (a *Authenticator) verify(r *http.Request, key Credential, s *auth.Signature) bool {
	call := auth.SignedCall{KeyHash: key.Hash, Method: r.Method, Target: auth.SignedTarget(r.URL), Epoch: r.Header.Get(service.HeaderEpoch)}
	id, offer := entropy.WorkerID(key.ID), r.Header.Get(auth.HeaderRunKey)
	if offer == "" {
		return s.Verify(call)
	}
	a.mu.RLock()
	owner := a.bound[id]
	a.mu.RUnlock()
	bound := owner.keyHash == key.Hash && owner.public == s.Key
	if bound && owner.runKey != nil && owner.runKey.Offer == offer {
		return owner.runKey.Verify(s, call)
	}
	runKey := auth.AcceptRunKey(a.runSecret, key.Hash, s.Key, offer)
	if runKey == nil || !runKey.Verify(s, call) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if bound && a.bound[id] == owner {
		owner.runKey = runKey
		a.bound[id] = owner
	}
	return true
}

// signedBody wraps a request body. It returns an error instead of EOF if the body does not match the signed hash.
type signedBody struct {
	io.ReadCloser
	sum  hash.Hash
	want [sha256.Size]byte
}

// Read reads from the body.
func (b *signedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.sum.Write(p[:n])
	if err == io.EOF && [sha256.Size]byte(b.sum.Sum(nil)) != b.want {
		err = entropy.Errorf(entropy.CodeUnauthorized, "the request body does not match its signature").
			WithHint("try again; if it still fails, check for a proxy that modifies requests")
	}
	return n, err
}

// replayCache remembers recent signatures, to detect replays. It keeps two sets (generations), and drops the older one
// when the newer one is full or old enough. It can then no longer recognize the dropped signatures, so it rejects any
// signature that is not newer than all of them.
type replayCache struct {
	mu        sync.Mutex
	last, now replayGeneration
	floor     int64 // signatures with an earlier timestamp are rejected
	max       int   // see maxSignatures
}

type replayGeneration struct {
	seen   map[[16]byte]struct{} // keyed by the first 16 bytes of the signature, which a sender cannot choose
	since  int64                 // when this generation started
	newest int64                 // the latest timestamp among the signatures
}

// first records a signature and reports whether it is new. at is the signed time and now is the current time, both in
// milliseconds since the control plane's run began.
func (h *replayCache) first(id [16]byte, at, now int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.now.seen == nil || now-h.now.since > 2*signatureWindow.Milliseconds() || len(h.now.seen) >= h.max {
		if h.last.seen != nil {
			h.floor = max(h.floor, h.last.newest+1)
		}
		h.last, h.now = h.now, replayGeneration{seen: map[[16]byte]struct{}{}, since: now, newest: -1}
	}
	_, before := h.last.seen[id]
	_, again := h.now.seen[id]
	if before || again || at < h.floor {
		return false
	}
	h.now.seen[id] = struct{}{}
	h.now.newest = max(h.now.newest, at)
	return true
}
