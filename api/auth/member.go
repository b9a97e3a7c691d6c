package auth

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// MemberState is what gossip says of a node.
type MemberState string

// The states of a member.
const (
	MemberAlive  MemberState = "alive"
	MemberFailed MemberState = "failed" // it fell silent; its lease decides what that means
	MemberLeft   MemberState = "left"   // it said goodbye
)

// Member is a node as gossip sees it. It is a hint: what a worker may do is
// decided by its leases, never by its membership.
type Member struct {
	NodeID  string      `json:"node_id"` // of the data directory: survives restarts
	Name    string      `json:"name"`    // the worker's name; of a control plane, the host's
	Role    string      `json:"role"`    // "control" or "worker"
	State   MemberState `json:"state"`
	Address string      `json:"address"` // HOST:PORT it gossips at
	// API is the URL of a control plane's API; "" of a worker.
	API     string `json:"api,omitempty"`
	Version string `json:"version,omitempty"`
	BootID  string `json:"boot_id,omitempty"` // of its machine's kernel
	// Instance is made anew by every start of the node.
	Instance string    `json:"instance"`
	Since    time.Time `json:"since"` // when the state was first seen
	// RTT is the round-trip time of the newest direct probe by the node that was
	// asked; 0 when there was none yet.
	RTT core.Duration `json:"rtt,omitempty"`
	// Self marks the node that was asked.
	Self bool `json:"self,omitempty"`
}

// MemberList is the answer to who is a member.
type MemberList struct {
	Now     time.Time `json:"now"` // by the control plane's clock
	Members []Member  `json:"members"`
}

// KeyStage is how far a rotation of the cluster's keys is.
type KeyStage string

// The stages, in order.
const (
	KeysSettled   KeyStage = "settled"   // no rotation: one key
	KeysInstalled KeyStage = "installed" // the fresh key is accepted, the old one is used
	KeysUsed      KeyStage = "used"      // the fresh key is used, the old one is still accepted
)

// KeyRotation is the state of the keys that the cluster's members share: those of
// gossip and of the search for the control plane. It names no key.
type KeyRotation struct {
	Stage   KeyStage `json:"stage"`
	Version uint64   `json:"version"` // of the keyring; each step raises it by one
	// StartedBy and StartedAt are of the newest rotation; nothing was ever rotated
	// while StartedAt is nil.
	StartedBy string     `json:"started_by"`
	StartedAt *time.Time `json:"started_at"`
	// Waiting are the live workers that have not confirmed the stage yet. Until is
	// when the rotation goes on without them; nil when it is settled.
	Waiting []core.WorkerID `json:"waiting"`
	Until   *time.Time      `json:"until"`
	// Behind are the workers that were alive and that the newest rotation went on
	// without. Their leases are as good as ever; their gossip is refused until they
	// have fetched the key, which they do as soon as they reach the control plane.
	Behind []core.WorkerID `json:"behind"`
}

// The types of the keyring's events.
const (
	KeyRotationStarted = "keyring.rotation_started"
	KeysRotated        = "keyring.rotated"
)

// The keyring's entity kind; its one entity is KeyringID.
const (
	KindKeyring = "keyring"
	KeyringID   = "cluster"
)

// KeyringRecord is what the journal has of the cluster's keyring: its rotations,
// and no key. It implements [core.Document].
type KeyringRecord struct {
	Version   uint64          `json:"version"`
	Rotating  bool            `json:"rotating,omitempty"`
	From      uint64          `json:"from"` // the keyring's version when the newest rotation began
	StartedBy string          `json:"started_by"`
	StartedAt time.Time       `json:"started_at"`
	Behind    []core.WorkerID `json:"behind,omitempty"` // see KeyRotation
}

// keyringAttrs is what the keyring's events carry.
type keyringAttrs struct {
	Keyring   uint64          `json:"keyring"` // its version
	Principal string          `json:"principal,omitempty"`
	Behind    []core.WorkerID `json:"behind,omitempty"`
}

// Start returns the change that records the beginning of a rotation of a keyring
// of this version.
func (k *KeyringRecord) Start(keyring uint64, principal string, now time.Time) (core.Change, error) {
	return record(k, KeyRotationStarted, &keyringAttrs{Keyring: keyring, Principal: principal}, now)
}

// Finish returns the change that records the end of the rotation.
func (k *KeyringRecord) Finish(keyring uint64, behind []core.WorkerID, now time.Time) (core.Change, error) {
	return record(k, KeysRotated, &keyringAttrs{Keyring: keyring, Behind: behind}, now)
}

// Entity implements [core.Document]: there is one keyring.
func (k *KeyringRecord) Entity() (id string, version uint64) {
	return core.Entity(KindKeyring, KeyringID), k.Version
}

// Apply makes k the record after e. On an error k is as it was.
func (k *KeyringRecord) Apply(e core.Event) error {
	var a keyringAttrs
	if err := json.Unmarshal(e.Attrs, &a); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	next := *k
	switch e.Type {
	case KeyRotationStarted:
		next = KeyringRecord{Version: k.Version, Rotating: true, From: a.Keyring, StartedBy: a.Principal, StartedAt: e.TS}
	case KeysRotated:
		next.Rotating, next.Behind = false, slices.Clone(a.Behind)
	default:
		return fmt.Errorf("keyring: event %s is unknown", e.Type)
	}
	if next.Rotating == k.Rotating {
		return fmt.Errorf("keyring: event %s while rotating is %v", e.Type, k.Rotating)
	}
	next.Version++
	*k = next
	return nil
}

// PairRequest asks to be let in without a token; see cluster/identity for the
// protocol. Nothing in it is secret.
type PairRequest struct {
	Worker   core.WorkerID `json:"worker"`
	Hostname string        `json:"hostname"` // for people
	KeyHash  string        `json:"key_hash"` // SHA-256 of the worker's own key, hex
	// Commitment is the SHA-256 of a nonce that the worker reveals when it has the
	// control plane's.
	Commitment string `json:"commitment"`
}

// PairOffer is the control plane's part of a code.
type PairOffer struct {
	ID    string `json:"id"`    // of the pairing
	Nonce string `json:"nonce"` // 64 hex digits
}

// PairReveal is what the worker's commitment was of.
type PairReveal struct {
	Nonce string `json:"nonce"`
}

// PairState says whether an admin has confirmed a pairing.
type PairState struct {
	Confirmed bool `json:"confirmed"`
	// Proof shows that whoever confirmed it read the code from the worker's screen.
	Proof string `json:"proof,omitempty"`
}

// Pairing is a worker that waits to be let in without a token. All but Address and
// Check is its own word.
type Pairing struct {
	Worker   core.WorkerID `json:"worker"`
	Hostname string        `json:"hostname"`
	Address  string        `json:"address"` // where it calls from
	// Check is how the code on the worker's screen begins, if nobody stands between
	// the two.
	Check     string    `json:"check"`
	StartedAt time.Time `json:"started_at"`
	ExpiresAt time.Time `json:"expires_at"`
	Confirmed bool      `json:"confirmed"`
}

// PairingList is the list of pairings, oldest first.
type PairingList struct {
	Pairings []Pairing `json:"pairings"`
}

// PairConfirm lets in the worker whose screen shows a code.
type PairConfirm struct {
	Code string `json:"code"`
}
