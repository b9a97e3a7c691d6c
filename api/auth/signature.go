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
	// HeaderSignature carries the call's [Signature]. It is sent in addition to the worker's key.
	HeaderSignature = "Entropy-Signature"
	// HeaderSignFor is set on a 401 response if the call was replayed, or if its signature names the wrong control
	// plane process or time. Its value is the [Run] that the worker must use when it signs the call again.
	HeaderSignFor = "Entropy-Sign-For"
)

// Run identifies one run of the control plane's process and a time within it. The time comes from the control
// plane's monotonic clock, so the two sides never compare wall clocks.
type Run struct {
	ID   string // random; 1 to 64 letters and digits; see [RunKey]
	Time int64  // milliseconds since the run began
}

// String returns the text of the run, as in HeaderSignFor.
func (r Run) String() string { return r.ID + "." + strconv.FormatInt(r.Time, 10) }

// ParseRun parses the format of [Run.String].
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

// Signature proves that the caller holds a worker's private key. Its text has six dot-separated parts: the run's ID
// and time, followed by the nonce, body digest, public key and signature in base64url.
type Signature struct {
	Run   Run
	Nonce [16]byte
	// Body is the SHA-256 of the request body. It is zero if the path already contains that hash; see [NamesContent].
	Body  [sha256.Size]byte
	Key   [ed25519.PublicKeySize]byte
	Value [ed25519.SignatureSize]byte
}

// SignedCall holds the parts of a request that a [Signature] covers in addition to its own fields.
type SignedCall struct {
	KeyHash string // hash of the worker key that the call presents
	Method  string
	Target  string // see [SignedTarget]
	Epoch   string // the value of HeaderEpoch
}

// SignedTarget returns the signed part of a URL: the path below /v1/worker/ and the query. The prefix is excluded
// because a proxy may change it.
func SignedTarget(u *url.URL) string {
	_, target, _ := strings.Cut(u.RequestURI(), workerRoutes)
	return target
}

// workerRoutes is the path prefix of the worker protocol.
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

// ParseSignature strictly parses the format of [Signature.String]. It does not verify the signature.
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

// message returns the bytes to sign. No part contains a newline, so the encoding is unambiguous.
func (s *Signature) message(c SignedCall) []byte {
	return []byte(strings.Join([]string{"entropy worker call 1", s.Run.String(), hex.EncodeToString(s.Nonce[:]),
		c.KeyHash, c.Method, c.Target, c.Epoch, hex.EncodeToString(s.Body[:])}, "\n"))
}

// NamesContent reports whether a path ends in the SHA-256 of the request body, as for artifacts and checkpoint
// parts. Such a body may be large, so the signature covers only the path; the hash is checked when the body is stored.
func NamesContent(urlPath string) bool { return core.ValidSHA256(path.Base(urlPath)) }
