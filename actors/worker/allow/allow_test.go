package allow

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// bench is a test fixture: a directory of programs, and an allowlist for them.
type bench struct {
	dir  string
	file *File
}

func (b *bench) path(name string) string { return filepath.Join(b.dir, name) }

func (b *bench) write(t *testing.T, name, text string, mode os.FileMode) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(b.path(name)), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(b.path(name), []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(b.path(name), mode); err != nil {
		t.Fatal(err)
	}
}

func newBench(t *testing.T) *bench {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{dir: dir}
	for _, program := range []string{"tools/solve", "tools/deep/er", "bin/python3.11", "bin/other", "bin/pack", "data/job/file", "away/file"} {
		b.write(t, program, program, 0o755)
	}
	sum := sha256.Sum256([]byte("bin/other"))
	b.write(t, "allow.yaml", strings.ReplaceAll(`
commands:
  - path: DIR/tools/*
  - path: DIR/bin/python3
    interpreter: true
    args: [DIR/data/*.py, "**"]
  - path: DIR/bin/other
    sha256: `+hex.EncodeToString(sum[:])+`
    args: [--in, DIR/data/**]
  - path: DIR/bin/pack
    args: ["*"]
directories: [DIR/data]
env: [OMP_NUM_THREADS, "LAB_*"]
images: ["registry.lab/*:1"]
users: [tenant:vision]
max_time: 2h
max_mem: 16G
`, "DIR", dir), 0o644)
	if err := os.Symlink(b.path("bin/python3.11"), b.path("bin/python3")); err != nil {
		t.Fatal(err)
	}
	if b.file, err = Open(b.path("allow.yaml")); err != nil {
		t.Fatal(err)
	}
	return b
}

// job returns an assignment that runs a program. In args, DIR is replaced with the fixture's directory.
func (b *bench) job(program string, args ...string) *jobs.Assignment {
	a := &jobs.Assignment{Resources: entropy.Resources{"mem": 1 << 30 * entropy.Unit}}
	a.Spec = entropy.JobSpec{Command: []string{program}, RunTimeout: entropy.Duration(time.Hour), Tenant: "vision"}
	for _, arg := range args {
		a.Spec.Command = append(a.Spec.Command, strings.ReplaceAll(arg, "DIR", b.dir))
	}
	return a
}

// wants checks that the allowlist refuses an assignment with an error that contains the given text. If the text is
// empty, the assignment must be allowed.
func (b *bench) wants(t *testing.T, name string, a *jobs.Assignment, says string) exact.Run {
	t.Helper()
	program := a.Spec.Command[0]
	if !strings.HasPrefix(program, ".") && !filepath.IsAbs(program) {
		program = b.path(program)
	}
	run, err := b.file.Check(a, program)
	if (err == nil) != (says == "") || err != nil && (!strings.Contains(err.Error(), says) || entropy.ErrorCode(err) != entropy.CodeInvalid) {
		t.Errorf("%s: %+v %v, want %q", name, run, err, says)
	}
	return run
}

func (b *bench) link(t *testing.T, to, name string) {
	t.Helper()
	if err := os.Symlink(to, b.path(name)); err != nil {
		t.Fatal(err)
	}
}

