package auth

import (
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
)

// JoinRequest asks to be let in. The join token is the call's credential and the
// worker's key its HeaderWorkerKey; a worker that is a member already shows its
// key alone, and gets the same answer.
type JoinRequest struct {
	Hostname string `json:"hostname"` // for people
	// Keyring is the version of the cluster's keyring that the worker holds on disk
	// and uses; 0 when it has none.
	Keyring uint64 `json:"keyring,omitempty"`
	// Authority is the Registered.Authority that the worker follows by this call, in which
	// it learns an authority that may not be the one it knows; 0 when it follows none.
	Authority uint64 `json:"authority,omitempty"`
	// CSR asks for the certificate by which the worker proves itself beside its key, as
	// [CertificateRequest] has it; "" where the control plane wants none.
	CSR string `json:"csr,omitempty"`
}

// Joined is the answer to a worker that was let in: what it keeps for good.
type Joined struct {
	ClusterID string        `json:"cluster_id"`
	WorkerID  core.WorkerID `json:"worker_id"`
	// CA is the cluster's authority as PEM; "" when the control plane serves plain
	// HTTP to other hosts and proves nothing.
	CA string `json:"ca"`
	// ClusterKey is the keyring that all members share: base64, or during and after
	// a rotation VERSION.KEY[,KEY]. Other keys are derived from it. It is sent over
	// TLS, on loopback, or under --insecure only.
	ClusterKey string `json:"cluster_key"`
	// Authority is the Registered.Authority that CA is of; 0 where a worker that is a member
	// did not say that it follows any, and is told of the authority that it joined under.
	Authority uint64 `json:"authority,omitempty"`
	// Certificate is the answer to the request's CSR, PEM.
	Certificate string `json:"certificate,omitempty"`
}

// TokenSpec says what token to make.
type TokenSpec struct {
	Role core.Role `json:"role"`           // RoleAdmin, RoleJoin or one of the bus's
	Note string    `json:"note,omitempty"` // for people, up to MaxTokenNote bytes
	// Uses is how many workers may join with it; 0 means any number. It is refused
	// on a token of another role.
	Uses int `json:"uses,omitempty"`
	// TTL is how long it is valid from now on, by the control plane's clock; 0 means
	// for ever.
	TTL core.Duration `json:"ttl,omitzero"`

	// Of a token for the bus: the user's Name, which of an executor is required; the
	// Commands that an executor may execute, or a producer ask for ([AnyCommand] for all;
	// none for those that run no programs and touch no jobs and workers); and PublicKey,
	// that of an nkey ("U…"), beside which the secret is a password.
	Name      string   `json:"name,omitempty"`
	Commands  []string `json:"commands,omitempty"`
	PublicKey string   `json:"public_key,omitempty"`

	// Of a person: the Name, which nobody else has; the Level, one of [Levels]; and the
	// Tenant that their jobs belong to. "" means a tenant of their own name. Who has the
	// level of a user reaches the jobs of their tenant alone.
	Level  core.Role `json:"level,omitempty"`
	Tenant string    `json:"tenant,omitempty"`
}

// TokenChange gives a person another level or tenant; what is "" stays as it is.
type TokenChange struct {
	Level  core.Role `json:"level,omitempty"`
	Tenant string    `json:"tenant,omitempty"`
}

// Validate reports what of the change cannot be, as CodeInvalid.
func (c TokenChange) Validate() error {
	if c.Level != "" && !slices.Contains(core.Levels, c.Level) {
		return core.Errorf(core.CodeInvalid, "nobody has the role %.40q", string(c.Level)).WithHint("a person is admin, operator, user or viewer")
	}
	if c.Tenant != "" {
		return core.ValidateID("tenant", c.Tenant)
	}
	if c.Level == "" {
		return core.Errorf(core.CodeInvalid, "the change is empty").WithHint("name a role or a tenant")
	}
	return nil
}

// Limits of a [TokenSpec].
const (
	MaxTokenNote = 256
	MaxTokenUses = 100_000
	MaxCommands  = 100 // of an executor or a producer
)

