package identity

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"encoding/hex"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// Pairing holds the values that a control plane and a worker without a token must agree on before the worker is
// admitted. A man in the middle who substitutes a CA or a worker key makes the two sides' values differ.
//
// The worker commits to its nonce, the control plane replies with its own, and the worker then reveals its nonce. An
// attacker must choose both nonces before knowing either side's digest, and so can only guess (Vaudenay, "Secure
// Communications over Insecure Channels Based on Short Authenticated Strings", CRYPTO 2005). The worker displays a
// code with two halves:
//
//   - Check is 25 bits of the digest. The control plane uses it to find the pairing. With an attacker in the middle,
//     the two sides compute different checks.
//   - The secret is 25 random bits that the worker never sends. A user enters it at the control plane, which responds
//     with [Pairing.Proof]. This shows the worker that it is connected to the control plane that the user chose. An
//     impostor gets one guess, because the worker aborts on a wrong proof.
//
// Entering one code thus authenticates both sides.
type Pairing struct {
	ClusterID string
	CAPin     string // the CA that the worker sees, or that the control plane uses
	Worker    entropy.WorkerID
	KeyHash   string // hash of the worker's key

	WorkerNonce, ControlNonce string // 64 hex digits each
}

// The lengths of a code's parts. A character has 5 bits.
const (
	checkLen  = 5
	secretLen = 5
	codeLen   = checkLen + secretLen + 1 // plus a checksum character
	nonceLen  = 32
)

// letters is Crockford's base32 alphabet, which avoids easily confused characters.
const letters = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

// NewNonce returns a nonce of a pairing, as 64 hex digits.
func NewNonce() string {
	var b [nonceLen]byte
	rand.Read(b[:]) // never fails: crypto/rand documents it
	return hex.EncodeToString(b[:])
}

// Commit returns a hash that commits the worker to a nonce without revealing it. The hash does not cover the worker's
// identity, because Pairing.digest does.
func Commit(nonce string) string {
	sum := sha256.Sum256([]byte("entropy/pairing/commit/" + nonce))
	return hex.EncodeToString(sum[:])
}

// Opens reports whether nonce matches commitment.
func Opens(commitment, nonce string) bool {
	return IsDigest(nonce) && subtle.ConstantTimeCompare([]byte(Commit(nonce)), []byte(commitment)) == 1
}

// IsDigest reports whether s is 32 bytes in lower-case hex: a nonce, a commitment,
// a key's hash.
func IsDigest(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == nonceLen && strings.ToLower(s) == s
}

// digest hashes all fields, each prefixed with its length so that the encoding is unambiguous.
func (p Pairing) digest(purpose string) []byte {
	h := sha256.New()
	for _, s := range []string{"entropy/pairing/" + purpose, p.ClusterID, p.CAPin, string(p.Worker), p.KeyHash, p.WorkerNonce, p.ControlNonce} {
		var n [8]byte
		binary.BigEndian.PutUint64(n[:], uint64(len(s)))
		h.Write(n[:])
		h.Write([]byte(s))
	}
	return h.Sum(nil)
}

// Check returns the first half of the code.
func (p Pairing) Check() string { return encodeBase32(p.digest("check"), checkLen) }

// Proof returns the value by which a control plane proves that it knows the code's secret.
func (p Pairing) Proof(secret string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(p.digest("proof"))
	return hex.EncodeToString(mac.Sum(nil))
}

// Proves reports whether proof is valid for secret.
func (p Pairing) Proves(secret, proof string) bool {
	return hmac.Equal([]byte(p.Proof(secret)), []byte(proof))
}

// NewCode returns the code for the worker to display, such as "K7QX2-9MFTB3". It also returns the code's secret half
// separately.
func (p Pairing) NewCode() (code, secret string) {
	var b [secretLen]byte
	rand.Read(b[:])
	check, secret := p.Check(), encodeBase32(b[:], secretLen)
	return check + "-" + secret + sumOf(check+secret), secret
}

// encodeBase32 encodes the first n*5 bits of b as n base32 characters.
func encodeBase32(b []byte, n int) string {
	var out strings.Builder
	for i := range n {
		bit := 5 * i
		pair := uint16(b[bit/8]) << 8
		if bit/8+1 < len(b) {
			pair |= uint16(b[bit/8+1])
		}
		out.WriteByte(letters[pair>>(11-bit%8)&31])
	}
	return out.String()
}

// sumOf returns a checksum character that detects typing errors.
func sumOf(s string) string {
	sum := sha256.Sum256([]byte(s))
	return encodeBase32(sum[:], 1)
}

// ParseCode reads a code as people type it: in lower case, with or without the
// dash, with O for 0 and I or L for 1.
func ParseCode(text string) (check, secret string, err error) {
	clean := strings.NewReplacer("-", "", " ", "", "O", "0", "I", "1", "L", "1").Replace(strings.ToUpper(text))
	if len(clean) != codeLen || strings.Trim(clean, letters) != "" {
		return "", "", entropy.Errorf(entropy.CodeInvalid, "invalid pairing code: it must have %d letters and digits, such as K7QX2-9MFTB3", codeLen).
			WithHint("copy the code that the worker shows")
	}
	check, secret = clean[:checkLen], clean[checkLen:checkLen+secretLen]
	if sumOf(check+secret) != clean[codeLen-1:] {
		return "", "", entropy.Errorf(entropy.CodeInvalid, "the pairing code is mistyped").WithHint("compare it with the worker's screen, letter by letter")
	}
	return check, secret, nil
}
