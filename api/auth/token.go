package auth

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// The types of a token's events, and of an enrollment's.
const (
	TokenCreated      = "token.created"
	TokenUsed         = "token.used"    // a worker joined with it
	TokenRefused      = "token.refused" // it was tried for what it does not allow; for the audit
	TokenRevoked      = "token.revoked"
	TokenRotated      = "token.rotated"      // it has a new secret; the old one is good for a while
	TokenChanged      = "token.changed"      // the person has another level or tenant
	EnrollmentMade    = "enrollment.made"    // a worker was let in
	EnrollmentRevoked = "enrollment.revoked" // its key is good for nothing any more
	EnrollmentFreed   = "enrollment.freed"   // its key is revoked, and a new key may join under its name
	EnrollmentBound   = "enrollment.bound"   // its key is good only for calls that it signs
)

// TokenSchema is the schema number of the token and enrollment events written now.
const TokenSchema = 1

// TokenUse is what the events token.used, token.refused and token.revoked carry, and
// those of an enrollment but the first.
type TokenUse struct {
	Worker    core.WorkerID `json:"worker,omitempty"`
	KeyHash   string        `json:"key_hash,omitempty"` // of the key that was shown
	Reason    string        `json:"reason,omitempty"`
	Principal string        `json:"principal,omitempty"` // who revoked it
	Signer    string        `json:"signer,omitempty"`    // what a worker's key is bound to
}

// NewToken returns the change that records a new token.
func NewToken(t Token) (core.Change, error) {
	t.Version = 1
	attrs, err := json.Marshal(&t)
	if err != nil {
		return core.Change{}, fmt.Errorf("encode token: %w", err)
	}
	return core.Change{Entity: core.Entity(core.KindToken, t.ID), State: &t,
		Events: []core.Event{{ID: core.NewID(), TS: t.CreatedAt, Type: TokenCreated,
			Source: core.Source{System: plain.System}, Attrs: attrs, Schema: TokenSchema}}}, nil
}

// MayAsk reports whether the holder of a producer's token may ask for a command. A
// guarded one, that runs programs or touches jobs and workers, has to be named.
func (t *Token) MayAsk(command string, guarded bool) bool {
	switch {
	case !t.Limited || slices.Contains(t.Commands, actions.AnyCommand):
		return true
	case len(t.Commands) > 0:
		return slices.Contains(t.Commands, command)
	}
	return !guarded
}

// Change returns the change that one event makes of the token: TokenUsed,
// TokenRefused, TokenRevoked or TokenCertified. The token itself is left as it is.
func (t *Token) Change(event string, use TokenUse, now time.Time) (core.Change, error) {
	return record(t, event, &use, now)
}

// tokenRotated is what the event token.rotated carries.
type tokenRotated struct {
	Hash      string    `json:"hash"` // of the new secret
	Beacon    string    `json:"beacon,omitempty"`
	OldUntil  time.Time `json:"old_until"`
	Principal string    `json:"principal"`
}

// Rotate returns the change that gives the token a new secret; the old one is good
// until a time. Hash and Beacon are those of next; see [Token].
func (t *Token) Rotate(hash, beacon string, until time.Time, principal string, now time.Time) (core.Change, error) {
	return record(t, TokenRotated, &tokenRotated{Hash: hash, Beacon: beacon, OldUntil: until, Principal: principal}, now)
}

// tokenChanged is what the event token.changed carries.
type tokenChanged struct {
	TokenChange
	Principal string `json:"principal"`
}

// Become returns the change that gives a person another level or tenant.
func (t *Token) Become(c TokenChange, principal string, now time.Time) (core.Change, error) {
	return record(t, TokenChanged, &tokenChanged{c, principal}, now)
}

// Live reports whether a secret with this hash is one of the token's at now: the
// newest, or the one before it while both are good.
func (t *Token) Live(hash string, now time.Time) bool {
	return t.Hash == hash || t.Former != nil && t.Former.Hash == hash && now.Before(t.Former.Until)
}

// Entity implements [core.Document].
func (t *Token) Entity() (id string, version uint64) {
	return core.Entity(core.KindToken, t.ID), t.Version
}

