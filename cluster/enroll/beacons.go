package enroll

import (
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// A worker can use its join token to discover the control plane on the local networks. Both sides derive a key from
// the token's secret, and use it to authenticate discovery packets.

// beacon is the discovery key of a join token.
type beacon struct {
	token string // token ID
	hash  string // hash of the secret that key is derived from
	key   []byte
}

// unseal decrypts a join token's discovery key and adds it to ts.beacons. The arguments are the token's ID, the hash of
// its secret, and the encrypted key.
func (ts *Tokens) unseal(token, hash, sealed string) {
	if sealed == "" {
		return
	}
	key, err := ts.conf.Sealer.Open(token, sealed)
	if err != nil { // the token still works with an explicit address
		ts.conf.Logger.Warn("workers with a token cannot discover this control plane and need its address", "token", token, "error", err)
		return
	}
	ts.beacons[discovery.IDOf(key)] = beacon{token: token, hash: hash, key: key}
}

// learn derives a join token's discovery key from its plaintext, and registers it.
func (ts *Tokens) learn(text string, c identity.Credential) {
	if key, err := identity.BeaconKey(text); err == nil && c.Role == core.RoleJoin {
		ts.beacons[discovery.IDOf(key)] = beacon{token: c.ID, hash: c.Hash, key: key}
	}
}

// DiscoveryKey returns the discovery key with the given ID if its join token is still usable, and nil otherwise.
func (ts *Tokens) DiscoveryKey(id discovery.KeyID) []byte {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	b, ok := ts.beacons[id]
	if !ok {
		return nil
	}
	if t := ts.tokens[b.token]; t == nil || t.Role != core.RoleJoin || !t.Live(b.hash, ts.conf.Now()) || t.State(ts.conf.Now()) != auth.TokenActive {
		return nil
	}
	return b.key
}

// seal returns a secret's discovery key, encrypted for the journal. It returns "" for roles other than join.
func (ts *Tokens) seal(id string, role core.Role, secret string) (string, error) {
	if role != core.RoleJoin {
		return "", nil
	}
	key, err := identity.BeaconKey(secret)
	if err != nil {
		return "", err
	}
	return ts.conf.Sealer.Seal(id, key), nil
}