// proves S-4, S-5 attack 13: a command is identified by the file that it resolves to, not by its name. A shell or other
// interpreter runs only if the allowlist explicitly permits it.
func TestPrograms(t *testing.T) {
	b := newBench(t)
	b.link(t, "/bin/sh", "tools/innocent")
	b.write(t, "tools/bash", "", 0o755)
	b.write(t, "tools/tar", "", 0o755)
	b.wants(t, "a tool", b.job("tools/solve", "anything"), "")
	b.wants(t, "a tool further down", b.job("tools/deep/er"), "does not allow")
	b.wants(t, "an interpreter", b.job("bin/python3", "DIR/data/train.py", "--epochs", "3"), "")
	if run := b.wants(t, "by its other name", b.job("bin/python3.11", "DIR/data/train.py"), ""); run.Program.Path != b.path("bin/python3.11") || run.Program.Inode == 0 {
		t.Errorf("a link is run: %+v", run)
	}
	b.wants(t, "what comes with it", b.job("./x"), "uploaded with a job")
	for _, program := range []string{"/bin/sh", "/usr/bin/../bin/sh", "/bin/sh\n", "tools/innocent", "tools/../tools/innocent", "/proc/self/root/bin/sh"} {
		b.wants(t, program, b.job(program, "-c", "true"), "does not allow")
	}
	for _, program := range []string{"tools/bash", "tools/tar"} {
		b.wants(t, program, b.job(program), "interpreter: true")
	}
	b.write(t, "bin/other", "changed", 0o755)
	b.wants(t, "a program that was changed", b.job("bin/other", "--in", "DIR/data/x"), "SHA-256")
}

// proves S-5 attack 14: an argument must match its pattern. A wildcard does not match an option, an @file argument or a
// path that escapes the directory.
func TestArguments(t *testing.T) {
	b := newBench(t)
	b.wants(t, "the file that is meant", b.job("bin/other", "--in", "DIR/data/job/file"), "")
	b.wants(t, "any name", b.job("bin/pack", "results"), "")
	for _, args := range [][]string{{}, {"--checkpoint-action=exec=sh"}, {"-oProxyCommand=sh"}, {"@file"}, {"a", "b"}, {"../x"}, {"a/b"}} {
		b.wants(t, fmt.Sprint(args), b.job("bin/pack", args...), "with these arguments")
	}
	b.wants(t, "other code", b.job("bin/python3", "-c", "print()"), "with these arguments")
	b.wants(t, "out by ..", b.job("bin/other", "--in", "DIR/data/../away/file"), "with these arguments")
	b.wants(t, "one too many", b.job("bin/other", "--in", "DIR/data/x", "more"), "with these arguments")
	for name, args := range map[string][]string{"200 KB": {strings.Repeat("x", 200<<10)}, "100,000": make([]string, 100_000)} {
		a := b.job("tools/solve", args...)
		if err := a.Spec.Validate(); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%s of arguments can be submitted: %v", name, err)
		}
	}
}

// proves S-4, S-5 attacks 15 and 17: the allowlist restricts directories, environment variables, images, tenants and limits.
func TestSurroundings(t *testing.T) {
	b := newBench(t)
	b.link(t, b.path("away"), "data/out")
	for name, c := range map[string]struct {
		edit func(a *jobs.Assignment)
		says string
	}{
		"variables":             {func(a *jobs.Assignment) { a.Spec.Env = map[string]string{"LAB_ID": "1", "OMP_NUM_THREADS": "2"} }, ""},
		"a directory":           {func(a *jobs.Assignment) { a.Spec.Cwd = b.path("data/job") }, ""},
		"a link out of it":      {func(a *jobs.Assignment) { a.Spec.Cwd = b.path("data/out") }, "the working directory"},
		"one beside it":         {func(a *jobs.Assignment) { a.Spec.Cwd = b.path("away") }, "the working directory"},
		"up and out":            {func(a *jobs.Assignment) { a.Spec.Cwd = b.path("data") + "/../.." }, "the working directory"},
		"through the root":      {func(a *jobs.Assignment) { a.Spec.Cwd = "/proc/self/root/etc" }, "the working directory"},
		"an image":              {func(a *jobs.Assignment) { a.Spec.Image = "registry.lab/torch:1" }, ""},
		"another image":         {func(a *jobs.Assignment) { a.Spec.Image = "docker.io/torch:1" }, "the image"},
		"another tenant":        {func(a *jobs.Assignment) { a.Spec.Tenant = "sound" }, "tenant sound"},
		"no end":                {func(a *jobs.Assignment) { a.Spec.RunTimeout = 0 }, "run timeout"},
		"too long":              {func(a *jobs.Assignment) { a.Spec.RunTimeout = entropy.Duration(3 * time.Hour) }, "run timeout"},
		"too much memory":       {func(a *jobs.Assignment) { a.Resources["mem"] *= 64 }, "--mem"},
		"memory without a word": {func(a *jobs.Assignment) { a.Resources = nil }, "--mem"},
		"a handler": {func(a *jobs.Assignment) {
			a.Spec.Command, a.Spec.Handler, a.Spec.RunTimeout = []string{"x"}, "resize", 0
		}, "run timeout"},
	} {
		a := b.job("tools/solve")
		c.edit(a)
		b.wants(t, name, a, c.says)
	}
	for _, name := range []string{"LD_PRELOAD", "PATH", "GIT_SSH_COMMAND", "BASH_ENV"} {
		a := b.job("tools/solve")
		a.Spec.Env = map[string]string{name: "x"}
		b.wants(t, name, a, "the environment variable "+name)
	}
}

