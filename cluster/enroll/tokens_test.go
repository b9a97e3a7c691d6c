package enroll

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// memory is an in-memory journal. It stores only events, so a restart must rebuild all state from them.
type memory struct {
	events map[string][]entropy.Event // by entity
	order  []string                   // the order of the entities
	full   bool                       // makes appends fail
}

var errFull = errors.New("the disk is full")

func (m *memory) Append(_ context.Context, changes ...core.Change) (entropy.Position, error) {
	if m.full {
		return entropy.Position{}, errFull
	}
	if m.events == nil {
		m.events = map[string][]entropy.Event{}
	}
	for _, c := range changes {
		if n := uint64(len(m.events[c.Entity])); n != c.Expected {
			return entropy.Position{}, entropy.Errorf(entropy.CodeConflict, "%s has version %d, not %d", c.Entity, n, c.Expected)
		}
	}
	for _, c := range changes {
		if m.events[c.Entity] == nil {
			m.order = append(m.order, c.Entity)
		}
		m.events[c.Entity] = append(m.events[c.Entity], c.Events...)
	}
	return entropy.Position{}, nil
}

func (m *memory) Documents(_ context.Context, kind string, f func(core.Document) error) error {
	for _, entity := range m.order {
		if k, _ := entropy.SplitEntity(entity); k != kind {
			continue
		}
		d := service.NewDocument(entity)
		for _, e := range m.events[entity] {
			if err := d.Apply(e); err != nil {
				return err
			}
		}
		if err := f(d); err != nil {
			return err
		}
	}
	return nil
}

func (m *memory) Tokens(ctx context.Context) (all []*auth.Token, err error) {
	err = m.Documents(ctx, core.KindToken, func(d core.Document) error {
		all = append(all, d.(*auth.Token))
		return nil
	})
	return all, err
}

func (m *memory) Workers(context.Context) ([]*jobs.Worker, error) { return nil, nil }

func (m *memory) Worker(_ context.Context, id entropy.WorkerID) (*jobs.Worker, error) {
	return nil, entropy.Errorf(entropy.CodeNotFound, "there is no worker %s", id)
}

// newTokens returns Tokens loaded from j, as at startup.
func newTokens(t *testing.T, j *memory, now func() time.Time) *Tokens {
	t.Helper()
	dir := t.TempDir()
	sealer, err := identity.OpenSealer(filepath.Join(dir, identity.SealKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	ring, err := OpenKeyring(t.Context(), KeyringConfig{Path: filepath.Join(dir, identity.ClusterKeyFile), Journal: j, Now: now,
		Alive: func(context.Context) ([]entropy.WorkerInfo, error) { return nil, nil }, Use: func(identity.Keyring) {}})
	if err != nil {
		t.Fatal(err)
	}
	authority, err := OpenAuthority(t.Context(), AuthorityConfig{Dir: dir, ClusterID: "c1", Journal: j, Now: now,
		Alive: func(context.Context) ([]entropy.WorkerInfo, error) { return nil, nil }})
	if err != nil {
		t.Fatal(err)
	}
	ts := NewTokens(Config{Journal: j, Auth: identity.NewAuthenticator(identity.Config{Now: now}), Keyring: ring, Sealer: sealer, ClusterID: "c1", Now: now,
		Authority: authority, Reserved: []string{"fabric"}})
	if err := ts.Load(t.Context()); err != nil {
		t.Fatal(err)
	}
	return ts
}

// proves S-2: a change to a token has no effect unless it is journaled, and journaled changes still apply after a restart.
func TestTokensFollowTheJournal(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 11, 20, 12, 0, 0, 0, time.UTC)
	clock := func() time.Time { return now }
	j := new(memory)
	ts := newTokens(t, j, clock)
	made, err := ts.Create(t.Context(), auth.TokenSpec{Role: core.RoleJoin, Uses: 1})
	if err != nil {
		t.Fatal(err)
	}
	w1 := api.Joining{Token: made.ID, Worker: "w1", KeyHash: identity.Hash("w1's"), Hostname: "h"}
	j.full = true
	if _, err := ts.Create(t.Context(), auth.TokenSpec{Role: core.RoleAdmin}); !errors.Is(err, errFull) {
		t.Errorf("a token that is not journaled: %v", err)
	}
	if _, err := ts.Join(t.Context(), w1); !errors.Is(err, errFull) {
		t.Errorf("a join that is not journaled: %v", err)
	}
	j.full = false
	if all, err := ts.List(t.Context()); err != nil || len(all) != 1 || all[0].Uses != 0 {
		t.Errorf("%+v %v, want the one token, unused", all, err)
	}
	for _, start := range []string{"first", "second"} {
		if _, err := ts.Join(t.Context(), w1); err != nil {
			t.Errorf("%s start: %v", start, err)
		}
		for name, who := range map[string]api.Joining{
			"another key": {Token: made.ID, Worker: "w1", KeyHash: identity.Hash("a thief's")},
			"too many":    {Token: made.ID, Worker: "w2", KeyHash: identity.Hash("w2's")},
			"no token":    {Worker: "w2", KeyHash: identity.Hash("w2's")},
		} {
			if _, err := ts.Join(t.Context(), who); err == nil || entropy.AsError(err).Hint == "" {
				t.Errorf("%s start, %s: %v", start, name, err)
			}
		}
		ts = newTokens(t, j, clock)
	}
	if n := len(slices.DeleteFunc(slices.Clone(j.events[core.Entity(core.KindToken, made.ID)]), func(e entropy.Event) bool { return e.Type != auth.TokenRefused })); n != 2 {
		t.Errorf("%d refusals are journaled, want one a minute of each process", n)
	}
	if _, err := ts.Create(t.Context(), auth.TokenSpec{Role: core.RoleExecutor, Name: "fabric", Commands: []string{"x"}}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("a reserved name: %v", err)
	}
}

// proves S-2: an executor token creates a bus user who may execute only the token's commands, until the token is revoked.
func TestUsersOfTheBus(t *testing.T) {
	t.Parallel()
	ts := newTokens(t, new(memory), time.Now)
	made, err := ts.Create(t.Context(), auth.TokenSpec{Role: core.RoleExecutor, Name: "robot", Commands: []string{"move"}})
	if err != nil {
		t.Fatal(err)
	}
	if u, ok := ts.User("robot"); !ok || u.Hash != identity.Hash(made.Token) || ts.Claims("move") != "robot" || ts.Claims("sing") != "" {
		t.Errorf("%+v %v", u, ok)
	}
	for who, may := range map[string]map[string]bool{"robot": {"move": true, "sing": false}, "unknown": {"move": true}} {
		for command, want := range may {
			if ts.MayExecute(who, command) != want {
				t.Errorf("%s may execute %s: want %v", who, command, want)
			}
		}
	}
	if _, err := ts.Revoke(t.Context(), made.ID); err != nil {
		t.Fatal(err)
	}
	if _, ok := ts.User("robot"); ok || ts.Claims("move") != "" {
		t.Error("revoked, it is still a user")
	}
}
