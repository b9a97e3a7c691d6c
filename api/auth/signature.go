package auth

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"path"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/api/core"
)

// The headers of a worker's signed calls.
const (
	// HeaderSignature carries a [Signature] beside the worker's key.
	HeaderSignature = "Entropy-Signature"
	// HeaderSignFor is on a 401 whose call was signed for another run of the control
	// plane or for another time, or was heard already. It has the [Run] to sign for.
	HeaderSignFor = "Entropy-Sign-For"
)

// Run names one run of a control plane's process, and a moment of it. Neither side
// compares clocks: the time is that of the control plane's steady clock.
type Run struct {
	ID   string // random; 1 to 64 letters and digits; see [RunKey]
	Time int64  // milliseconds since the run began
}

// String returns the text of the run, as in HeaderSignFor.
func (r Run) String() string { return r.ID + "." + strconv.FormatInt(r.Time, 10) }

// ParseRun reads what String returns.
func ParseRun(text string) (Run, error) {
	id, ms, ok := strings.Cut(text, ".")
	t, err := strconv.ParseInt(ms, 10, 64)
	r := Run{ID: id, Time: t}
	if !ok || err != nil || t < 0 || id == "" || len(id) > 64 || strings.ContainsFunc(id, notAlphanumeric) || r.String() != text {
		return Run{}, errSignature
	}
	return r, nil
}

func notAlphanumeric(r rune) bool {
	return (r < '0' || r > '9') && (r < 'A' || r > 'Z') && (r < 'a' || r > 'z')
}

// Signature proves that a call comes from who holds the private key of a worker. Its
// text is six parts with dots between them: the two of the run, then the nonce, the
// digest of the body, the public key and the signature, in base64url.
type Signature struct {
	Run   Run
	Nonce [16]byte
	// Body is the SHA-256 of the call's body; the zero value where the path names the
	// content by its hash, see [NamesContent].
	Body  [sha256.Size]byte
	Key   [ed25519.PublicKeySize]byte
	Value [ed25519.SignatureSize]byte
}

// SignedCall is what a signature covers beside its own fields.
type SignedCall struct {
	KeyHash string // of the worker's key that the call shows
	Method  string
	Target  string // see [SignedTarget]
	Epoch   string // the value of HeaderEpoch
}

// SignedTarget returns what is signed of a URL: the path below /v1/worker/, and the
// query. What stands before that may belong to a proxy.
func SignedTarget(u *url.URL) string {
	_, target, _ := strings.Cut(u.RequestURI(), workerRoutes)
	return target
}

// workerRoutes begins the paths of the worker protocol.
const workerRoutes = "/v1/worker/"

var errSignature = core.Errorf(core.CodeUnauthorized, "the request signature is malformed").
	WithHint("run entropy worker from the same release as the control plane")

// The lengths of a signature's parts in base64url.
var signatureParts = []int{22, 43, 43, 86}

// String returns the text of the signature, as in HeaderSignature.
func (s *Signature) String() string {
	text := []byte(s.Run.String())
	for _, part := range [][]byte{s.Nonce[:], s.Body[:], s.Key[:], s.Value[:]} {
		text = base64.RawURLEncoding.AppendEncode(append(text, '.'), part)
	}
	return string(text)
}

// ParseSignature reads what String returns, and nothing else. It verifies nothing.
func ParseSignature(text string) (s Signature, err error) {
	rest := text
	for i, part := range [][]byte{s.Value[:], s.Key[:], s.Body[:], s.Nonce[:]} {
		at := len(rest) - signatureParts[len(signatureParts)-1-i]
		if at < 1 || rest[at-1] != '.' {
			return Signature{}, errSignature
		}
		if n, err := base64.RawURLEncoding.Strict().Decode(part, []byte(rest[at:])); err != nil || n != len(part) {
			return Signature{}, errSignature
		}
		rest = rest[:at-1]
	}
	if s.Run, err = ParseRun(rest); err != nil {
		return Signature{}, err
	}
	return s, nil
}

// Sign sets Key and Value.
func (s *Signature) Sign(key ed25519.PrivateKey, c SignedCall) {
	copy(s.Key[:], key.Public().(ed25519.PublicKey))
	copy(s.Value[:], ed25519.Sign(key, s.message(c)))
}

// Verify reports whether the holder of Key signed the call.
func (s *Signature) Verify(c SignedCall) bool {
	return ed25519.Verify(s.Key[:], s.message(c), s.Value[:])
}

// message returns the bytes that are signed. No part holds a line break, so no two
// calls have the same.
func (s *Signature) message(c SignedCall) []byte {
	return []byte(strings.Join([]string{"entropy worker call 1", s.Run.String(), hex.EncodeToString(s.Nonce[:]),
		c.KeyHash, c.Method, c.Target, c.Epoch, hex.EncodeToString(s.Body[:])}, "\n"))
}

// NamesContent reports whether a path ends in the SHA-256 of what is sent there, as
// those of artifacts and parts of checkpoints do. Such a body may be large; it is
// signed by its name, and compared with it when it is stored.
func NamesContent(urlPath string) bool { return core.ValidSHA256(path.Base(urlPath)) }