// proves S-4: a change to the allowlist takes effect at once. A file that is invalid, or writable by other users, allows nothing.
func TestFileChanges(t *testing.T) {
	b := newBench(t)
	job := b.job("x")
	job.Spec.RunTimeout = 0
	check := func(want entropy.Code) {
		t.Helper()
		if _, err := b.file.Check(job, b.path("tools/solve")); entropy.ErrorCode(err) != want {
			t.Errorf("%v, want %q", err, want)
		}
	}
	check(entropy.CodeInvalid) // it has no run timeout
	b.write(t, "allow.yaml", "commands: [{path: "+b.path("tools/*")+"}]\n", 0o644)
	check("")
	b.write(t, "allow.yaml", "commands: [{path: "+b.path("tools/*")+"}]\n", 0o666)
	check(entropy.CodeUnavailable)
	for _, nobody := range []string{"users: []", "users:"} {
		b.write(t, "allow.yaml", "commands: [{path: "+b.path("tools/*")+"}]\n"+nobody+"\n", 0o644)
		check(entropy.CodeInvalid)
	}
	b.write(t, "allow.yaml", "commandos: []\n", 0o644)
	check(entropy.CodeUnavailable)
	if err := os.Remove(b.path("allow.yaml")); err != nil {
		t.Fatal(err)
	}
	check(entropy.CodeUnavailable)
	for text, says := range map[string]string{"commands: [{path: sh}]": "not absolute", "directories: [x]": "not absolute", "a: 1": "a", "commands: [{path: /x, sha256: 1}]": "SHA-256", "": "0 YAML documents",
		`env: ["*"]`: "LD_PRELOAD", "max_mem: much": "amount"} {
		b.write(t, "bad.yaml", text, 0o644)
		if _, err := Open(b.path("bad.yaml")); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// proves S-4: in a multi-node job, a guest is a process that runs arbitrary commands sent by the job's first node. The
// allowlist must therefore permit guests explicitly. Its other rules, such as the list of tenants, still apply.
func TestGuests(t *testing.T) {
	b := newBench(t)
	guest := func() *jobs.Assignment {
		a := b.job("/nowhere/mpirun")
		a.Rank, a.Spec.Nodes = 1, &entropy.Nodes{Most: 2, Launch: jobs.LaunchFirst}
		return a
	}
	b.wants(t, "a guest", guest(), "guests: true")
	text, err := os.ReadFile(b.path("allow.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	b.write(t, "allow.yaml", string(text)+"guests: true\n", 0o644)
	if run := b.wants(t, "a guest that may", guest(), ""); run.Program.Path != "" {
		t.Errorf("it runs %s", run.Program.Path)
	}
	stranger := guest()
	stranger.Spec.Tenant = "other"
	b.wants(t, "somebody else's", stranger, "tenant other")
}