// Validate reports what of the spec cannot be, as CodeInvalid.
func (s *TokenSpec) Validate() error {
	switch {
	case s.Role != core.RoleAdmin && s.Role != core.RoleJoin && s.Role != core.RolePerson && !s.Role.OnBus():
		return core.Errorf(core.CodeInvalid, "there are no tokens of role %.40q", string(s.Role)).
			WithHint("use admin, for programs, person, for people, join, for workers, or executor, producer, source or viewer, for the bus")
	case s.Uses < 0 || s.Uses > MaxTokenUses:
		return core.Errorf(core.CodeInvalid, "uses is %d", s.Uses).WithHint("it is from 1 to %d; 0 means any number", MaxTokenUses)
	case s.Uses > 0 && s.Role != core.RoleJoin:
		return core.Errorf(core.CodeInvalid, "only a join token has a number of uses").WithHint("leave uses out, or use the role join")
	case s.TTL < 0:
		return core.Errorf(core.CodeInvalid, "ttl is negative").WithHint("write it as in 1h30m; 0 means for ever")
	case len(s.Note) > MaxTokenNote:
		return core.Errorf(core.CodeInvalid, "the note has %d bytes, at most %d are allowed", len(s.Note), MaxTokenNote)
	}
	if s.Role == core.RolePerson {
		return s.validatePerson()
	}
	if s.Level != "" || s.Tenant != "" {
		return core.Errorf(core.CodeInvalid, "only a person has a level and a tenant").WithHint("leave them out, or use the role person")
	}
	return s.validateBus()
}

func (s *TokenSpec) validatePerson() error {
	if len(s.Commands) > 0 || s.PublicKey != "" {
		return core.Errorf(core.CodeInvalid, "a person has no commands and no key").WithHint("leave them out")
	}
	if err := core.ValidateID("name", s.Name); err != nil {
		return err
	}
	if s.Level == "" {
		return core.Errorf(core.CodeInvalid, "the level of %s is missing", s.Name).WithHint("a person is admin, operator, user or viewer")
	}
	return TokenChange{s.Level, s.Tenant}.Validate()
}

// validateBus checks what is said of a user of the bus.
func (s *TokenSpec) validateBus() error {
	if !s.Role.OnBus() {
		if s.Name != "" || len(s.Commands) > 0 || s.PublicKey != "" {
			return core.Errorf(core.CodeInvalid, "only a token for the bus has a name, commands or a key").WithHint("leave them out, or use the role executor, producer, source or viewer")
		}
		return nil
	}
	if s.Name != "" || s.Role == core.RoleExecutor {
		if actions.ValidateCommand(s.Name) != nil {
			return core.Errorf(core.CodeInvalid, "the name %.40q is not 1 to %d letters, digits, '_' and '-'", s.Name, actions.MaxCommandName).WithHint("it becomes a part of a subject, as in actions.result.NAME")
		}
	}
	if n := len(s.Commands); n > MaxCommands || n > 0 && s.Role != core.RoleExecutor && s.Role != core.RoleProducer || n == 0 && s.Role == core.RoleExecutor {
		return core.Errorf(core.CodeInvalid, "an executor has 1 to %d commands, a producer up to %[1]d, and nobody else has any", MaxCommands).WithHint("name them, as in --command restart_job")
	}
	for _, c := range s.Commands {
		if c == actions.AnyCommand && s.Role == core.RoleProducer {
			continue
		}
		if err := actions.ValidateCommand(c); err != nil {
			return err
		}
	}
	if s.PublicKey != "" && (len(s.PublicKey) != 56 || s.PublicKey[0] != 'U') {
		return core.Errorf(core.CodeInvalid, "the public key is not that of an nkey for users").WithHint("it begins with U and has 56 characters; nk -gen user -pubout makes one")
	}
	return nil
}

// TokenRotation says how to give a token a new secret.
type TokenRotation struct {
	// Overlap is how long the old secret stays good beside the new one; 0 means
	// DefaultOverlap. To end a secret at once, revoke its token.
	Overlap core.Duration `json:"overlap,omitzero"`
}

// Limits of a [TokenRotation].
const (
	DefaultOverlap = 24 * time.Hour
	MinOverlap     = time.Second
	MaxOverlap     = 90 * 24 * time.Hour
)

// Validate reports what of the rotation cannot be, as CodeInvalid.
func (r TokenRotation) Validate() error {
	if d := r.Overlap.D(); d != 0 && (d < MinOverlap || d > MaxOverlap) {
		return core.Errorf(core.CodeInvalid, "the overlap is %s", d).
			WithHint("it is from %s to 2160h, so that whoever has the old secret can change to the new one; to end it at once, make another token and revoke this one", MinOverlap)
	}
	return nil
}

