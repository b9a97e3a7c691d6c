package auth

import (
	"cmp"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
)

// JoinRequest is a worker's request to join the cluster. The call uses the join token as its credential and sends
// the worker's key in HeaderWorkerKey. An enrolled worker sends only its key and gets the same response.
type JoinRequest struct {
	Hostname string `json:"hostname"` // for display
	// Keyring is the version of the cluster's keyring that the worker holds on disk
	// and uses; 0 when it has none.
	Keyring uint64 `json:"keyring,omitempty"`
	// Authority is the CA version (Registered.Authority) that prompted this call, or 0. Without it, a control plane of
	// release 0.6.0 answers with the CA under which the worker first joined.
	Authority uint64 `json:"authority,omitempty"`
	// CSR requests the worker's client certificate; see [CertificateRequest]. It is "" if the control plane does not
	// require one.
	CSR string `json:"csr,omitempty"`
}

// Joined is the response to a successful join. The worker stores it permanently.
type Joined struct {
	ClusterID string        `json:"cluster_id"`
	WorkerID  core.WorkerID `json:"worker_id"`
	// CA is the cluster's CA as PEM, or "" if the control plane serves plain HTTP to other hosts.
	CA string `json:"ca"`
	// ClusterKey is the keyring that all members share: base64, or during and after
	// a rotation VERSION.KEY[,KEY]. Other keys are derived from it. It is sent over
	// TLS, on loopback, or under --insecure only.
	ClusterKey string `json:"cluster_key"`
	// Authority is the version of the CA in this response; see Registered.Authority.
	Authority uint64 `json:"authority,omitempty"`
	// Certificate is the PEM certificate issued for the request's CSR.
	Certificate string `json:"certificate,omitempty"`
}

// TokenSpec describes a token to create.
type TokenSpec struct {
	Role core.Role `json:"role"`           // RoleAdmin, RoleJoin, RoleStandby, RolePerson or a bus role
	Note string    `json:"note,omitempty"` // free text, up to MaxTokenNote bytes
	// Uses is the number of workers that may join with the token; 0 means no limit. Only join tokens may set it.
	// A standby token always works once.
	Uses int `json:"uses,omitempty"`
	// TTL is the token's lifetime from now, by the control plane's clock; 0 means no expiry, or an hour for a standby token.
	TTL core.Duration `json:"ttl,omitzero"`
	// Proof shows that the caller can read the control plane's data directory. A standby token needs it, unless the
	// control plane lets every admin add a standby. "entropy token create" supplies it.
	Proof string `json:"proof,omitempty"`

	// For a bus token, Name is the user name, which executors require. Commands lists the commands that an executor may
	// run or a producer may request. For a producer, [AnyCommand] allows all commands, and an empty list allows those
	// that run no programs and affect no jobs or workers. PublicKey is an optional public nkey ("U…"); the token's
	// secret works as a password alongside it.
	Name      string   `json:"name,omitempty"`
	Commands  []string `json:"commands,omitempty"`
	PublicKey string   `json:"public_key,omitempty"`

	// For a person's token, Name must be unique, Level is one of [Levels], and Tenant owns the person's jobs. An empty
	// Tenant means a tenant named after the person. The user level gives access only to that tenant's jobs.
	Level  core.Role `json:"level,omitempty"`
	Tenant string    `json:"tenant,omitempty"`
}

// TokenChange changes a person's level or tenant. Empty fields are left unchanged.
type TokenChange struct {
	Level  core.Role `json:"level,omitempty"`
	Tenant string    `json:"tenant,omitempty"`
}

// Validate returns CodeInvalid if the change is empty or invalid.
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
	MaxCommands  = 100 // per executor or producer token
)

// Validate returns CodeInvalid if the spec is invalid.
func (s *TokenSpec) Validate() error {
	switch {
	case s.Role != core.RoleAdmin && s.Role != core.RoleJoin && s.Role != core.RoleStandby && s.Role != core.RolePerson && !s.Role.OnBus():
		return core.Errorf(core.CodeInvalid, "unknown token role %.40q", string(s.Role)).
			WithHint("use admin for programs, person for users, join for workers, standby for a standby, or executor, producer, source or viewer for the bus")
	case s.Uses < 0 || s.Uses > MaxTokenUses:
		return core.Errorf(core.CodeInvalid, "uses is %d, which is out of range", s.Uses).WithHint("use 1 to %d, or 0 for no limit", MaxTokenUses)
	case s.Uses > 1 && s.Role == core.RoleStandby:
		return core.Errorf(core.CodeInvalid, "a standby token works only once").WithHint("omit uses")
	case s.Uses > 0 && s.Role != core.RoleJoin && s.Role != core.RoleStandby:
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

// validateBus checks the fields that apply to bus tokens.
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
		if err := s.validateCommand(c); err != nil {
			return err
		}
	}
	if s.PublicKey != "" && (len(s.PublicKey) != 56 || s.PublicKey[0] != 'U') {
		return core.Errorf(core.CodeInvalid, "the public key is not a user nkey").
			WithHint("a user nkey starts with U and has 56 characters; create one with: nk -gen user -pubout")
	}
	return nil
}

