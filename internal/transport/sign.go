package transport

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// maxSigned limits how often one call is signed and sent. A signature is valid for only one [auth.Run] of the control
// plane's process. A rejected call is signed again for the run that the response names, but another restart can
// invalidate that signature too.
const maxSigned = 3

// signer signs the calls that present a worker key. A nil signer does nothing.
type signer struct {
	key     ed25519.PrivateKey
	keyHash string
	known   atomic.Pointer[knownRun]
}

// knownRun identifies the control plane process for which the worker signs its calls. It holds a reading of that
// process's clock, and the local time at which the reading arrived. The worker estimates the control plane's current
// time from these with its monotonic clock, because its wall clock may be wrong.
type knownRun struct {
	run auth.Run
	at  time.Time
	key *auth.RunKey // signing secret shared with that process; nil if the control plane does not support one
}

func newSigner(conf Config) *signer {
	if conf.SigningKey == nil || conf.WorkerKey == "" {
		return nil
	}
	sum := sha256.Sum256([]byte(conf.WorkerKey))
	s := &signer{key: conf.SigningKey, keyHash: hex.EncodeToString(sum[:])}
	s.known.Store(&knownRun{run: auth.Run{ID: "0"}, at: time.Now()}) // placeholder; the first response supplies the real run
	return s
}

// now returns h.run, with its time advanced to an estimate of the control plane's current clock.
func (h *knownRun) now() auth.Run {
	return auth.Run{ID: h.run.ID, Time: h.run.Time + time.Since(h.at).Milliseconds()}
}

// sign signs a worker protocol request. It leaves other requests unchanged.
func (s *signer) sign(req *http.Request) error {
	if s == nil || !strings.Contains(req.URL.Path, "/v1/worker/") {
		return nil
	}
	heard := s.known.Load()
	g := auth.Signature{Run: heard.now()}
	rand.Read(g.Nonce[:])
	if !auth.NamesContent(req.URL.Path) {
		h := sha256.New()
		if req.Body != nil {
			if _, err := io.Copy(h, req.Body); err != nil {
				return err
			}
			if !rewind(req) {
				return core.Errorf(core.CodeInvalid, "the body of a signed request must be readable twice")
			}
		}
		h.Sum(g.Body[:0])
	}
	call := auth.SignedCall{KeyHash: s.keyHash, Method: req.Method, Target: auth.SignedTarget(req.URL), Epoch: req.Header.Get(service.HeaderEpoch)}
	if heard.key == nil {
		g.Sign(s.key, call)
		delete(req.Header, auth.HeaderRunKey) // may be left from an earlier try
	} else {
		g.Key, g.Value = [ed25519.PublicKeySize]byte(s.key.Public().(ed25519.PublicKey)), heard.key.Sign(&g, call)
		req.Header[auth.HeaderRunKey] = []string{heard.key.Offer}
	}
	req.Header[auth.HeaderSignature] = []string{g.String()}
	return nil
}

// prepareRetry reports whether a rejected call should be signed again and resent. That is so if it was signed for
// another control plane process or with the wrong time, and its body can be rewound. prepareRetry records the process
// and time that the response names. Before it returns true, it drains and closes the response.
func (s *signer) prepareRetry(req *http.Request, resp *http.Response) bool {
	if s == nil || resp.StatusCode != http.StatusUnauthorized {
		return false
	}
	run, err := auth.ParseRun(resp.Header.Get(auth.HeaderSignFor))
	if err != nil {
		return false
	}
	var seed [32]byte
	rand.Read(seed[:])
	s.known.Store(&knownRun{run: run, at: time.Now(), key: auth.OfferRunKey(run.ID, s.keyHash, s.key, seed)})
	if !rewind(req) {
		return false
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxProblem)) // so that the connection can be used again
	resp.Body.Close()
	return true
}

// rewindable buffers an upload if the signature covers its body and r cannot seek. Such a body is read twice: once to
// sign it and once to send it.
func (s *signer) rewindable(path string, r io.Reader) (io.Reader, error) {
	if s == nil || r == nil || auth.NamesContent(path) || s.rewinder(r) != nil {
		return r, nil
	}
	whole, err := io.ReadAll(io.LimitReader(r, service.MaxRequest+1)) // the server rejects larger bodies anyway
	return bytes.NewReader(whole), err
}

// rewinder returns a function that seeks r back to its current position. It returns nil if r cannot seek or s is nil.
func (s *signer) rewinder(r io.Reader) func() error {
	at, ok := r.(io.Seeker)
	if s == nil || !ok {
		return nil
	}
	start, err := at.Seek(0, io.SeekCurrent)
	if err != nil { // r cannot seek after all, as with a pipe
		return nil
	}
	return func() error {
		_, err := at.Seek(start, io.SeekStart)
		return err
	}
}
