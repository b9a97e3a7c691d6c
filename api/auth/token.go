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

// The event types of tokens and enrollments.
const (
	TokenCreated      = "token.created"
	TokenUsed         = "token.used"    // a worker or a standby joined with the token
	TokenRefused      = "token.refused" // audit record of a use that the token does not allow
	TokenRevoked      = "token.revoked"
	TokenRotated      = "token.rotated"      // the secret was replaced; the old one stays valid for a while
	TokenChanged      = "token.changed"      // the person's level or tenant changed
	TokenSignedOut    = "token.signed_out"   // one of its browser sessions was ended
	EnrollmentMade    = "enrollment.made"    // a worker joined
	EnrollmentRevoked = "enrollment.revoked" // the worker's key was revoked
	EnrollmentFreed   = "enrollment.freed"   // the key was revoked, and a new key may join under the same name
	EnrollmentBound   = "enrollment.bound"   // the worker's key is now valid only on signed calls
)

// TokenSchema is the current schema version of token and enrollment events.
const TokenSchema = 1

// TokenUse is the payload of token.used, token.refused, token.revoked and token.signed_out events, and of the events
// that revoke, free or bind an enrollment.
type TokenUse struct {
	Worker    core.WorkerID `json:"worker,omitempty"`
	KeyHash   string        `json:"key_hash,omitempty"` // hash of the presented key
	Reason    string        `json:"reason,omitempty"`
	Principal string        `json:"principal,omitempty"` // who revoked it
	Signer    string        `json:"signer,omitempty"`    // the public key to which the worker's key is bound
	Session   time.Time     `json:"session,omitzero"`    // for token.signed_out: see Token.SignedOut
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

// MayAsk reports whether a producer token may request a command. The argument guarded is true for a command that runs
// programs or affects jobs or workers. A limited token with an empty command list may request any command except those.
func (t *Token) MayAsk(command string, guarded bool) bool {
	switch {
	case !t.Limited || slices.Contains(t.Commands, actions.AnyCommand):
		return true
	case len(t.Commands) > 0:
		return slices.Contains(t.Commands, command)
	}
	return !guarded
}

// Change returns the change that records a TokenUsed, TokenRefused, TokenRevoked, TokenSignedOut or TokenCertified
// event. It does not modify t.
func (t *Token) Change(event string, use TokenUse, now time.Time) (core.Change, error) {
	return record(t, event, &use, now)
}

// tokenRotated is the payload of a token.rotated event.
type tokenRotated struct {
	Hash      string    `json:"hash"` // hash of the new secret
	Beacon    string    `json:"beacon,omitempty"`
	OldUntil  time.Time `json:"old_until"`
	Principal string    `json:"principal"`
}

// Rotate returns the change that replaces the token's secret; hash and beacon describe the new one (see [Token]).
// The old secret stays valid until the given time.
func (t *Token) Rotate(hash, beacon string, until time.Time, principal string, now time.Time) (core.Change, error) {
	return record(t, TokenRotated, &tokenRotated{Hash: hash, Beacon: beacon, OldUntil: until, Principal: principal}, now)
}

// tokenChanged is the payload of a token.changed event.
type tokenChanged struct {
	TokenChange
	Principal string `json:"principal"`
}

// Become returns the change that sets a person's level or tenant.
func (t *Token) Become(c TokenChange, principal string, now time.Time) (core.Change, error) {
	return record(t, TokenChanged, &tokenChanged{c, principal}, now)
}

// Live reports whether hash matches the token's current secret, or its previous secret during the overlap.
func (t *Token) Live(hash string, now time.Time) bool {
	return t.Hash == hash || t.Former != nil && t.Former.Hash == hash && now.Before(t.Former.Until)
}

// maxSignedOut limits Token.SignedOut. Once it is full, the sessions that are older than all in it have ended too.
const maxSignedOut = 100

// SessionEnded reports whether the browser session with the given expiry time was signed out.
func (t *Token) SessionEnded(session time.Time) bool {
	return slices.ContainsFunc(t.SignedOut, session.Equal) || len(t.SignedOut) == maxSignedOut && session.Before(t.SignedOut[0])
}

// Entity implements [core.Document].
func (t *Token) Entity() (id string, version uint64) {
	return core.Entity(core.KindToken, t.ID), t.Version
}

// Apply applies e to t. On error, t is unchanged.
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
	case TokenSignedOut:
		var a TokenUse
		if err := json.Unmarshal(e.Attrs, &a); err != nil {
			return fmt.Errorf("decode %s: %w", e.Type, err)
		}
		all := slices.SortedFunc(slices.Values(append(slices.Clone(t.SignedOut), a.Session)), time.Time.Compare)
		next.SignedOut = all[max(0, len(all)-maxSignedOut):]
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

// State returns the token's state at time now. Workers that already used an exhausted token may still rejoin with it.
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

// Info returns the token's listing entry at time now.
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

// Enrollment records that a worker joined, with its key and the token that it used. It is written atomically with
// the token's use count. It implements [core.Document].
type Enrollment struct {
	ID       core.WorkerID `json:"id"`
	Version  uint64        `json:"version"`
	KeyHash  string        `json:"key_hash"`            // SHA-256 of the worker's key, hex
	Token    string        `json:"token"`               // ID of the join token; "" if the worker joined by pairing
	PairedBy string        `json:"paired_by,omitempty"` // who confirmed the pairing code, as Principal.String
	Hostname string        `json:"hostname"`
	JoinedAt time.Time     `json:"joined_at"`
	Revoked  bool          `json:"revoked,omitempty"`
	// Freed means that a new key may join under the name. It implies Revoked.
	Freed bool `json:"freed,omitempty"`
	// FormerKeys are the hashes of the revoked keys that previously enrolled under this worker name, oldest first,
	// separated by spaces.
	FormerKeys string `json:"former_keys,omitempty"`
	// Signer is the public key that verifies the worker's calls, in base64url. It is "" if the worker does not sign them.
	Signer string `json:"signer,omitempty"`

	// CertKey is the SHA-256 of the public key in the worker's certificates, and CertUntil is the expiry of the latest
	// one. Both are zero if the worker never had a certificate.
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

// Revoke returns the change that revokes the worker's key. It does not modify m.
func (m *Enrollment) Revoke(principal string, now time.Time) (core.Change, error) {
	return record(m, EnrollmentRevoked, &TokenUse{Worker: m.ID, KeyHash: m.KeyHash, Principal: principal}, now)
}

// Free returns the change that revokes the worker's key and frees its name. It does not modify m.
func (m *Enrollment) Free(principal string, now time.Time) (core.Change, error) {
	return record(m, EnrollmentFreed, &TokenUse{Worker: m.ID, KeyHash: m.KeyHash, Principal: principal}, now)
}

// Replace returns the change that gives a freed name to a new enrollment. It does not modify m.
func (m *Enrollment) Replace(next Enrollment) (core.Change, error) {
	next.Version, next.FormerKeys = m.Version+1, strings.TrimSpace(m.FormerKeys+" "+m.KeyHash)
	return record(m, EnrollmentMade, &next, next.JoinedAt)
}

// Bind returns the change that binds the worker's key to a signing key; see [Enrollment]. It does not modify m.
func (m *Enrollment) Bind(signer string, now time.Time) (core.Change, error) {
	return record(m, EnrollmentBound, &TokenUse{Worker: m.ID, KeyHash: m.KeyHash, Signer: signer}, now)
}

// Entity implements [core.Document].
func (m *Enrollment) Entity() (id string, version uint64) {
	return core.Entity(KindEnrollment, string(m.ID)), m.Version
}

// Apply applies e to m. On error, m is unchanged.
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

// Token is the stored record of a person's or program's credential. It does not contain the secret.
type Token struct {
	ID        string     `json:"id"`
	Version   uint64     `json:"version"`
	Role      core.Role  `json:"role"`
	Hash      string     `json:"hash"` // SHA-256 of the secret, hex
	CreatedAt time.Time  `json:"created_at"`
	ExpiresAt *time.Time `json:"expires_at,omitempty"`
	Revoked   bool       `json:"revoked,omitempty"`
	Note      string     `json:"note,omitempty"`       // free text
	CreatedBy string     `json:"created_by,omitempty"` // Principal.String; "" for the first tokens
	MaxUses   int        `json:"max_uses,omitempty"`   // join tokens: how many workers may join; 0 means no limit
	Uses      int        `json:"uses,omitempty"`       // how many workers have joined
	Refused   int        `json:"refused,omitempty"`    // see TokenRefused
	Beacon    string     `json:"beacon,omitempty"`     // join tokens: the discovery key, encrypted so that only the control plane can read it

	// Set for bus tokens; see [TokenSpec].
	Name      string   `json:"name,omitempty"`
	Commands  []string `json:"commands,omitempty"`
	PublicKey string   `json:"public_key,omitempty"`
	// Limited means that a producer token is restricted to certain commands; see [Token.MayAsk]. It is false for
	// tokens from releases without that restriction.
	Limited bool `json:"limited,omitempty"`

	// Set for person tokens; see [TokenSpec].
	Level  core.Role `json:"level,omitempty"`
	Tenant string    `json:"tenant,omitempty"`
	Since  time.Time `json:"since,omitzero"` // see [core.Principal]

	// Devices lists the SHA-256 hashes of the public keys for which the token's holder has certificates.
	Devices []string `json:"devices,omitempty"`

	// SignedOut lists the browser sessions that were ended, oldest first. Its expiry time, in nanoseconds, identifies a session.
	SignedOut []time.Time `json:"signed_out,omitempty"`

	// Former is the secret that the newest rotation replaced; it is nil if the token was never rotated.
	Former *FormerSecret `json:"former,omitempty"`
}

// FormerSecret is a replaced token secret that stays valid for a limited time.
type FormerSecret struct {
	Hash   string    `json:"hash"`
	Beacon string    `json:"beacon,omitempty"`
	Until  time.Time `json:"until"`
}