// validateCommand checks one entry of s.Commands.
func (s *TokenSpec) validateCommand(c string) error {
	switch producer := s.Role == core.RoleProducer; {
	case producer && c == actions.AnyCommand:
		return nil
	case producer && sendactor.IsGrant(c):
		return sendactor.ValidateGrant(c)
	}
	return actions.ValidateCommand(c)
}

// TokenRotation holds the options for replacing a token's secret.
type TokenRotation struct {
	// Overlap is how long the old secret remains valid; 0 means DefaultOverlap. To invalidate a secret immediately,
	// revoke its token.
	Overlap core.Duration `json:"overlap,omitzero"`
}

// Limits of a [TokenRotation].
const (
	DefaultOverlap = 24 * time.Hour
	MinOverlap     = time.Second
	MaxOverlap     = 90 * 24 * time.Hour
)

// Validate returns CodeInvalid if the overlap is out of range.
func (r TokenRotation) Validate() error {
	if d := r.Overlap.D(); d != 0 && (d < MinOverlap || d > MaxOverlap) {
		return core.Errorf(core.CodeInvalid, "the overlap %s is out of range", d).
			WithHint("use %s to 2160h, so that clients have time to switch to the new secret; to end the old secret now, create another token and revoke this one",
				MinOverlap)
	}
	return nil
}

// TokenInfo describes a token in listings. It omits the hash.
type TokenInfo struct {
	ID        string     `json:"id"`
	Role      core.Role  `json:"role"`
	State     TokenState `json:"state"`
	Note      string     `json:"note"`
	Name      string     `json:"name,omitempty"`     // person and bus tokens only
	Commands  []string   `json:"commands,omitempty"` // executor and producer tokens only; see [TokenSpec]
	Limited   bool       `json:"limited,omitempty"`  // producer tokens only; see [Token]
	Level     core.Role  `json:"level,omitempty"`    // person tokens only; see [TokenSpec]
	Tenant    string     `json:"tenant,omitempty"`   // person tokens only
	Uses      int        `json:"uses"`               // workers that joined with it
	MaxUses   int        `json:"max_uses"`           // 0 means no limit
	Refused   int        `json:"refused"`            // refused uses, counted at most once a minute
	CreatedAt time.Time  `json:"created_at"`
	CreatedBy string     `json:"created_by"`
	ExpiresAt *time.Time `json:"expires_at"`
	// FormerUntil is when the secret replaced by the latest rotation expires, or nil if no such secret is still valid.
	FormerUntil *time.Time `json:"former_until"`

	Certificates int `json:"certificates,omitempty"` // keys for which client certificates were issued
}

// TokenState indicates whether a token is usable.
type TokenState string

// The states of a token.
const (
	TokenActive    TokenState = "active"
	TokenExpired   TokenState = "expired"
	TokenExhausted TokenState = "exhausted"
	TokenIsRevoked TokenState = "revoked"
)

// CreatedToken is the response to a [TokenSpec]. Token is the full text to give to the token's user; it cannot be
// retrieved again.
type CreatedToken struct {
	TokenInfo
	Token string `json:"token"`
}

// RevokedWorker describes a worker whose key was revoked.
type RevokedWorker struct {
	WorkerID core.WorkerID `json:"worker_id"`
	Hostname string        `json:"hostname"`
	JoinedAt time.Time     `json:"joined_at"`
}

// TokenList is the list of tokens, oldest first.
type TokenList struct {
	Tokens []TokenInfo `json:"tokens"`
}

// Ticket is the parsed text of a token. Besides the secret, it holds the cluster's ID and the CA pin that
// authenticates the control plane. Its format is
//
//	ent1.<cluster id>.<SHA-256 of the CA's public key, hex>.<credential>
//
// so a client or worker needs only this string and an address. The third part is "-" if the control plane serves
// plain HTTP to other hosts. ClusterID and CAPin are safe to log; Secret is not.
type Ticket struct {
	ClusterID string
	CAPin     string // 64 hex digits; "" if the control plane serves plain HTTP
	Secret    string // the credential, sent as the bearer token
}

const (
	ticketPrefix = "ent1."
	noPin        = "-"
	maxTicket    = 512 // bytes; longer text is rejected before parsing
)

// IsTicket reports whether text has the prefix of a ticket, as opposed to a bare credential.
func IsTicket(text string) bool { return strings.HasPrefix(text, ticketPrefix) }

// String returns the text of the ticket, its secret included.
func (t Ticket) String() string {
	pin := t.CAPin
	pin = cmp.Or(pin, noPin)
	return ticketPrefix + t.ClusterID + "." + pin + "." + t.Secret
}

// ParseTicket parses the text of a ticket. Its errors have CodeInvalid and never contain any part of the secret.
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

// ControlPlaneURI returns the URI that identifies a cluster's control plane in its certificate. The URI contains no
// address, so that the control plane can move.
func ControlPlaneURI(clusterID string) string { return "entropy://" + clusterID + "/control-plane" }
