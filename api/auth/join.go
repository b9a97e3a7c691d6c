package auth

import (
	"cmp"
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
		return core.Errorf(core.CodeInvalid, "unknown role %.40q", string(c.Level)).WithHint("use admin, operator, user or viewer")
	}
	if c.Tenant != "" {
		return core.ValidateID("tenant", c.Tenant)
	}
	if c.Level == "" {
		return core.Errorf(core.CodeInvalid, "no change was given").WithHint("specify a role or a tenant")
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
		return core.Errorf(core.CodeInvalid, "unknown token role %.40q", string(s.Role)).
			WithHint("use admin for programs, person for users, join for workers, or executor, producer, source or viewer for the bus")
	case s.Uses < 0 || s.Uses > MaxTokenUses:
		return core.Errorf(core.CodeInvalid, "uses is %d, which is out of range", s.Uses).WithHint("use 1 to %d, or 0 for no limit", MaxTokenUses)
	case s.Uses > 0 && s.Role != core.RoleJoin:
		return core.Errorf(core.CodeInvalid, "only join tokens can limit the number of uses").WithHint("omit uses, or use the role join")
	case s.TTL < 0:
		return core.Errorf(core.CodeInvalid, "ttl must not be negative").WithHint("use a duration such as 1h30m, or 0 for no expiry")
	case len(s.Note) > MaxTokenNote:
		return core.Errorf(core.CodeInvalid, "the note has %d bytes, at most %d are allowed", len(s.Note), MaxTokenNote)
	}
	if s.Role == core.RolePerson {
		return s.validatePerson()
	}
	if s.Level != "" || s.Tenant != "" {
		return core.Errorf(core.CodeInvalid, "only tokens of role person can have a level and a tenant").WithHint("omit them, or use the role person")
	}
	return s.validateBus()
}

func (s *TokenSpec) validatePerson() error {
	if len(s.Commands) > 0 || s.PublicKey != "" {
		return core.Errorf(core.CodeInvalid, "a token of role person cannot have commands or a public key").WithHint("omit them")
	}
	if err := core.ValidateID("name", s.Name); err != nil {
		return err
	}
	if s.Level == "" {
		return core.Errorf(core.CodeInvalid, "the level of user %s is missing", s.Name).WithHint("use admin, operator, user or viewer")
	}
	return TokenChange{s.Level, s.Tenant}.Validate()
}

// validateBus checks what is said of a user of the bus.
func (s *TokenSpec) validateBus() error {
	if !s.Role.OnBus() {
		if s.Name != "" || len(s.Commands) > 0 || s.PublicKey != "" {
			return core.Errorf(core.CodeInvalid, "only bus tokens can have a name, commands or a public key").
				WithHint("omit them, or use the role executor, producer, source or viewer")
		}
		return nil
	}
	if s.Name != "" || s.Role == core.RoleExecutor {
		if actions.ValidateCommand(s.Name) != nil {
			return core.Errorf(core.CodeInvalid, "the name %.40q must be 1 to %d letters, digits, '_' or '-'", s.Name, actions.MaxCommandName).
				WithHint("the name becomes part of a NATS subject, such as actions.result.NAME")
		}
	}
	if n := len(s.Commands); n > MaxCommands || n > 0 && s.Role != core.RoleExecutor && s.Role != core.RoleProducer || n == 0 && s.Role == core.RoleExecutor {
		return core.Errorf(core.CodeInvalid, "an executor token needs 1 to %d commands, a producer token may have up to %[1]d, and other tokens cannot have any",
			MaxCommands).WithHint("list an executor's commands with --command, for example --command restart_job")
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
		return core.Errorf(core.CodeInvalid, "the public key is not a user nkey").
			WithHint("a user nkey starts with U and has 56 characters; create one with: nk -gen user -pubout")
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
		return core.Errorf(core.CodeInvalid, "the overlap %s is out of range", d).
			WithHint("use %s to 2160h, so that clients have time to switch to the new secret; to end the old secret now, create another token and revoke this one",
				MinOverlap)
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

	Certificates int `json:"certificates,omitempty"` // keys for which client certificates were issued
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
	pin = cmp.Or(pin, noPin)
	return ticketPrefix + t.ClusterID + "." + pin + "." + t.Secret
}

// ParseTicket reads the text of a ticket. The error is CodeInvalid, names what is
// wrong, and repeats nothing of the secret.
func ParseTicket(text string) (Ticket, error) {
	bad := func(why string) (Ticket, error) {
		return Ticket{}, core.Errorf(core.CodeInvalid, "the token %s", why).
			WithHint("copy the whole token again from its file or terminal, or create another with `entropy token create`")
	}
	if len(text) > maxTicket {
		return bad("is too long")
	}
	rest, ok := strings.CutPrefix(text, ticketPrefix)
	if !ok {
		return bad("does not begin with " + ticketPrefix)
	}
	cluster, rest, ok1 := strings.Cut(rest, ".")
	pin, secret, ok2 := strings.Cut(rest, ".")
	switch {
	case !ok1 || !ok2 || secret == "":
		return bad("is truncated: it must have four parts separated by dots")
	case core.ValidateID("cluster", cluster) != nil:
		return bad("has no cluster ID")
	case pin != noPin && !validPin(pin):
		return bad("has no valid CA fingerprint (SHA-256) in its third part")
	case strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }):
		return bad("contains an invalid character")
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
