package identity

import (
	"crypto/hkdf"
	"crypto/sha256"

	"github.com/entropy-fabric/entropy/api/auth"
)

// The purposes for which members derive keys from the cluster's shared secret.
const (
	Discovery = "discovery" // authenticates discovery packets
	Gossip    = "gossip"    // encrypts gossip
)

// Derive derives a 32-byte key for one purpose from a secret, using HKDF-SHA256 (RFC 5869) with no salt and the purpose
// as info. Derived keys reveal nothing about each other or the secret, so gossip, discovery and other uses can share
// one secret file. The secret must be random. Derive panics if it is shorter than 16 bytes.
func Derive(secret []byte, purpose string) []byte {
	if len(secret) < 16 {
		panic("identity: a secret of fewer than 16 bytes")
	}
	key, err := hkdf.Key(sha256.New, secret, nil, "entropy/"+purpose, 32)
	if err != nil {
		panic(err) // only a length over 255 hashes can fail
	}
	return key
}

// BeaconKey returns the key that authenticates discovery packets between a token's holder and the control plane. text
// is a credential or an [auth.Ticket]. The key is derived from the secret itself, not from its [Hash], which is
// visible in the journal.
func BeaconKey(text string) ([]byte, error) {
	if _, err := Parse(text); err != nil {
		return nil, err
	}
	if auth.IsTicket(text) {
		t, err := auth.ParseTicket(text)
		if err != nil {
			return nil, err
		}
		text = t.Secret
	}
	return Derive([]byte(text), Discovery), nil
}
