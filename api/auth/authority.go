package auth

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// AuthorityPhase is a phase of a rotation of the cluster's authority.
type AuthorityPhase string

// The phases, in order. Between them everything works by either authority.
const (
	AuthorityStart  AuthorityPhase = "start"  // the next authority is made, and everybody is told
	AuthorityFinish AuthorityPhase = "finish" // the next authority vouches alone, and the old key is gone
)

// AuthorityRotationRequest asks for a phase.
type AuthorityRotationRequest struct {
	Phase AuthorityPhase `json:"phase"`
}

// Validate reports what of the request cannot be, as CodeInvalid.
func (r AuthorityRotationRequest) Validate() error {
	if r.Phase != AuthorityStart && r.Phase != AuthorityFinish {
		return core.Errorf(core.CodeInvalid, "unknown rotation phase %.40q", string(r.Phase)).WithHint("use start, and later finish")
	}
	return nil
}

// AuthorityState is how the control plane proves itself to other hosts, and how far a
// rotation of its authority is. It names no secret.
type AuthorityState struct {
	Pin      string    `json:"pin"` // SHA-256 of the authority's public key, in hex
	NotAfter time.Time `json:"not_after"`
	// Next is the pin of the authority that takes over; "" while no rotation is under way.
	Next string `json:"next"`
	// StartedBy and StartedAt are of the newest rotation, FinishedBy and FinishedAt of the
	// newest that has ended. Nothing was ever rotated while StartedAt is nil.
	StartedBy  string     `json:"started_by"`
	StartedAt  *time.Time `json:"started_at"`
	FinishedBy string     `json:"finished_by"`
	FinishedAt *time.Time `json:"finished_at"`
	// Former are the authorities that have ended, newest first. Tokens and workers that
	// know one of them are led to the present one.
	Former []FormerAuthority `json:"former"`
	// Waiting are the live workers that have not heard of the newest phase yet.
	Waiting []core.WorkerID `json:"waiting"`
}

// FormerAuthority is an authority that has ended.
type FormerAuthority struct {
	Pin   string    `json:"pin"`
	Until time.Time `json:"until"`
}

// The types of the authority's events.
const (
	AuthorityRotationStarted = "authority.rotation_started"
	AuthorityRotated         = "authority.rotated"
)

// The authority's entity kind; its one entity is AuthorityID.
const (
	KindAuthority = "authority"
	AuthorityID   = "cluster"
)

// AuthorityRecord is what the journal has of the cluster's authority: its rotations, and
// no key. It is the word on which authority is in force; the files follow it. It
// implements [core.Document].
type AuthorityRecord struct {
	Version    uint64            `json:"version"`
	Pin        string            `json:"pin"`            // of the authority in force; "" before the first rotation
	Next       string            `json:"next,omitempty"` // see AuthorityState
	StartedBy  string            `json:"started_by"`
	StartedAt  time.Time         `json:"started_at"`
	FinishedBy string            `json:"finished_by,omitempty"`
	FinishedAt time.Time         `json:"finished_at,omitzero"`
	Former     []FormerAuthority `json:"former,omitempty"`
}

// authorityAttrs is what the authority's events carry.
type authorityAttrs struct {
	Pin       string `json:"pin"`
	Next      string `json:"next"`
	Principal string `json:"principal"`
}

// Start returns the change that records the beginning of a rotation from the authority
// with one pin to that with another.
func (a *AuthorityRecord) Start(pin, next, principal string, now time.Time) (core.Change, error) {
	return record(a, AuthorityRotationStarted, &authorityAttrs{pin, next, principal}, now)
}

// Finish returns the change by which the next authority takes over.
func (a *AuthorityRecord) Finish(principal string, now time.Time) (core.Change, error) {
	return record(a, AuthorityRotated, &authorityAttrs{a.Pin, a.Next, principal}, now)
}

// Entity implements [core.Document]: there is one authority in force.
func (a *AuthorityRecord) Entity() (id string, version uint64) {
	return core.Entity(KindAuthority, AuthorityID), a.Version
}

// Apply makes a the record after e. On an error a is as it was.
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

// At returns the pin of the authority that was in force at a time; "" when that is the
// one of the moment.
func (a *AuthorityRecord) At(t time.Time) (pin string) {
	for _, f := range a.Former { // newest first
		if t.Before(f.Until) {
			pin = f.Pin
		}
	}
	return pin
}

// CertificateRequest asks for the certificate by which the holder of a token proves
// themselves beside it, where the control plane wants one.
type CertificateRequest struct {
	// CSR is a certificate request (PKCS #10) as PEM, with a public key of type ECDSA P-256
	// or Ed25519. Its other words do not count: a certificate names the caller.
	CSR string `json:"csr"`
	// TTL is how long the certificate is good for; 0 means [CertificateLife], and at most it
	// is [MaxCertificateLife].
	TTL core.Duration `json:"ttl,omitzero"`
}

// Validate reports what of the request cannot be, as CodeInvalid.
func (r CertificateRequest) Validate() error {
	if d := r.TTL.D(); d != 0 && (d < time.Minute || d > MaxCertificateLife) {
		return core.Errorf(core.CodeInvalid, "the certificate lifetime %s is out of range", d).WithHint("use a lifetime from 1m to 90d")
	}
	return nil
}

// Certificate is the answer to a [CertificateRequest].
type Certificate struct {
	Certificate string    `json:"certificate"` // PEM
	NotAfter    time.Time `json:"not_after"`
	CA          string    `json:"ca"` // the authorities that may vouch for the control plane, PEM
}

// The lives of certificates. Whoever runs a program of Entropy gets the next one without
// asking, when two thirds of the life are over.
const (
	CertificateLife    = 7 * 24 * time.Hour
	MaxCertificateLife = 90 * 24 * time.Hour // of one that somebody copies to where it is needed
	// CertificateGrace is for how long after its last certificate has ended a worker gets
	// another by its keys alone.
	CertificateGrace = 30 * 24 * time.Hour
)

// MaxTokenKeys bounds the keys for which certificates are issued to the holder of a token.
const MaxTokenKeys = 64

// The events of certificates.
const (
	TokenCertified      = "token.certified"      // a further key of a token's holder has a certificate
	EnrollmentCertified = "enrollment.certified" // a worker has another certificate
)

// certified is what the event enrollment.certified carries.
type certified struct {
	Key   string    `json:"key"`
	Until time.Time `json:"until"`
}

// Certify returns the change that records a certificate of the worker, for a public key
// with this SHA-256, until a time. M is left as it is.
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

// WorkerURI and TokenURI return the names by which certificates of clients call their
// holders.
func WorkerURI(clusterID string, id core.WorkerID) string {
	return "entropy://" + clusterID + "/worker/" + string(id)
}

// TokenURI is [WorkerURI] for the holder of a token.
func TokenURI(clusterID, token string) string { return "entropy://" + clusterID + "/token/" + token }
