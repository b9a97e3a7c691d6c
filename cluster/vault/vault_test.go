package vault_test

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cluster/vault"
)

// journal is an in-memory journal that holds events and the secret records built from them.
type journal struct {
	docs   map[string]*auth.Secret
	events []entropy.Event
	err    error // if not nil, every append fails with this error
}

func (j *journal) Append(_ context.Context, changes ...core.Change) (entropy.Position, error) {
	if j.err != nil {
		return entropy.Position{}, j.err
	}
	for _, c := range changes {
		s := c.State.(*auth.Secret)
		if old := j.docs[c.Entity]; old != nil && old.Version != c.Expected {
			return entropy.Position{}, entropy.Errorf(entropy.CodeConflict, "version %d is not %d", c.Expected, old.Version)
		}
		j.docs[c.Entity], j.events = s, append(j.events, c.Events...)
	}
	return entropy.Position{}, nil
}

func (j *journal) Documents(_ context.Context, _ string, f func(core.Document) error) error {
	for _, s := range j.docs {
		c := *s
		if err := f(&c); err != nil {
			return err
		}
	}
	return nil
}

// bench holds a vault under test and the jobs that use it.
type bench struct {
	*vault.Vault
	t       *testing.T
	dir     string
	journal *journal
	jobs    map[entropy.JobID]*entropy.Job
}

func newBench(t *testing.T) *bench {
	t.Helper()
	b := &bench{t: t, dir: t.TempDir(), journal: &journal{docs: map[string]*auth.Secret{}}, jobs: map[entropy.JobID]*entropy.Job{}}
	b.open()
	return b
}

// open opens the vault, as a start of the control plane does.
func (b *bench) open() {
	b.t.Helper()
	sealer, err := identity.OpenSealer(filepath.Join(b.dir, identity.SealKeyFile))
	if err != nil {
		b.t.Fatal(err)
	}
	b.Vault, err = vault.Open(b.t.Context(), vault.Config{Dir: b.path(), Journal: b.journal, Sealer: sealer, Logger: slog.New(slog.DiscardHandler),
		Job: func(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
			if b.jobs[id] == nil {
				return nil, entropy.Errorf(entropy.CodeNotFound, "no job %s", id)
			}
			return b.jobs[id], nil
		}})
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) path(elem ...string) string {
	return filepath.Join(append([]string{b.dir, "secrets"}, elem...)...)
}

// files returns the names and the concatenated contents of the files in the vault's directory.
func (b *bench) files() (names []string, content []byte) {
	b.t.Helper()
	entries, err := os.ReadDir(b.path())
	if err != nil {
		b.t.Fatal(err)
	}
	for _, e := range entries {
		text, err := os.ReadFile(b.path(e.Name()))
		if fi, ferr := e.Info(); err != nil || ferr != nil || fi.Mode().Perm() != 0o600 {
			b.t.Errorf("%s: %v %v %v", e.Name(), fi, err, ferr)
		}
		names, content = append(names, e.Name()), append(content, text...)
	}
	return names, content
}

func (b *bench) set(ctx context.Context, name, value string) {
	b.t.Helper()
	if _, err := b.Set(ctx, name, auth.SecretValue{Value: []byte(value)}); err != nil {
		b.t.Fatal(err)
	}
}

func as(t *testing.T, level core.Role, name, tenant string) context.Context {
	return core.WithPrincipal(t.Context(), core.Principal{Role: core.RolePerson, Level: level, Name: name, Tenant: tenant})
}

func worker(t *testing.T, name string) context.Context {
	return core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleWorker, Name: name})
}

// run creates a job of the given tenant that uses the given secrets, and assigns it to the worker.
func (b *bench) run(id entropy.JobID, tenant, worker string, secrets map[string]string) entropy.Held {
	b.jobs[id] = &entropy.Job{ID: id, State: entropy.Assigned, Spec: entropy.JobSpec{Tenant: tenant, Secrets: secrets}, Lease: &jobs.Lease{AssignmentID: "a-" + entropy.AssignmentID(id), WorkerID: entropy.WorkerID(worker)}}
	return entropy.Held{JobID: id, AssignmentID: "a-" + entropy.AssignmentID(id)}
}