// TokenInfo is a token without its hash, as lists show it.
type TokenInfo struct {
	ID        string     `json:"id"`
	Role      core.Role  `json:"role"`
	State     TokenState `json:"state"`
	Note      string     `json:"note"`
	Name      string     `json:"name,omitempty"`     // of a person, or a user of the bus
	Commands  []string   `json:"commands,omitempty"` // of an executor or a producer; see [TokenSpec]
	Limited   bool       `json:"limited,omitempty"`  // of a producer; see [Token]
	Level     core.Role  `json:"level,omitempty"`    // of a person; see [TokenSpec]
	Tenant    string     `json:"tenant,omitempty"`   // of a person
	Uses      int        `json:"uses"`               // workers that joined with it
	MaxUses   int        `json:"max_uses"`           // 0: any number
	Refused   int        `json:"refused"`            // attempts to use it for what it is not; counted at most once a minute
	CreatedAt time.Time  `json:"created_at"`
	CreatedBy string     `json:"created_by"`
	ExpiresAt *time.Time `json:"expires_at"`
	// FormerUntil is when the secret ends that the newest rotation replaced; nil
	// when there is none that is still good.
	FormerUntil *time.Time `json:"former_until"`
}

// TokenState says whether a token is good for anything.
type TokenState string

// The states of a token.
const (
	TokenActive    TokenState = "active"
	TokenExpired   TokenState = "expired"
	TokenExhausted TokenState = "exhausted"
	TokenIsRevoked TokenState = "revoked"
)

// CreatedToken is the answer to a [TokenSpec]. Token is the whole text, to be
// handed on; it cannot be had again.
type CreatedToken struct {
	TokenInfo
	Token string `json:"token"`
}

// RevokedWorker is the answer to the revocation of a worker's key.
type RevokedWorker struct {
	WorkerID core.WorkerID `json:"worker_id"`
	Hostname string        `json:"hostname"`
	JoinedAt time.Time     `json:"joined_at"`
}

// TokenList is the list of tokens, oldest first.
type TokenList struct {
	Tokens []TokenInfo `json:"tokens"`
}

// Ticket is what a token made by the fabric says beside its secret: which cluster
// it is for, and how that cluster's control plane proves itself. Its text is
//
//	ent1.<cluster id>.<SHA-256 of the CA's public key, hex>.<credential>
//
// so that one string, carried to another host by any means, is all that a client
// or a worker needs beside an address. The third part is "-" in a ticket of a
// control plane that serves plain HTTP to other hosts: it has nothing to prove
// itself with. It is safe to log ClusterID and CAPin, never Secret.
type Ticket struct {
	ClusterID string
	CAPin     string // 64 hex digits; "" when the control plane proves nothing
	Secret    string // the credential: what is sent as the bearer token
}

const (
	ticketPrefix = "ent1."
	noPin        = "-"
	maxTicket    = 512 // bytes; a longer text is refused unread
)

// IsTicket reports whether the text of a token claims to be a ticket rather than
// a bare credential.
func IsTicket(text string) bool { return strings.HasPrefix(text, ticketPrefix) }

// String returns the text of the ticket, its secret included.
func (t Ticket) String() string {
	pin := t.CAPin
	if pin == "" {
		pin = noPin
	}
	return ticketPrefix + t.ClusterID + "." + pin + "." + t.Secret
}

// ParseTicket reads the text of a ticket. The error is CodeInvalid, names what is
// wrong, and repeats nothing of the secret.
func ParseTicket(text string) (Ticket, error) {
	bad := func(why string) (Ticket, error) {
		return Ticket{}, core.Errorf(core.CodeInvalid, "the token %s", why).
			WithHint("copy it again, whole, from the file or the terminal it was written to; `entropy token create` makes another")
	}
	if len(text) > maxTicket {
		return bad("is longer than any that the fabric makes")
	}
	rest, ok := strings.CutPrefix(text, ticketPrefix)
	if !ok {
		return bad("does not begin with " + ticketPrefix)
	}
	cluster, rest, ok1 := strings.Cut(rest, ".")
	pin, secret, ok2 := strings.Cut(rest, ".")
	switch {
	case !ok1 || !ok2 || secret == "":
		return bad("is cut short: it has four parts, separated by dots")
	case core.ValidateID("cluster", cluster) != nil:
		return bad("names no cluster")
	case pin != noPin && !validPin(pin):
		return bad("holds no SHA-256 of a CA's key in its third part")
	case strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }):
		return bad("holds a character that no token has")
	}
	if pin == noPin {
		pin = ""
	}
	return Ticket{ClusterID: cluster, CAPin: pin, Secret: secret}, nil
}

func validPin(pin string) bool {
	b, err := hex.DecodeString(pin)
	return err == nil && len(b) == 32 && strings.ToLower(pin) == pin
}

// ControlPlaneURI returns the name by which a control plane of a cluster proves
// itself: the URI in its certificate. It names the cluster and no address, so that
// the control plane may move.
func ControlPlaneURI(clusterID string) string { return "entropy://" + clusterID + "/control-plane" }
