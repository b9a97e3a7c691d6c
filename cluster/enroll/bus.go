package enroll

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Whoever has a token of one of the bus's roles may be on the bus. The user's password is
// the token's text.

// text returns what is given out of a token's secret. A user of the bus shows the
// bare secret as its password, and proves the server by the authority's certificate.
func (ts *Tokens) text(t *entropy.Token, secret string) string {
	if t.Role.OnBus() {
		return secret
	}
	return ts.ticket(secret)
}

// enlist takes over what a spec says of a person or a user of the bus; the caller holds the lock.
// CodeConflict when somebody else has the name or the key.
func (ts *Tokens) enlist(t *entropy.Token, spec entropy.TokenSpec, now time.Time) error {
	if spec.Role == entropy.RolePerson {
		return ts.introduce(t, spec, now)
	}
	if !spec.Role.OnBus() {
		return nil
	}
	t.Name, t.Commands, t.PublicKey, t.Limited = spec.Name, spec.Commands, spec.PublicKey, spec.Role == entropy.RoleProducer
	if t.Name == "" {
		t.Name = t.ID
	}
	if slices.Contains(ts.conf.Reserved, t.Name) {
		return entropy.Errorf(entropy.CodeConflict, "the name %s is reserved for the control plane on the bus", t.Name).WithHint("choose another name")
	}
	for _, other := range ts.tokens {
		if other.Role.OnBus() && other.State(now) == entropy.TokenActive && (other.Name == t.Name || t.PublicKey != "" && other.PublicKey == t.PublicKey) {
			return entropy.Errorf(entropy.CodeConflict, "token %s already uses that name or key", other.ID).
				WithHint("give it a new secret with entropy token rotate %[1]s, or revoke it with entropy token revoke %[1]s", other.ID)
		}
	}
	return nil
}

// User returns the active token of a user of the bus, by its name or its nkey.
func (ts *Tokens) User(id string) (t entropy.Token, ok bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	now := ts.conf.Now()
	for _, t := range ts.tokens {
		if t.Role.OnBus() && t.State(now) == entropy.TokenActive && (t.Name == id || t.PublicKey != "" && t.PublicKey == id) {
			return *t, true
		}
	}
	return entropy.Token{}, false
}

// MayExecute reports whether an executor may report on actions of a command. Of those
// who have no token we know nothing: an external server let them in by its own
// settings, or they are in this process.
func (ts *Tokens) MayExecute(executor, command string) bool {
	t, known := ts.User(executor)
	return !known || t.Role != entropy.RoleExecutor || slices.Contains(t.Commands, command)
}

// Claims returns the name of the executor whose token is for a command, of several the
// one that has it the longest; "" when there is none.
func (ts *Tokens) Claims(command string) string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	var first *entropy.Token
	for _, t := range ts.tokens {
		if t.Role == entropy.RoleExecutor && slices.Contains(t.Commands, command) && t.State(ts.conf.Now()) == entropy.TokenActive &&
			(first == nil || t.CreatedAt.Before(first.CreatedAt)) {
			first = t
		}
	}
	if first == nil {
		return ""
	}
	return first.Name
}

// Executors returns those who have a token for it. Connected has the names and the nkeys
// of who is there; nil means that this is not known.
func (ts *Tokens) Executors(connected map[string]bool) (all []entropy.ExecutorInfo) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.tokens {
		if t.Role == entropy.RoleExecutor && t.State(ts.conf.Now()) == entropy.TokenActive {
			x := entropy.ExecutorInfo{Name: t.Name, Commands: t.Commands}
			if connected != nil {
				there := connected[t.Name] || connected[t.PublicKey]
				x.Connected = &there
			}
			all = append(all, x)
		}
	}
	return all
}

// Commands returns those that tokens let somebody execute, sorted.
func (ts *Tokens) Commands() []string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	all := make(map[string]bool)
	for _, t := range ts.tokens {
		if t.Role != entropy.RoleExecutor {
			continue
		}
		for _, c := range t.Commands {
			all[c] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// Producer returns the principal of who asks for actions on the bus by a name: the holder
// of the producer's token of that name, as over HTTP, or the name itself.
func (ts *Tokens) Producer(name string) entropy.Principal {
	p := entropy.Principal{Role: entropy.RoleProducer, Name: name}
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.tokens {
		if t.Role == entropy.RoleProducer && t.Name == name && t.State(ts.conf.Now()) == entropy.TokenActive {
			p.Name = t.ID
		}
	}
	return p
}

// Producers reports whether anybody may ask for actions on the embedded bus.
func (ts *Tokens) Producers() bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.tokens {
		if t.Role == entropy.RoleProducer {
			return true
		}
	}
	return false
}

// ProducerToken returns the token of a producer by its ID, or by the name that it had on
// the bus while it was good. Of somebody unknown it is one that names no command.
func (ts *Tokens) ProducerToken(id string) entropy.Token {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.tokens[id]; t != nil {
		return *t
	}
	newest := &entropy.Token{Name: id, Limited: true}
	for _, t := range ts.tokens {
		if t.Role == entropy.RoleProducer && t.Name == id && t.CreatedAt.After(newest.CreatedAt) {
			newest = t
		}
	}
	return *newest
}

// Token returns the token with an ID.
func (ts *Tokens) Token(id string) (t entropy.Token, ok bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.tokens[id]; t != nil {
		return *t, true
	}
	return entropy.Token{}, false
}

// Named returns how people know a principal: the holder of a token by the name on the
// bus, or by what the token was made for.
func (ts *Tokens) Named(principal string) string {
	_, id, _ := strings.Cut(principal, ":")
	t, ok := ts.Token(id)
	if !ok {
		return principal
	}
	name := t.Name
	if name == t.ID { // it was given none
		name = ""
	}
	if name = cmp.Or(name, t.Note); name == "" {
		return principal
	}
	return name + " (" + principal + ")"
}
