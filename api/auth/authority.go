package auth

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// AuthorityPhase is a phase in the rotation of the cluster's certificate authority (CA).
type AuthorityPhase string

// The phases of a CA rotation, in order. Between them, both CAs are trusted.
const (
	AuthorityStart  AuthorityPhase = "start"  // create the next CA and distribute it
	AuthorityFinish AuthorityPhase = "finish" // trust only the next CA and delete the old key
)

// AuthorityRotationRequest starts or finishes a CA rotation.
type AuthorityRotationRequest struct {
	Phase AuthorityPhase `json:"phase"`
}

// Validate returns CodeInvalid if the phase is unknown.
func (r AuthorityRotationRequest) Validate() error {
	if r.Phase != AuthorityStart && r.Phase != AuthorityFinish {
		return core.Errorf(core.CodeInvalid, "unknown rotation phase %.40q", string(r.Phase)).WithHint("use start, and later finish")
	}
	return nil
}

// AuthorityState describes the CA that authenticates the control plane, and the progress of its rotation. It
// contains no secrets.
type AuthorityState struct {
	Pin      string    `json:"pin"` // SHA-256 of the authority's public key, in hex
	NotAfter time.Time `json:"not_after"`
	// Next is the pin of the next CA, or "" if no rotation is in progress.
	Next string `json:"next"`
	// StartedBy and StartedAt describe the latest rotation; FinishedBy and FinishedAt describe the latest finished
	// one. StartedAt is nil if the CA has never been rotated.
	StartedBy  string     `json:"started_by"`
	StartedAt  *time.Time `json:"started_at"`
	FinishedBy string     `json:"finished_by"`
	FinishedAt *time.Time `json:"finished_at"`
	// Former lists the retired CAs, newest first. Tokens and workers that pin one of them can still verify the
	// current CA.
	Former []FormerAuthority `json:"former"`
	// Waiting lists the live workers that have not yet learned of the latest phase.
	Waiting []core.WorkerID `json:"waiting"`
}

// FormerAuthority is a retired CA.
type FormerAuthority struct {
	Pin   string    `json:"pin"`
	Until time.Time `json:"until"`
}

// The types of the authority's events.
const (
	AuthorityRotationStarted = "authority.rotation_started"
	AuthorityRotated         = "authority.rotated"
)

// The entity kind of the CA, and the ID of its only entity.
const (
	KindAuthority = "authority"
	AuthorityID   = "cluster"
)

// AuthorityRecord is the journal's record of the CA's rotations. It holds no keys. It is the source of truth for
// which CA is current, and the files on disk are updated to match it. It implements [core.Document].
type AuthorityRecord struct {
	Version    uint64            `json:"version"`
	Pin        string            `json:"pin"`            // pin of the current CA; "" before the first rotation
	Next       string            `json:"next,omitempty"` // see AuthorityState
	StartedBy  string            `json:"started_by"`
	StartedAt  time.Time         `json:"started_at"`
	FinishedBy string            `json:"finished_by,omitempty"`
	FinishedAt time.Time         `json:"finished_at,omitzero"`
	Former     []FormerAuthority `json:"former,omitempty"`
}

// authorityAttrs is the payload of authority events.
type authorityAttrs struct {
	Pin       string `json:"pin"`
	Next      string `json:"next"`
	Principal string `json:"principal"`
}

// Start returns the change that starts a rotation; pin and next identify the current and the next CA.
func (a *AuthorityRecord) Start(pin, next, principal string, now time.Time) (core.Change, error) {
	return record(a, AuthorityRotationStarted, &authorityAttrs{pin, next, principal}, now)
}

// Finish returns the change that makes the next CA current.
func (a *AuthorityRecord) Finish(principal string, now time.Time) (core.Change, error) {
	return record(a, AuthorityRotated, &authorityAttrs{a.Pin, a.Next, principal}, now)
}

// Entity implements [core.Document]. The record is a singleton.
func (a *AuthorityRecord) Entity() (id string, version uint64) {
	return core.Entity(KindAuthority, AuthorityID), a.Version
}

