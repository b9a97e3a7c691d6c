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

// HeaderRunKey carries the offer of a [RunKey]. On a call that has it, the Value of the
// [Signature] is an HMAC-SHA-512 by that key, which is far cheaper to verify.
const HeaderRunKey = "Entropy-Run-Key"

// shareSize is the length of a public key of X25519.
const shareSize = 32

// RunKey is a secret that one worker shares with one run of a control plane. It never
// travels: both derive it by X25519. The control plane's public half is the ID of its [Run],
// in hex. The worker's is in its offer, which it signs with its own key.
type RunKey struct {
	// Offer is the worker's public half and the Ed25519 signature of it, in base64url.
	Offer  string
	secret []byte
}

// OfferRunKey makes a worker's key for a run from a random, secret seed; keyHash is that of
// [SignedCall]. It returns nil when the run's ID is no public key, as that of an earlier release.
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

// AcceptRunKey returns the key of an offer, by the private key of the run. It returns nil
// unless the worker has signed the offer for this run and this keyHash.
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

// runKeyTerms returns the text that an offer signs. Its first line differs from that of a call.
func runKeyTerms(runID, keyHash string, worker, share []byte) string {
	return "entropy worker run key 1\n" + runID + "\n" + keyHash + "\n" + hex.EncodeToString(worker) + "\n" + hex.EncodeToString(share)
}

// deriveRunKey returns nil when theirs is no usable public key.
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
