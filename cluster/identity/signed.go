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
)

// Signing says which workers have to sign their calls.
type Signing string

// The values of [Signing].
const (
	// SignOnceSeen is the zero value: a worker that signs has to from its first
	// registration on, and the others show their key alone.
	SignOnceSeen Signing = ""
	SignRequired Signing = "require" // all have to
	SignIgnored  Signing = "off"     // nobody has to, not even who did
)

const (
	// signedFor is how far the time of a signature may be from the control plane's. A
	// worker that is farther off is told the time, and signs again.
	signedFor = 30 * time.Second
	// maxHeard bounds the signatures that are remembered, in each of two halves.
	maxHeard = 1 << 20
)

// ErrStale refuses a call whose signature is of another run of the control plane, or
// of another time, or was heard before. It is no guess at a credential: the answer
// says what to sign for, and the worker repeats the call.
var ErrStale = entropy.Errorf(entropy.CodeUnauthorized,
	"the request was signed for a different run of the control plane or a different time, or it was replayed").
	WithHint("sign it again with the value of the %s header; entropy worker does this automatically", entropy.HeaderSignFor)

// ErrRepeated is the [ErrStale] of a valid signature that was heard before, or may have been.
var ErrRepeated = fmt.Errorf("repeated signature: %w", ErrStale)

// boundKey is the public key that belongs to a worker's key.
type boundKey struct {
	keyHash string
	public  [ed25519.PublicKeySize]byte
	runKey  *entropy.RunKey // the last that these two have used; nil: none
}

// BindWorkerKey says that calls which show the worker's key with this hash have to be
// signed by the holder of a public key. Calls held open without it end.
func (a *Authenticator) BindWorkerKey(id entropy.WorkerID, keyHash string, public [ed25519.PublicKeySize]byte) {
	a.mu.Lock()
	old := a.bound[id]
	a.bound[id] = boundKey{keyHash: keyHash, public: public}
	a.mu.Unlock()
	if old.keyHash != keyHash || old.public != public {
		a.recheck(id)
	}
}

// Run returns the run of the control plane that workers sign for, as it is now.
func (a *Authenticator) Run() entropy.Run {
	return entropy.Run{ID: a.run, Time: a.now().Sub(a.began).Milliseconds()}
}

// SignedBy returns the public key by which an authenticated request is signed; false
// when it is not, or when signatures are ignored.
func (a *Authenticator) SignedBy(r *http.Request) (public [ed25519.PublicKeySize]byte, ok bool) {
	values := r.Header[entropy.HeaderSignature]
	if len(values) != 1 || a.conf.Signing == SignIgnored {
		return public, false
	}
	s, err := entropy.ParseSignature(values[0])
	return s.Key, err == nil
}

// prove checks the signature of a call that shows a worker's key. Known says that
// the call was admitted already: then only whose signature it is matters.
func (a *Authenticator) prove(r *http.Request, key Credential, known bool) error {
	if a.conf.Signing == SignIgnored {
		return nil
	}
	a.mu.RLock()
	owner := a.bound[entropy.WorkerID(key.ID)]
	a.mu.RUnlock()
	bound := owner.keyHash == key.Hash
	switch values := r.Header[entropy.HeaderSignature]; {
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
	s, err := entropy.ParseSignature(r.Header[entropy.HeaderSignature][0])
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
	return a.first(r, key, &s)
}

// first verifies a signature and sees to it that the call is admitted once.
func (a *Authenticator) first(r *http.Request, key Credential, s *entropy.Signature) error {
	now := a.Run()
	if off := s.Run.Time - now.Time; s.Run.ID != now.ID || max(off, -off) > signedFor.Milliseconds() {
		return ErrStale
	}
	if !a.verify(r, key, s) {
		return errUnauthorized
	}
	if !a.heard.first([16]byte(s.Value[:16]), s.Run.Time, now.Time) {
		return ErrRepeated
	}
	if r.Body != nil && !entropy.NamesContent(r.URL.Path) {
		r.Body = &signedBody{r.Body, sha256.New(), s.Body}
	}
	return nil
}

// verify reports whether the holder of s.Key signed the call, by that key or by a run key.
// It keeps one run key for each bound worker, so that strangers take no memory.
func (a *Authenticator) verify(r *http.Request, key Credential, s *entropy.Signature) bool {
	call := entropy.SignedCall{KeyHash: key.Hash, Method: r.Method, Target: entropy.SignedTarget(r.URL), Epoch: r.Header.Get(entropy.HeaderEpoch)}
	id, offer := entropy.WorkerID(key.ID), r.Header.Get(entropy.HeaderRunKey)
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
	runKey := entropy.AcceptRunKey(a.runSecret, key.Hash, s.Key, offer)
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

// signedBody is the body of a request. In place of its end it has an error when it is
// not the one that was signed.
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

// heard remembers the signatures that may still be in time. It forgets one half of
// them at a time, and then refuses whatever is no newer than what it forgot.
type heard struct {
	mu        sync.Mutex
	last, now half
	floor     int64 // signatures of an earlier time are refused
	max       int   // see maxHeard
}

type half struct {
	seen   map[[16]byte]struct{} // by the first half of a signature, which nobody can choose
	since  int64                 // when it began
	newest int64                 // the latest time that was signed
}

// first reports whether a signature comes for the first time. At is the time that was
// signed, now the control plane's; both in milliseconds of its run.
func (h *heard) first(id [16]byte, at, now int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.now.seen == nil || now-h.now.since > 2*signedFor.Milliseconds() || len(h.now.seen) >= h.max {
		if h.last.seen != nil {
			h.floor = max(h.floor, h.last.newest+1)
		}
		h.last, h.now = h.now, half{seen: map[[16]byte]struct{}{}, since: now, newest: -1}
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
