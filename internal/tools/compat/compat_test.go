package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// files are the sources of a fixture module, by path.
type files map[string]string

// declarations is the API of the fixture's first release.
const declarations = `
type Job struct {
	ID    string
	State State
	Spec
}
type Spec struct{ Args []string }
func (Job) Done() bool { return false }
func (*Job) Cancel(why string) error { return nil }

type State int
type Key struct{ N int }
type Service interface{ Job(id string) (Job, error) }

type Fact interface{ fact() }
type Started struct{}
func (Started) fact() {}

type Page[T any] struct{ Items []T }
func (p Page[T]) First() T { return p.Items[0] }

type handle struct{ Name string }

const Running State = 1
var Default Job
func Open() *handle { return nil }
func List(limit int, states ...State) Page[Job] { return Page[Job]{} }
func Max[T ~int | ~string](a, b T) T { return a }
`

// facade re-exports the declarations after their move to the package jobs.
const facade = `package m
import "example.com/m/jobs"
type (
	Job = jobs.Job
	Spec = jobs.Spec
	State = jobs.State
	Key = jobs.Key
	Service = jobs.Service
	Fact = jobs.Fact
	Started = jobs.Started
	Page[T any] = jobs.Page[T]
)
const Running = jobs.Running
var Default = jobs.Default
var Open = jobs.Open
func List(limit int, states ...State) Page[Job] { return Page[Job]{} }
func Max[T ~int | ~string](a, b T) T { return a }
`

const user = `package user
import "example.com/m"
func Run(m.Service, map[m.State]chan<- *m.Job) {}
`

func release() files { return files{"m.go": "package m" + declarations, "user/user.go": user} }

func moved() files {
	return files{"m.go": facade, "jobs/jobs.go": "package jobs" + declarations, "user/user.go": user}
}

// edit replaces text in every file.
func (f files) edit(from, to string) files {
	for name, text := range f {
		f[name] = strings.ReplaceAll(text, from, to)
	}
	return f
}

func (f files) with(name, text string) files {
	f[name] = text
	return f
}

func (f files) write(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range f.with("go.mod", "module example.com/m\ngo 1.26\n") {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func wantBreaks(t *testing.T, before, after files, want string) {
	t.Helper()
	var out strings.Builder
	old := before.write(t)
	if err := run(&out, []string{old}, after.write(t)); err != nil {
		t.Fatal(err)
	}
	if got := strings.TrimSpace(strings.ReplaceAll(out.String(), old+"\t", "")); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

// Each change gets the same verdict whether the declaration stays in its package or moves and leaves an alias behind.
func TestChanges(t *testing.T) {
	for _, c := range []struct{ name, from, to, want string }{
		{"nothing", "", "", ""},
		{"added field", "ID    string", "ID, Queue string", ""},
		{"added method", "type Key struct{ N int }", "type Key struct{ N int }; func (Key) M() {}", ""},
		{"renamed parameter", "why string", "reason string", ""},
		{"renamed unexported type", "handle", "file", ""},
		{"pointer to value receiver", "(*Job) Cancel", "(Job) Cancel", ""},

		{"removed name", "Default", "Other", "m.Default: removed"},
		{"removed field", "ID    string", "", "m.Job.ID: removed"},
		{"removed promoted field", "Args", "args", "m.Job.Args: removed\nm.Spec.Args: removed"},
		{"removed field of an unexported type", "Name string", "", "m.handle.Name: removed"},
		{"removed method", "Cancel", "Stop", "m.Job.Cancel: removed"},
		{"removed interface method", "Job(id string) (Job, error)", "", "m.Service.Job: removed"},
		{"removed generic method", "First", "Head", "m.Page.First: removed"},
		{"field type", "ID    string", "ID []byte", "m.Job.ID: changed from string to []byte"},
		{"field moved down", "Key struct{ N int }", "Key struct{ key }; type key struct{ N int }",
			"m.Key.N: moved to an embedded struct, so a literal cannot set it"},
		{"method signature", "why string", "why error", "m.Job.Cancel: changed from func(why string) error to func(why error) error"},
		{"value to pointer receiver", "(Job) Done", "(*Job) Done", "m.Job.Done: now needs a pointer receiver"},
		{"variadic to slice", "...State", "[]State",
			"m.List: changed from func(limit int, states ...m.State) m.Page[m.Job] to func(limit int, states []m.State) m.Page[m.Job]"},
		{"constraint", "~int | ~string", "~int", "m.Max: changed from func[T ~int | ~string](a T, b T) T to func[T ~int](a T, b T) T"},
		{"type argument", "Page[Job]", "Page[Key]",
			"m.List: changed from func(limit int, states ...m.State) m.Page[m.Job] to func(limit int, states ...m.State) m.Page[m.Key]"},
		{"underlying type", "type State int", "type State int8", "m.State: changed from int to int8"},
		{"constant value", "State = 1", "State = 2", "m.Running: value changed from 1 to 2"},
		{"constant to variable", "const Running", "var Running", "m.Running: changed from const to var"},
		{"comparability", "N int", "N int; tags []string", "m.Key: no longer comparable"},
		{"interface method", "(Job, error) }", "(Job, error); Close() }", "m.Service.Close: added to the interface"},
		{"unexported interface method", "(Job, error) }", "(Job, error); seal() }", "m.Service.seal: added to the interface"},
		{"lost implementation", "func (Started) fact() {}", "", "m.Started: no longer implements m.Fact"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			wantBreaks(t, release(), release().edit(c.from, c.to), c.want)
			wantBreaks(t, release(), moved().edit(c.from, c.to), c.want)
		})
	}
}

// A copy of a type is not an alias: values of the two cannot be mixed.
func TestMoveWithoutAlias(t *testing.T) {
	wantBreaks(t, release(), moved().edit("State = jobs.State", "State jobs.State"),
		"m.Job.State: changed from m.State to jobs.State\nm.Running: changed from m.State to jobs.State")
	wantBreaks(t, moved(), moved().edit("Started = jobs.Started", "Started struct{}"),
		"m.Started: changed from jobs.Started to m.Started")
}

func TestPackages(t *testing.T) {
	const removed = "extra: package removed"
	before := func() files { return release().with("extra/x.go", "package extra") }
	wantBreaks(t, before(), release(), removed)
	wantBreaks(t, before(), release().with("extra/x_test.go", "package extra"), removed)
	wantBreaks(t, before(), release().with("extra/x.go", "package main"), removed)
	wantBreaks(t, before(), release().with("extra/x.go", "package other"), "extra: package renamed to other")

	private := release().with("cmd/x.go", "package main").with("a/internal/b/x.go", "package b").
		with("testdata/x.go", "package x").with("bench/go.mod", "module bench").with("bench/x.go", "package bench")
	wantBreaks(t, private, release(), "")
}

// The old version may import a package that the new one does not.
func TestDependencies(t *testing.T) {
	const source = "package m\nimport \"io\"\nvar W io.Writer"
	wantBreaks(t, files{"m.go": source}, files{"m.go": source}, "")
	wantBreaks(t, files{"m.go": source}, files{"m.go": source}.edit("Writer", "Reader"), "m.W: changed from io.Writer to io.Reader")
	wantBreaks(t, files{"m.go": source}, files{"m.go": "package m\nvar W int"}, "m.W: changed from io.Writer to int")
}

func TestBrokenTree(t *testing.T) {
	for name, dirs := range map[string][2]string{
		"type error": {release().write(t), release().edit("ID    string", "ID missing").write(t)},
		"empty tree": {t.TempDir(), release().write(t)},
	} {
		if err := run(new(strings.Builder), dirs[:1], dirs[1]); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
