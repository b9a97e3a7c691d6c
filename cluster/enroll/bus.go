package enroll

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

// A token with a bus role grants access to the bus. The token's text is the user's password.

// text returns the token text to give to the user. It normally includes the cluster ID and CA pin. A bus user gets only
// the secret, which serves as the NATS password; that client verifies the server with the CA certificate instead.
func (ts *Tokens) text(t *auth.Token, secret string) string {
	if t.Role.OnBus() {
		return secret
	}
	return ts.ticket(secret)
}

// applySpec copies the settings of a person or bus user from spec to t. It fails with CodeConflict if the name or key is
// taken. The caller holds the lock.
func (ts *Tokens) applySpec(t *auth.Token, spec auth.TokenSpec, now time.Time) error {
	if spec.Role == core.RolePerson {
		return ts.applyUserSpec(t, spec, now)
	}
	if !spec.Role.OnBus() {
		return nil
	}
	t.Name, t.Commands, t.PublicKey, t.Limited = spec.Name, spec.Commands, spec.PublicKey, spec.Role == core.RoleProducer
	if t.Name == "" {
		t.Name = t.ID
	}
	if slices.Contains(ts.conf.Reserved, t.Name) {
		return entropy.Errorf(entropy.CodeConflict, "the name %s is reserved for the control plane on the bus", t.Name).WithHint("choose another name")
	}
	for _, other := range ts.tokens {
		if other.Role.OnBus() && other.State(now) == auth.TokenActive && (other.Name == t.Name || t.PublicKey != "" && other.PublicKey == t.PublicKey) {
			return entropy.Errorf(entropy.CodeConflict, "token %s already uses that name or key", other.ID).
				WithHint("give it a new secret with entropy token rotate %[1]s, or revoke it with entropy token revoke %[1]s", other.ID)
		}
	}
	return nil
}

// User looks up the active token of a bus user by user name or public nkey.
func (ts *Tokens) User(id string) (t auth.Token, ok bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	now := ts.conf.Now()
	for _, t := range ts.tokens {
		if t.Role.OnBus() && t.State(now) == auth.TokenActive && (t.Name == id || t.PublicKey != "" && t.PublicKey == id) {
			return *t, true
		}
	}
	return auth.Token{}, false
}

// MayExecute reports whether an executor may report on actions of a command. Executors without a token are allowed,
// because they either run in this process or were authorized by an external server.
func (ts *Tokens) MayExecute(executor, command string) bool {
	t, known := ts.User(executor)
	return !known || t.Role != core.RoleExecutor || slices.Contains(t.Commands, command)
}

// Claims returns the name of an executor whose active token lists command, or "" if there is none. If several do, the
// oldest token wins.
func (ts *Tokens) Claims(command string) string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	var first *auth.Token
	for _, t := range ts.tokens {
		if t.Role == core.RoleExecutor && slices.Contains(t.Commands, command) && t.State(ts.conf.Now()) == auth.TokenActive &&
			(first == nil || t.CreatedAt.Before(first.CreatedAt)) {
			first = t
		}
	}
	if first == nil {
		return ""
	}
	return first.Name
}

// Executors returns the executors that have an active token. connected holds the names and nkeys of the connected
// clients, or is nil if they are unknown.
func (ts *Tokens) Executors(connected map[string]bool) (all []actions.ExecutorInfo) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.tokens {
		if t.Role == core.RoleExecutor && t.State(ts.conf.Now()) == auth.TokenActive {
			x := actions.ExecutorInfo{Name: t.Name, Commands: t.Commands}
			if connected != nil {
				there := connected[t.Name] || connected[t.PublicKey]
				x.Connected = &there
			}
			all = append(all, x)
		}
	}
	return all
}

// Commands returns the commands listed in executor tokens, sorted.
func (ts *Tokens) Commands() []string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	all := make(map[string]bool)
	for _, t := range ts.tokens {
		if t.Role != core.RoleExecutor {
			continue
		}
		for _, c := range t.Commands {
			all[c] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// Producer returns the principal for a producer's name on the bus. If an active producer token has that name, the
// principal is named by the token's ID, as it is over HTTP. Otherwise it keeps the given name.
func (ts *Tokens) Producer(name string) core.Principal {
	p := core.Principal{Role: core.RoleProducer, Name: name}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.tokens {
		if t.Role == core.RoleProducer && t.Name == name && t.State(ts.conf.Now()) == auth.TokenActive {
			p.Name = t.ID
		}
	}
	return p
}

// Producers reports whether any producer token exists.
func (ts *Tokens) Producers() bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.tokens {
		if t.Role == core.RoleProducer {
			return true
		}
	}
	return false
}

// ProducerToken returns a producer's token by ID or bus name, even if it is no longer active. For an unknown
// producer, it returns a token that allows no commands.
func (ts *Tokens) ProducerToken(id string) auth.Token {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.tokens[id]; t != nil {
		return *t
	}
	newest := &auth.Token{Name: id, Limited: true}
	for _, t := range ts.tokens {
		if t.Role == core.RoleProducer && t.Name == id && t.CreatedAt.After(newest.CreatedAt) {
			newest = t
		}
	}
	return *newest
}

// Token returns the token with the given ID.
func (ts *Tokens) Token(id string) (t auth.Token, ok bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.tokens[id]; t != nil {
		return *t, true
	}
	return auth.Token{}, false
}

// Named returns a display name for a principal, which includes its token's name or note if there is one.
func (ts *Tokens) Named(principal string) string {
	_, id, _ := strings.Cut(principal, ":")
	t, ok := ts.Token(id)
	if !ok {
		return principal
	}
	name := t.Name
	if name == t.ID { // the name defaulted to the ID
		name = ""
	}
	if name = cmp.Or(name, t.Note); name == "" {
		return principal
	}
	return name + " (" + principal + ")"
}