// Apply makes t the token after e. On an error t is as it was.
func (t *Token) Apply(e core.Event) error {
	next := *t
	switch e.Type {
	case TokenCreated:
		if t.Version != 0 {
			return fmt.Errorf("token %s: created twice", t.ID)
		}
		if err := json.Unmarshal(e.Attrs, &next); err != nil {
			return fmt.Errorf("decode %s: %w", e.Type, err)
		}
		next.Version = 0
	case TokenUsed:
		next.Uses++
	case TokenRefused:
		next.Refused++
	case TokenRevoked:
		next.Revoked = true
	case TokenRotated:
		var a tokenRotated
		if err := json.Unmarshal(e.Attrs, &a); err != nil {
			return fmt.Errorf("decode %s: %w", e.Type, err)
		}
		next.Former = &FormerSecret{Hash: t.Hash, Beacon: t.Beacon, Until: a.OldUntil}
		next.Hash, next.Beacon = a.Hash, a.Beacon
	case TokenChanged:
		var a tokenChanged
		if err := json.Unmarshal(e.Attrs, &a); err != nil {
			return fmt.Errorf("decode %s: %w", e.Type, err)
		}
		next.Level, next.Tenant = cmp.Or(a.Level, t.Level), cmp.Or(a.Tenant, t.Tenant)
	case TokenCertified:
		if err := next.certify(e); err != nil {
			return err
		}
	default:
		return fmt.Errorf("token %s: event %s is unknown", t.ID, e.Type)
	}
	if e.Type != TokenCreated && t.Version == 0 {
		return fmt.Errorf("token: event %s before it was created", e.Type)
	}
	next.Version++
	*t = next
	return nil
}

// State says whether the token is good for anything at now. An exhausted token
// still lets the workers back in that used it.
func (t *Token) State(now time.Time) TokenState {
	switch {
	case t.Revoked:
		return TokenIsRevoked
	case t.ExpiresAt != nil && !now.Before(*t.ExpiresAt):
		return TokenExpired
	case t.MaxUses > 0 && t.Uses >= t.MaxUses:
		return TokenExhausted
	}
	return TokenActive
}

// Info returns the token as lists show it at now.
func (t *Token) Info(now time.Time) TokenInfo {
	info := TokenInfo{ID: t.ID, Role: t.Role, State: t.State(now), Note: t.Note, Name: t.Name, Commands: t.Commands,
		Limited: t.Limited, Level: t.Level, Tenant: t.Tenant, Uses: t.Uses, MaxUses: t.MaxUses, Refused: t.Refused,
		CreatedAt: t.CreatedAt, CreatedBy: t.CreatedBy, ExpiresAt: t.ExpiresAt, Certificates: len(t.Devices)}
	if t.Former != nil && !t.Revoked && now.Before(t.Former.Until) {
		info.FormerUntil = &t.Former.Until
	}
	return info
}

// KindEnrollment is the entity kind of enrollments.
const KindEnrollment = "enrollment"

// Enrollment records that a worker was let in, under which key and by which token. It
// is written in the transaction that counts the token's use, so that neither is
// ever there without the other. It implements [core.Document].
type Enrollment struct {
	ID       core.WorkerID `json:"id"`
	Version  uint64        `json:"version"`
	KeyHash  string        `json:"key_hash"`            // SHA-256 of the worker's key, hex
	Token    string        `json:"token"`               // the id of the join token; "" when it was paired
	PairedBy string        `json:"paired_by,omitempty"` // who confirmed its code; Principal.String
	Hostname string        `json:"hostname"`
	JoinedAt time.Time     `json:"joined_at"`
	Revoked  bool          `json:"revoked,omitempty"`
	// Freed says that a new key may join under the name. It implies Revoked.
	Freed bool `json:"freed,omitempty"`
	// FormerKeys are the hashes of the revoked keys that had the name before, oldest first,
	// separated by spaces.
	FormerKeys string `json:"former_keys,omitempty"`
	// Signer is the public key by which the worker signs its calls, in base64url; "" for
	// one that shows its key alone.
	Signer string `json:"signer,omitempty"`

	// CertKey is the SHA-256 of the public key in the worker's certificates, and CertUntil
	// when the newest ends; zero while it never had any.
	CertKey   string    `json:"cert_key,omitempty"`
	CertUntil time.Time `json:"cert_until,omitzero"`
}

// NewEnrollment returns the change that records a new enrollment.
func NewEnrollment(m Enrollment) (core.Change, error) {
	m.Version = 1
	attrs, err := json.Marshal(&m)
	if err != nil {
		return core.Change{}, fmt.Errorf("encode enrollment: %w", err)
	}
	return core.Change{Entity: core.Entity(KindEnrollment, string(m.ID)), State: &m,
		Events: []core.Event{{ID: core.NewID(), TS: m.JoinedAt, Type: EnrollmentMade,
			Source: core.Source{System: plain.System}, Attrs: attrs, Schema: TokenSchema}}}, nil
}

// Revoke returns the change that ends the worker's key. M is left as it is.
func (m *Enrollment) Revoke(principal string, now time.Time) (core.Change, error) {
	return record(m, EnrollmentRevoked, &TokenUse{Worker: m.ID, KeyHash: m.KeyHash, Principal: principal}, now)
}

