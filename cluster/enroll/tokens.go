package enroll

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

const (
	// maxTokens limits the number of active tokens.
	maxTokens = 10_000
	// maxEnrolled limits the number of workers ever enrolled. Reaching it suggests abuse of a join token.
	maxEnrolled = 100_000
	// refusalEvery is the minimum interval between journaled rejections of one token, so that its holder cannot fill
	// the disk.
	refusalEvery = time.Minute
)

// Config configures [Tokens]. All fields except Reserved, Now and Logger are required.
type Config struct {
	Journal Journal
	// Auth is updated after every change.
	Auth *identity.Authenticator
	// Keyring is handed to workers that join.
	Keyring *Keyring
	// Sealer encrypts secrets before they are journaled.
	Sealer    *identity.Sealer
	ClusterID string
	// Authority is the CA that tokens pin and that joining workers receive.
	Authority *Authority
	// Reserved lists the bus user names that no token may use.
	Reserved []string
	Now      func() time.Time // nil means time.Now
	Logger   *slog.Logger     // nil discards
}

// Tokens manages the control plane's tokens and the keys of enrolled workers. It stores them in the journal and keeps
// the authenticator in sync. It implements [api.Tokens], and is safe for concurrent use after [Tokens.Load].
type Tokens struct {
	conf Config
	// ShutOut, if set, closes a bus user's connections. Executes, if set, is called with the commands of each new
	// executor token. Set both before serving the API.
	ShutOut  func(t auth.TokenInfo)
	Executes func(ctx context.Context, commands []string)

	files []string // paths of the initial token files

	mu       sync.Mutex // held while a change is journaled, which is acceptable because changes are rare
	tokens   map[string]*auth.Token
	enrolled map[entropy.WorkerID]*auth.Enrollment
	refused  map[string]time.Time // time of the last journaled rejection, by token ID
	beacons  map[discovery.KeyID]beacon
}

var _ api.Tokens = (*Tokens)(nil)

// NewTokens returns an empty Tokens. Call [Tokens.Load] before using it.
func NewTokens(conf Config) *Tokens {
	if conf.Now == nil {
		conf.Now = time.Now
	}
	conf.Logger = cmp.Or(conf.Logger, slog.New(slog.DiscardHandler))
	return &Tokens{conf: conf, tokens: map[string]*auth.Token{}, enrolled: map[entropy.WorkerID]*auth.Enrollment{},
		refused: map[string]time.Time{}, beacons: map[discovery.KeyID]beacon{}}
}

// Load reads the tokens and worker keys from the journal into the authenticator. Call it once.
func (ts *Tokens) Load(ctx context.Context) error {
	tokens, err := ts.conf.Journal.Tokens(ctx)
	if err != nil {
		return err
	}
	for _, t := range tokens {
		ts.applyToken(t)
	}
	err = ts.conf.Journal.Documents(ctx, auth.KindEnrollment, func(d core.Document) error {
		e := d.(*auth.Enrollment)
		if former := strings.Fields(e.FormerKeys); len(former) > 0 { // revoke the previous key, so that its machine is told why it is refused
			ts.conf.Auth.RevokeWorkerKey(e.ID, former[len(former)-1])
		}
		ts.applyEnrollment(e)
		return nil
	})
	if err != nil {
		return err
	}
	workers, err := ts.conf.Journal.Workers(ctx)
	for _, w := range workers {
		if !ts.revoked(w.ID, w.KeyHash) {
			ts.conf.Auth.SetWorkerKey(w.ID, w.KeyHash)
		}
	}
	return err
}

// applyEnrollment stores an enrollment in memory, and adds or revokes the worker's key in the authenticator.
func (ts *Tokens) applyEnrollment(e *auth.Enrollment) {
	ts.enrolled[e.ID] = e
	if e.Revoked {
		ts.conf.Auth.RevokeWorkerKey(e.ID, e.KeyHash)
		return
	}
	ts.conf.Auth.SetWorkerKey(e.ID, e.KeyHash)
	if public, err := base64.RawURLEncoding.DecodeString(e.Signer); err == nil && len(public) == ed25519.PublicKeySize {
		ts.conf.Auth.BindWorkerKey(e.ID, e.KeyHash, [ed25519.PublicKeySize]byte(public))
	}
}

// applyToken stores a token in memory, and updates the authenticator and the discovery keys.
func (ts *Tokens) applyToken(t *auth.Token) {
	old := ts.tokens[t.ID]
	ts.tokens[t.ID] = t
	ts.conf.Auth.Add(*t)
	if t.Beacon == "" || old != nil && old.Beacon == t.Beacon {
		return
	}
	ts.unseal(t.ID, t.Hash, t.Beacon)
	if t.Former != nil {
		ts.unseal(t.ID, t.Former.Hash, t.Former.Beacon)
	}
}

// make generates a token for a role. Its discovery key is encrypted, because the token is stored in an event and
// events may be published.
func (ts *Tokens) make(role core.Role) (secret string, t auth.Token, err error) {
	if secret, t, err = identity.New(role); err != nil {
		return "", t, err
	}
	t.Beacon, err = ts.seal(t.ID, role, secret)
	return secret, t, err
}

// ticket returns the token text given to users: the secret together with the cluster ID and CA pin.
func (ts *Tokens) ticket(secret string) string {
	pin, _ := ts.conf.Authority.Proof()
	return auth.Ticket{ClusterID: ts.conf.ClusterID, CAPin: pin, Secret: secret}.String()
}