// Apply applies e to the record. On error, the record is unchanged.
func (a *AuthorityRecord) Apply(e core.Event) error {
	var x authorityAttrs
	if err := json.Unmarshal(e.Attrs, &x); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	next := *a
	switch {
	case e.Type == AuthorityRotationStarted && a.Next == "" && x.Next != "" && x.Next != x.Pin:
		next.Pin, next.Next, next.StartedBy, next.StartedAt = x.Pin, x.Next, x.Principal, e.TS
	case e.Type == AuthorityRotated && a.Next != "" && x.Next == a.Next:
		next.Pin, next.Next, next.FinishedBy, next.FinishedAt = x.Next, "", x.Principal, e.TS
		next.Former = slices.Concat([]FormerAuthority{{Pin: x.Pin, Until: e.TS}}, a.Former)
	default:
		return fmt.Errorf("authority: event %s does not follow version %d", e.Type, a.Version)
	}
	next.Version++
	*a = next
	return nil
}

// CertificateRequest requests a client certificate for the holder of a token. A control plane may require one in
// addition to the token.
type CertificateRequest struct {
	// CSR is a PEM-encoded PKCS #10 request with an ECDSA P-256 or Ed25519 public key. Its other fields are ignored:
	// the certificate always names the caller.
	CSR string `json:"csr"`
	// TTL is the certificate's lifetime, at most [MaxCertificateLife]; 0 means [CertificateLife].
	TTL core.Duration `json:"ttl,omitzero"`
}

// Validate returns CodeInvalid if the TTL is out of range.
func (r CertificateRequest) Validate() error {
	if d := r.TTL.D(); d != 0 && (d < time.Minute || d > MaxCertificateLife) {
		return core.Errorf(core.CodeInvalid, "the certificate lifetime %s is out of range", d).WithHint("use a lifetime from 1m to 90d")
	}
	return nil
}

// Certificate is the response to a [CertificateRequest].
type Certificate struct {
	Certificate string    `json:"certificate"` // PEM
	NotAfter    time.Time `json:"not_after"`
	CA          string    `json:"ca"` // the CAs to trust for the control plane, as PEM
}

// Certificate lifetimes. Entropy's own programs renew a certificate automatically after two thirds of its lifetime.
const (
	CertificateLife    = 7 * 24 * time.Hour
	MaxCertificateLife = 90 * 24 * time.Hour // for certificates that are installed manually
	// CertificateGrace is how long after its certificate expires a worker can still renew it with its keys alone.
	CertificateGrace = 30 * 24 * time.Hour
)

// MaxTokenKeys is the maximum number of keys that can be certified for one token.
const MaxTokenKeys = 64

// The certificate event types.
const (
	TokenCertified      = "token.certified"      // a certificate was issued for a new key of a token's holder
	EnrollmentCertified = "enrollment.certified" // a certificate was issued to a worker
)

// certified is the payload of an enrollment.certified event.
type certified struct {
	Key   string    `json:"key"`
	Until time.Time `json:"until"`
}

// Certify returns the change that records a worker's certificate; key is the SHA-256 of its public key and until is
// its expiry. It does not modify m.
func (m *Enrollment) Certify(key string, until, now time.Time) (core.Change, error) {
	return record(m, EnrollmentCertified, &certified{key, until}, now)
}

// certify applies the event enrollment.certified.
func (m *Enrollment) certify(e core.Event) error {
	var a certified
	if err := json.Unmarshal(e.Attrs, &a); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	m.CertKey, m.CertUntil = a.Key, a.Until
	return nil
}

// certify applies the event token.certified.
func (t *Token) certify(e core.Event) error {
	var a TokenUse
	if err := json.Unmarshal(e.Attrs, &a); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	t.Devices = append(slices.Clone(t.Devices), a.KeyHash)
	return nil
}

// WorkerURI returns the URI that identifies a worker in its client certificate.
func WorkerURI(clusterID string, id core.WorkerID) string {
	return "entropy://" + clusterID + "/worker/" + string(id)
}

// TokenURI returns the URI that identifies a token's holder in a client certificate; see [WorkerURI].
func TokenURI(clusterID, token string) string { return "entropy://" + clusterID + "/token/" + token }