func code(t *testing.T, what string, err error, want entropy.Code) {
	t.Helper()
	if entropy.ErrorCode(err) != want {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}

// proves S-5: a value is stored only in encrypted form, survives a restart, and is deleted from disk when it is
// replaced or removed.
func TestSealed(t *testing.T) {
	b := newBench(t)
	ann := as(t, core.RoleUser, "ann", "blue")
	value := "line one\nline \xff\xfe two"
	b.set(ann, "hf", "the first")
	first, _ := b.files()
	b.set(ann, "hf", value+"\n")
	names, content := b.files()
	if len(names) != 1 || names[0] == first[0] || bytes.Contains(content, []byte("line")) {
		t.Errorf("after a change the files are %q, with %q", names, content)
	}
	if err := os.WriteFile(b.path("left-by-a-crash"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	b.open()
	if names, _ := b.files(); len(names) != 1 {
		t.Errorf("after a restart the files are %q", names)
	}
	held := b.run("j", "blue", "w", map[string]string{"TOKEN": "hf", "OTHER": "file:/x"})
	got, err := b.JobSecrets(worker(t, "w"), held)
	if err != nil || len(got.Values) != 1 || string(got.Values["TOKEN"]) != value {
		t.Errorf("the worker gets %q %v", got.Values, err)
	}
	if _, err := b.Remove(ann, "hf", ""); err != nil {
		t.Fatal(err)
	}
	if names, _ := b.files(); len(names) != 0 {
		t.Errorf("after the removal the files are %q", names)
	}
	_, err = b.JobSecrets(worker(t, "w"), held)
	code(t, "a removed secret", err, entropy.CodeNotFound)
	for _, e := range b.journal.events {
		if !strings.Contains(string(e.Attrs), "person:ann") || strings.Contains(string(e.Attrs), "line") {
			t.Errorf("%s says %s", e.Type, e.Attrs)
		}
	}
	if len(b.journal.events) != 3 {
		t.Errorf("%d events", len(b.journal.events))
	}
}

// proves S-1, S-5: callers can access only the secrets of tenants for which they are authorized.
func TestTenantsOfSecrets(t *testing.T) {
	b := newBench(t)
	ann, bob, oda, root := as(t, core.RoleUser, "ann", "blue"), as(t, core.RoleUser, "bob", "red"), as(t, core.RoleOperator, "oda", "oda"), as(t, core.RoleAdmin, "root", "root")
	b.set(ann, "hf", "of blue")
	b.set(oda, "hf", "of all")
	for what, c := range map[string]struct {
		who    context.Context
		tenant string // the job's tenant
		want   entropy.Code
	}{
		"her own": {ann, "blue", ""}, "of another tenant": {bob, "red", entropy.CodeNotFound}, "an operator's, of all": {oda, "", ""},
		"an operator's, of somebody": {oda, "blue", entropy.CodeForbidden}, "an admin's": {root, "blue", ""}, "a program's": {t.Context(), "blue", ""},
		"none there": {root, "red", entropy.CodeNotFound},
	} {
		spec := entropy.JobSpec{Tenant: c.tenant, Secrets: map[string]string{"T": "hf"}}
		code(t, what, b.Check(c.who, &spec), c.want)
		spec.Secrets = map[string]string{"T": "file:/x"}
		code(t, what+", a file", b.Check(c.who, &spec), "")
	}
	for name, n := range map[string]int{"ann": 1, "bob": 0, "oda": 1, "root": 2} {
		if list := b.List(map[string]context.Context{"ann": ann, "bob": bob, "oda": oda, "root": root}[name]); len(list) != n {
			t.Errorf("%s sees %+v", name, list)
		}
	}
	_, err := b.Remove(bob, "hf", "")
	code(t, "bob removes what he does not have", err, entropy.CodeNotFound)
	_, err = b.Remove(bob, "hf", "blue")
	code(t, "bob removes ann's", err, entropy.CodeForbidden)
	_, err = b.Set(oda, "hf", auth.SecretValue{Tenant: "blue", Value: []byte("x")})
	code(t, "oda changes ann's", err, entropy.CodeForbidden)
}

// proves S-5: secret values are sent only to the worker that holds the job's assignment, and only while it holds it.
func TestOnlyForTheAssignment(t *testing.T) {
	b := newBench(t)
	b.set(as(t, core.RoleUser, "ann", "blue"), "hf", "v")
	held := b.run("j", "blue", "w", map[string]string{"T": "hf"})
	other := held
	other.AssignmentID = "another"
	for what, ask := range map[string]func() error{
		"another worker":     func() error { _, err := b.JobSecrets(worker(t, "x"), held); return err },
		"a person":           func() error { _, err := b.JobSecrets(as(t, core.RoleAdmin, "w", "w"), held); return err },
		"another assignment": func() error { _, err := b.JobSecrets(worker(t, "w"), other); return err },
		"an unknown job":     func() error { _, err := b.JobSecrets(worker(t, "w"), entropy.Held{JobID: "k"}); return err },
	} {
		code(t, what, ask(), entropy.CodeSuperseded)
	}
	b.jobs["j"].Lease = nil
	_, err := b.JobSecrets(worker(t, "w"), held)
	code(t, "one that has ended", err, entropy.CodeSuperseded)
}

// proves S-5, J-16: each member of a multi-node job can read the values with its own assignment, until that assignment ends.
func TestForEveryMember(t *testing.T) {
	b := newBench(t)
	b.set(as(t, core.RoleUser, "ann", "blue"), "hf", "v")
	first := b.run("j", "blue", "w", map[string]string{"T": "hf"})
	second := entropy.Held{JobID: "j", AssignmentID: jobs.MemberAssignment(first.AssignmentID, 1)}
	members := []jobs.JobMember{{AssignmentID: first.AssignmentID, WorkerID: "w"}, {AssignmentID: second.AssignmentID, WorkerID: "x"}}
	j := b.jobs["j"]
	j.Spec.Nodes, j.Attempts = &entropy.Nodes{Most: 2}, []entropy.Attempt{{AssignmentID: first.AssignmentID, Members: members}}
	if _, err := b.JobSecrets(worker(t, "x"), second); err != nil {
		t.Error(err)
	}
	_, err := b.JobSecrets(worker(t, "w"), second)
	code(t, "the worker of another member", err, entropy.CodeSuperseded)
	members[0].End = entropy.EndLost
	_, err = b.JobSecrets(worker(t, "w"), first)
	code(t, "a member that has ended", err, entropy.CodeSuperseded)
}

// proves H-3, S-5: a change that cannot be journaled leaves no file behind. A job never gets a value whose file was
// swapped or deleted.
func TestTroubleWithTheDisk(t *testing.T) {
	b := newBench(t)
	ann := as(t, core.RoleUser, "ann", "blue")
	b.journal.err = entropy.Errorf(entropy.CodeDiskFull, "full")
	_, err := b.Set(ann, "one", auth.SecretValue{Value: []byte("x")})
	code(t, "a full disk", err, entropy.CodeDiskFull)
	if names, _ := b.files(); len(names) != 0 || len(b.List(ann)) != 0 {
		t.Errorf("what was not recorded left %q", names)
	}
	b.journal.err = nil
	b.set(ann, "one", "1")
	one, _ := b.files()
	b.set(ann, "two", "2")
	both, _ := b.files()
	two := both[0]
	if two == one[0] {
		two = both[1]
	}
	held := b.run("j", "blue", "w", map[string]string{"T": "two"})
	if err := os.Rename(b.path(one[0]), b.path(two)); err != nil {
		t.Fatal(err)
	}
	_, err = b.JobSecrets(worker(t, "w"), held)
	code(t, "a swapped value", err, entropy.CodeInvalid)
	if err := os.Remove(b.path(two)); err != nil {
		t.Fatal(err)
	}
	_, err = b.JobSecrets(worker(t, "w"), held)
	code(t, "a value that is gone", err, entropy.CodeNotFound)
	for _, bad := range []auth.SecretValue{{}, {Value: []byte("\n")}, {Value: []byte("a\x00")}, {Value: []byte("x"), Tenant: "no spaces"}} {
		if _, err := b.Set(t.Context(), "n", bad); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	for _, name := range []string{"", "a/b", "..", "a b", "\x00", strings.Repeat("n", 65)} {
		if _, err := b.Set(ann, name, auth.SecretValue{Value: []byte("x")}); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// A worker fetches a pool's secrets with any of its calls, which may be a grant that has not started.
func TestForAWaitingGrant(t *testing.T) {
	b := newBench(t)
	b.set(as(t, core.RoleUser, "ann", "blue"), "hf", "v")
	held := b.run("j", "blue", "w", map[string]string{"T": "hf"})
	b.jobs["j"].Lease.Grant.Slots = 1
	if got, err := b.JobSecrets(worker(t, "w"), held); err != nil || string(got.Values["T"]) != "v" {
		t.Errorf("got %v, %v", got, err)
	}
}