// Free returns the change that revokes the worker's key and frees its name. M is left as it is.
func (m *Enrollment) Free(principal string, now time.Time) (core.Change, error) {
	return record(m, EnrollmentFreed, &TokenUse{Worker: m.ID, KeyHash: m.KeyHash, Principal: principal}, now)
}

// Replace returns the change that gives a freed name to a new enrollment. M is left as it is.
func (m *Enrollment) Replace(next Enrollment) (core.Change, error) {
	next.Version, next.FormerKeys = m.Version+1, strings.TrimSpace(m.FormerKeys+" "+m.KeyHash)
	return record(m, EnrollmentMade, &next, next.JoinedAt)
}

// Bind returns the change that binds the worker's key to a public key; see
// [Enrollment]. M is left as it is.
func (m *Enrollment) Bind(signer string, now time.Time) (core.Change, error) {
	return record(m, EnrollmentBound, &TokenUse{Worker: m.ID, KeyHash: m.KeyHash, Signer: signer}, now)
}

// Entity implements [core.Document].
func (m *Enrollment) Entity() (id string, version uint64) {
	return core.Entity(KindEnrollment, string(m.ID)), m.Version
}

// Apply makes m the enrollment after e. On an error m is as it was.
func (m *Enrollment) Apply(e core.Event) error {
	next := *m
	switch {
	case e.Type == EnrollmentMade && (m.Version == 0 || m.Freed):
		next = Enrollment{}
		if err := json.Unmarshal(e.Attrs, &next); err != nil {
			return fmt.Errorf("decode %s: %w", e.Type, err)
		}
		next.Version = m.Version
	case e.Type == EnrollmentFreed && m.Version > 0:
		next.Revoked, next.Freed = true, true
	case e.Type == EnrollmentRevoked && m.Version > 0:
		next.Revoked = true
	case e.Type == EnrollmentCertified && m.Version > 0:
		if err := next.certify(e); err != nil {
			return err
		}
	case e.Type == EnrollmentBound && m.Version > 0:
		var use TokenUse
		if err := json.Unmarshal(e.Attrs, &use); err != nil {
			return fmt.Errorf("decode %s: %w", e.Type, err)
		}
		next.Signer = use.Signer
	default:
		return fmt.Errorf("enrollment %s: event %s does not follow version %d", m.ID, e.Type, m.Version)
	}
	next.Version++
	*m = next
	return nil
}

// Token is a credential of a person or a program, as the fabric stores it. It
// holds no secret.
type Token struct {
	ID        string     `json:"id"`
	Version   uint64     `json:"version"`
	Role      core.Role  `json:"role"`
	Hash      string     `json:"hash"` // SHA-256 of the secret, hex
	CreatedAt time.Time  `json:"created_at"`
	ExpiresAt *time.Time `json:"expires_at,omitempty"`
	Revoked   bool       `json:"revoked,omitempty"`
	Note      string     `json:"note,omitempty"`       // for people
	CreatedBy string     `json:"created_by,omitempty"` // Principal.String; "" for the first tokens
	MaxUses   int        `json:"max_uses,omitempty"`   // of a join token: how many workers may join; 0 means any number
	Uses      int        `json:"uses,omitempty"`       // how many have
	Refused   int        `json:"refused,omitempty"`    // see TokenRefused
	Beacon    string     `json:"beacon,omitempty"`     // of a join token: its key in discovery, sealed by the control plane for itself

	// Of a token for the bus: see [TokenSpec].
	Name      string   `json:"name,omitempty"`
	Commands  []string `json:"commands,omitempty"`
	PublicKey string   `json:"public_key,omitempty"`
	// Limited is true of a producer's token that may not ask for everything: see
	// [Token.MayAsk]. One that was made before producers had commands is not.
	Limited bool `json:"limited,omitempty"`

	// Of a person: see [TokenSpec].
	Level  core.Role `json:"level,omitempty"`
	Tenant string    `json:"tenant,omitempty"`
	Since  time.Time `json:"since,omitzero"` // see [core.Principal]

	// Devices are the SHA-256 of the public keys for which its holder has certificates.
	Devices []string `json:"devices,omitempty"`

	// Former is the secret that the newest rotation replaced; nil before the first.
	Former *FormerSecret `json:"former,omitempty"`
}

// FormerSecret is a token's secret that was replaced and is good for a while yet.
type FormerSecret struct {
	Hash   string    `json:"hash"`
	Beacon string    `json:"beacon,omitempty"`
	Until  time.Time `json:"until"`
}
