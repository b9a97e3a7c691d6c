package auth

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// MemberState is the state of a node according to gossip.
type MemberState string

// The states of a member.
const (
	MemberAlive  MemberState = "alive"
	MemberFailed MemberState = "failed" // stopped responding; its leases decide what happens to its jobs
	MemberLeft   MemberState = "left"   // left gracefully
)

// Member is a node as gossip sees it. It is a hint: what a worker may do is
// decided by its leases, never by its membership.
type Member struct {
	NodeID  string      `json:"node_id"` // tied to the data directory, so it survives restarts
	Name    string      `json:"name"`    // the worker's name, or a control plane's host name
	Role    string      `json:"role"`    // "control" or "worker"
	State   MemberState `json:"state"`
	Address string      `json:"address"` // gossip address, as HOST:PORT
	// API is the URL of a control plane's API, or "" for a worker.
	API     string `json:"api,omitempty"`
	Version string `json:"version,omitempty"`
	BootID  string `json:"boot_id,omitempty"` // the kernel's boot ID
	// Instance is an ID that changes each time the node starts.
	Instance string    `json:"instance"`
	Since    time.Time `json:"since"` // when the state was first seen
	// RTT is the round-trip time of the latest direct probe from the responding node, or 0 if there has been none.
	RTT core.Duration `json:"rtt,omitempty"`
	// Self marks the node that served the request.
	Self bool `json:"self,omitempty"`
}

// MemberList lists the gossip members.
type MemberList struct {
	Now     time.Time `json:"now"` // by the control plane's clock
	Members []Member  `json:"members"`
}

// KeyStage is the stage of a rotation of the cluster's keys.
type KeyStage string

// The stages, in order.
const (
	KeysSettled   KeyStage = "settled"   // no rotation: one key
	KeysInstalled KeyStage = "installed" // the fresh key is accepted, the old one is used
	KeysUsed      KeyStage = "used"      // the fresh key is used, the old one is still accepted
)

// KeyRotation is the rotation status of the shared keys for gossip and control plane discovery. It contains no keys.
type KeyRotation struct {
	Stage   KeyStage `json:"stage"`
	Version uint64   `json:"version"` // keyring version; each stage increments it
	// StartedBy and StartedAt describe the latest rotation. StartedAt is nil if the keys have never been rotated.
	StartedBy string     `json:"started_by"`
	StartedAt *time.Time `json:"started_at"`
	// Waiting lists the live workers that have not yet confirmed the stage. Until is when the rotation proceeds without
	// them, or nil if no rotation is in progress.
	Waiting []core.WorkerID `json:"waiting"`
	Until   *time.Time      `json:"until"`
	// Behind lists the live workers that missed the latest rotation. Their leases remain valid, but their gossip is
	// rejected until they fetch the key, which they do as soon as they reach the control plane.
	Behind []core.WorkerID `json:"behind"`
}

// The types of the keyring's events.
const (
	KeyRotationStarted = "keyring.rotation_started"
	KeysRotated        = "keyring.rotated"
)

// The entity kind of the keyring, and the ID of its only entity.
const (
	KindKeyring = "keyring"
	KeyringID   = "cluster"
)

// KeyringRecord is the journal's record of the keyring's rotations. It holds no keys. It implements [core.Document].
type KeyringRecord struct {
	Version   uint64          `json:"version"`
	Rotating  bool            `json:"rotating,omitempty"`
	From      uint64          `json:"from"` // the keyring's version when the newest rotation began
	StartedBy string          `json:"started_by"`
	StartedAt time.Time       `json:"started_at"`
	Behind    []core.WorkerID `json:"behind,omitempty"` // see KeyRotation
}

// keyringAttrs is the payload of keyring events.
type keyringAttrs struct {
	Keyring   uint64          `json:"keyring"` // keyring version
	Principal string          `json:"principal,omitempty"`
	Behind    []core.WorkerID `json:"behind,omitempty"`
}

// Start returns the change that starts a rotation from the given keyring version.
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

// Apply applies e to k. On error, k is unchanged.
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

// PairRequest is a worker's request to join without a token; see cluster/identity for the protocol. It contains no
// secrets.
type PairRequest struct {
	Worker   core.WorkerID `json:"worker"`
	Hostname string        `json:"hostname"` // for display
	KeyHash  string        `json:"key_hash"` // SHA-256 of the worker's own key, hex
	// Commitment is the SHA-256 of the worker's nonce, which the worker reveals after it receives the control plane's
	// nonce.
	Commitment string `json:"commitment"`
}

// PairOffer is the control plane's contribution to a pairing code.
type PairOffer struct {
	ID    string `json:"id"`    // pairing ID
	Nonce string `json:"nonce"` // 64 hex digits
}

// PairReveal reveals the nonce that the worker committed to.
type PairReveal struct {
	Nonce string `json:"nonce"`
}

// PairState reports whether an admin has confirmed a pairing.
type PairState struct {
	Confirmed bool `json:"confirmed"`
	// Proof shows that the admin read the code from the worker's screen.
	Proof string `json:"proof,omitempty"`
}

// Pairing describes a worker that is waiting to join without a token. Except for Address and Check, its details are
// self-reported and unverified.
type Pairing struct {
	Worker   core.WorkerID `json:"worker"`
	Hostname string        `json:"hostname"`
	Address  string        `json:"address"` // remote address of the worker's request
	// Check is a prefix of the code on the worker's screen, unless the connection is being intercepted.
	Check     string    `json:"check"`
	StartedAt time.Time `json:"started_at"`
	ExpiresAt time.Time `json:"expires_at"`
	Confirmed bool      `json:"confirmed"`
}

// PairingList is the list of pairings, oldest first.
type PairingList struct {
	Pairings []Pairing `json:"pairings"`
}

// PairConfirm admits the worker that displays Code.
type PairConfirm struct {
	Code string `json:"code"`
}
