package enroll

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// A worker with a join token finds its control plane on the local networks: both derive
// a key from the token's secret, and know each other's questions and answers by it.

// beacon is the key by which the holder of a join token looks for the control plane.
type beacon struct {
	token string // its id
	hash  string // of the secret that the key is derived from
	key   []byte
}

// unseal notes the key of a token's secret, by the secret's hash.
func (ts *Tokens) unseal(token, hash, sealed string) {
	if sealed == "" {
		return
	}
	key, err := ts.conf.Sealer.Open(token, sealed)
	if err != nil { // the token is as good as ever, with an address
		ts.conf.Logger.Warn("workers with a token cannot discover this control plane and need its address", "token", token, "error", err)
		return
	}
	ts.beacons[discovery.IDOf(key)] = beacon{token: token, hash: hash, key: key}
}

// learn notes the key of a token whose text was seen.
func (ts *Tokens) learn(text string, c identity.Credential) {
	if key, err := identity.BeaconKey(text); err == nil && c.Role == entropy.RoleJoin {
		ts.beacons[discovery.IDOf(key)] = beacon{token: c.ID, hash: c.Hash, key: key}
	}
}

// DiscoveryKey returns the key of a join token that may still be used, else nil.
func (ts *Tokens) DiscoveryKey(id discovery.KeyID) []byte {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	b, ok := ts.beacons[id]
	if !ok {
		return nil
	}
	if t := ts.tokens[b.token]; t == nil || t.Role != entropy.RoleJoin || !t.Live(b.hash, ts.conf.Now()) || t.State(ts.conf.Now()) != entropy.TokenActive {
		return nil
	}
	return b.key
}

// seal returns what the journal has of a secret's key in discovery; "" of a role
// that has none.
func (ts *Tokens) seal(id string, role entropy.Role, secret string) (string, error) {
	if role != entropy.RoleJoin {
		return "", nil
	}
	key, err := identity.BeaconKey(secret)
	if err != nil {
		return "", err
	}
	return ts.conf.Sealer.Seal(id, key), nil
}
