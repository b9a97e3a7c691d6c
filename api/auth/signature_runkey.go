package auth

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
)

// HeaderRunKey carries the Offer field of a [RunKey], from which the control plane derives the shared key. If the
// header is present, the Value of the [Signature] is an HMAC-SHA-512 under that key, which is far cheaper to verify
// than Ed25519.
const HeaderRunKey = "Entropy-Run-Key"

// shareSize is the length of an X25519 public key.
const shareSize = 32

// RunKey is a secret shared by one worker and one run of a control plane. Both derive it with X25519, so it is never
// transmitted. The control plane's public key is the ID of its [Run], in hex. The worker's is in its signed offer.
type RunKey struct {
	// Offer is the worker's X25519 public key followed by an Ed25519 signature of it, in base64url.
	Offer  string
	secret []byte
}

// OfferRunKey derives a worker's key for a run from a secret random seed; keyHash is as in [SignedCall]. It returns
// nil if runID is not a public key, as with older releases.
func OfferRunKey(runID, keyHash string, worker ed25519.PrivateKey, seed [32]byte) *RunKey {
	theirs, err := hex.DecodeString(runID)
	if err != nil {
		return nil
	}
	own, err := ecdh.X25519().NewPrivateKey(seed[:])
	if err != nil {
		return nil
	}
	share := own.PublicKey().Bytes()
	terms := runKeyTerms(runID, keyHash, worker.Public().(ed25519.PublicKey), share)
	offer := base64.RawURLEncoding.EncodeToString(append(share, ed25519.Sign(worker, []byte(terms))...))
	return deriveRunKey(own, theirs, terms, offer)
}

// AcceptRunKey derives the shared key from an offer and the run's private key. It returns nil unless the worker
// signed the offer for this run and keyHash.
func AcceptRunKey(run *ecdh.PrivateKey, keyHash string, worker [ed25519.PublicKeySize]byte, offer string) *RunKey {
	b, err := base64.RawURLEncoding.Strict().DecodeString(offer)
	if err != nil || len(b) != shareSize+ed25519.SignatureSize {
		return nil
	}
	terms := runKeyTerms(hex.EncodeToString(run.PublicKey().Bytes()), keyHash, worker[:], b[:shareSize])
	if !ed25519.Verify(worker[:], []byte(terms), b[shareSize:]) {
		return nil
	}
	return deriveRunKey(run, b[:shareSize], terms, offer)
}

// runKeyTerms returns the text that is signed in an offer. Its first line distinguishes it from a signed call.
func runKeyTerms(runID, keyHash string, worker, share []byte) string {
	return "entropy worker run key 1\n" + runID + "\n" + keyHash + "\n" + hex.EncodeToString(worker) + "\n" + hex.EncodeToString(share)
}

// deriveRunKey derives the shared key from this side's private key and the peer's public key. It returns nil if the
// peer's key is invalid.
func deriveRunKey(own *ecdh.PrivateKey, theirs []byte, terms, offer string) *RunKey {
	public, err := ecdh.X25519().NewPublicKey(theirs)
	if err != nil {
		return nil
	}
	shared, err := own.ECDH(public)
	if err != nil {
		return nil
	}
	secret, err := hkdf.Key(sha512.New, shared, nil, terms, sha512.Size)
	if err != nil {
		return nil
	}
	return &RunKey{offer, secret}
}

// Sign returns the Value of a call's signature.
func (k *RunKey) Sign(s *Signature, c SignedCall) [sha512.Size]byte {
	mac := hmac.New(sha512.New, k.secret)
	mac.Write(s.message(c))
	return [sha512.Size]byte(mac.Sum(nil))
}

// Verify reports whether a holder of the key signed the call.
func (k *RunKey) Verify(s *Signature, c SignedCall) bool {
	want := k.Sign(s, c)
	return hmac.Equal(want[:], s.Value[:])
}