// add journals a token and activates it.
func (ts *Tokens) add(ctx context.Context, t auth.Token) error {
	change, err := auth.NewToken(t)
	if err != nil {
		return err
	}
	return ts.record(ctx, change)
}

// record journals changes to tokens and enrollments, and then applies them in memory. It ignores cancellation of ctx,
// so that the journal and memory cannot diverge.
func (ts *Tokens) record(ctx context.Context, changes ...core.Change) error {
	if _, err := ts.conf.Journal.Append(context.WithoutCancel(ctx), changes...); err != nil {
		return err
	}
	for _, c := range changes {
		switch s := c.State.(type) {
		case *auth.Token:
			ts.applyToken(s)
		case *auth.Enrollment:
			ts.applyEnrollment(s)
		}
	}
	return nil
}

// Create implements [api.Tokens].
func (ts *Tokens) Create(ctx context.Context, spec auth.TokenSpec) (auth.CreatedToken, error) {
	t, err := ts.create(ctx, spec)
	if err == nil && spec.Role == core.RoleExecutor && ts.Executes != nil {
		ts.Executes(ctx, t.Commands)
	}
	return t, err
}

func (ts *Tokens) create(ctx context.Context, spec auth.TokenSpec) (auth.CreatedToken, error) {
	if err := spec.Validate(); err != nil {
		return auth.CreatedToken{}, err
	}
	if spec.Role == core.RoleStandby {
		spec.Uses, spec.TTL = 1, cmp.Or(spec.TTL, entropy.Duration(standbyTTL))
	}
	secret, t, err := ts.make(spec.Role)
	if err != nil {
		return auth.CreatedToken{}, err
	}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	now := ts.conf.Now().UTC().Truncate(time.Millisecond)
	if ts.active("", now) >= maxTokens {
		return auth.CreatedToken{}, entropy.Errorf(entropy.CodeOverloaded, "the limit of %d tokens is reached", maxTokens).
			WithHint("list them with entropy token ls, and revoke those that are not needed")
	}
	t.CreatedAt, t.CreatedBy, t.Note, t.MaxUses = now, core.PrincipalFrom(ctx).String(), spec.Note, spec.Uses
	if err := ts.applySpec(&t, spec, now); err != nil {
		return auth.CreatedToken{}, err
	}
	if spec.TTL > 0 {
		expires := now.Add(spec.TTL.D())
		t.ExpiresAt = &expires
	}
	if err := ts.add(ctx, t); err != nil {
		return auth.CreatedToken{}, err
	}
	return auth.CreatedToken{TokenInfo: t.Info(now), Token: ts.text(&t, secret)}, nil
}

// active counts the active tokens of a role, or of all roles if role is "".
func (ts *Tokens) active(role core.Role, now time.Time) (n int) {
	for _, t := range ts.tokens {
		if (role == "" || t.Role == role) && t.State(now) == auth.TokenActive {
			n++
		}
	}
	return n
}

// List implements [api.Tokens].
func (ts *Tokens) List(context.Context) ([]auth.TokenInfo, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	list := make([]auth.TokenInfo, 0, len(ts.tokens))
	for _, t := range ts.tokens {
		list = append(list, t.Info(ts.conf.Now()))
	}
	slices.SortFunc(list, func(a, b auth.TokenInfo) int {
		if c := a.CreatedAt.Compare(b.CreatedAt); c != 0 {
			return c
		}
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return list, nil
}

// SignOut implements [api.Tokens].
func (ts *Tokens) SignOut(ctx context.Context, id string, session time.Time) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := ts.tokens[id]
	if t == nil || t.SessionEnded(session) {
		return nil
	}
	change, err := t.Change(auth.TokenSignedOut, auth.TokenUse{Session: session}, ts.conf.Now())
	if err != nil {
		return err
	}
	return ts.record(ctx, change)
}

// Revoke implements [api.Tokens]. It refuses to revoke the last admin token, because only a restart could then create
// another.
func (ts *Tokens) Revoke(ctx context.Context, id string) (auth.TokenInfo, error) {
	info, err := ts.revoke(ctx, id)
	if err == nil && info.Role.OnBus() && ts.ShutOut != nil {
		ts.ShutOut(info) // without the lock, because the bus calls back into User
	}
	return info, err
}

func (ts *Tokens) revoke(ctx context.Context, id string) (auth.TokenInfo, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t, now := ts.tokens[id], ts.conf.Now()
	switch {
	case t == nil:
		return auth.TokenInfo{}, entropy.Errorf(entropy.CodeNotFound, "token %s not found", id).WithHint("list tokens with: entropy token ls")
	case t.Revoked:
		return t.Info(now), nil
	case t.Role == core.RoleAdmin && t.State(now) == auth.TokenActive && ts.active(core.RoleAdmin, now) == 1:
		return auth.TokenInfo{}, entropy.Errorf(entropy.CodeConflict, "%s is the only valid admin token", id).
			WithHint("create another first: entropy token create --role admin")
	}
	change, err := t.Change(auth.TokenRevoked, auth.TokenUse{Principal: core.PrincipalFrom(ctx).String()}, now)
	if err != nil {
		return auth.TokenInfo{}, err
	}
	if err := ts.record(ctx, change); err != nil {
		return auth.TokenInfo{}, err
	}
	return ts.tokens[id].Info(now), nil
}
