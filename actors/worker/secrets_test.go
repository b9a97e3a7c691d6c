package worker

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/container/containertest"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// keeper is a control plane with secrets, which package actors does not store.
type keeper struct {
	*fabric
	values map[string][]byte // keyed by environment variable
	err    error
}

func (k *keeper) JobSecrets(ctx context.Context, held entropy.Held) (auth.SecretValues, error) {
	k.do(func() {
		if j := k.byID[held.AssignmentID]; j == nil || j.job != held.JobID || j.acked || j.refusal != nil {
			k.t.Errorf("secrets were asked for %+v, which is %+v", held, j)
		}
	})
	return call(ctx, k.link, "secrets", held, func(*actors.System, context.Context, entropy.Held) (auth.SecretValues, error) {
		return auth.SecretValues{Values: k.values}, k.err
	})
}

// marked is a string that every secret contains. It must not appear in any of the worker's files.
const marked = "orchid-7f3a"

func noneIn(t *testing.T, dir string) {
	t.Helper()
	files := 0
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // it was removed meanwhile, or is a socket
		}
		files++
		if b, err := os.ReadFile(path); err == nil && (bytes.Contains(b, []byte(marked)) || bytes.Contains(b, []byte("b3JjaGlk"))) {
			t.Errorf("%s holds the secret", path)
		}
		return nil
	})
	if err != nil || files == 0 {
		t.Errorf("%d files in %s: %v", files, dir, err)
	}
}

// proves S-5: a command, a Go handler and a container each get their secrets unchanged, and the worker writes none to
// disk. The worker waits for an unavailable control plane.
func TestSecretsReachTheirJobs(t *testing.T) {
	rt := containertest.Fake(t)
	f := &keeper{fabric: newFabric(t), values: map[string][]byte{"KEPT": []byte(marked + "\nline two \xff\xfe")}}
	down := 3
	f.fault = func(op string, n int) fault {
		if op == "secrets" && n <= down {
			return refused
		}
		return fine
	}
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(marked+" of a file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	secrets := map[string]string{"KEPT": "hf", "FILED": "file:" + file}
	var seen map[string]string
	dir := t.TempDir()
	n := f.startNode(Config{Secrets: f, Exec: true, DataDir: dir, ContainerRuntime: container.Docker, Handlers: map[string]Handler{"h": func(_ context.Context, r *Run) (any, error) {
		seen = r.Env
		return nil, nil
	}}})
	f.await(t, "the runtime", func() bool { return f.check.Worker("w").Fold.Labels[jobs.LabelContainer] != "" })
	gate := t.TempDir()
	show := `printf %s "$KEPT$FILED" | od -An -tx1 | tr -d ' \n'; echo; echo > ` + gate + `/ready; until [ -e ` + gate + `/go ]; do sleep 0.01; done`
	spec := script(show)
	spec.Secrets = secrets
	first := f.submit("a", spec)
	awaitLine(t, gate+"/ready")
	noneIn(t, dir)
	if err := os.WriteFile(gate+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	contained := spec
	contained.Image = "image"
	attempts := []*attempt{first, f.submit("b", contained), f.submit("c", entropy.JobSpec{Handler: "h", Secrets: secrets, Env: map[string]string{"PLAIN": "1"}})}
	f.awaitDone(t, attempts...)
	var want strings.Builder
	for _, b := range []byte(marked + "\nline two \xff\xfe" + marked + " of a file") {
		want.WriteString(string("0123456789abcdef"[b>>4]) + string("0123456789abcdef"[b&15]))
	}
	f.do(func() {
		for _, j := range attempts {
			if j.completion.Outcome != jobs.OutcomeSucceeded {
				t.Errorf("%+v", j.completion)
			}
		}
		for _, j := range attempts[:2] {
			if got := strings.TrimSpace(f.output(j, "stdout")); got != want.String() {
				t.Errorf("%s: %s\nwant %s", j.job, got, &want)
			}
		}
		if f.calls["secrets"] != down+len(attempts) {
			t.Errorf("%d calls for secrets", f.calls["secrets"])
		}
	})
	if seen["KEPT"] != marked+"\nline two \xff\xfe" || seen["FILED"] != marked+" of a file" || seen["PLAIN"] != "1" {
		t.Errorf("the handler finds %q", seen)
	}
	if args := rt.Asked(t, "run"); strings.Contains(args, marked) || !strings.Contains(args, "--env=KEPT") {
		t.Errorf("the runtime's command line is %s", args)
	}
	noneIn(t, dir)
	left := 0
	n.secrets.Range(func(any, any) bool { left++; return true })
	if left > 0 {
		t.Errorf("the agent still has the secrets of %d jobs", left)
	}
}

// proves S-4, S-5: if a secret is unavailable, the worker refuses the job and gives the reason. The refusal is
// permanent if a retry on this worker cannot succeed.
func TestSecretsThatCannotBeHad(t *testing.T) {
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	for name, content := range map[string]string{"empty": "\n", "nul": "a\x00b", "large": strings.Repeat("x", jobs.MaxSecret+1), "good": "x"} {
		if err := os.WriteFile(path(name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mkfifo(path("pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := &keeper{fabric: newFabric(t), err: entropy.Errorf(entropy.CodeNotFound, "the tenant blue has no secret hf")}
	f.startNode(Config{Secrets: f, Exec: true, Slots: 16})
	jobs := map[string]*attempt{}
	for ref, why := range map[string]string{"hf": "has no secret hf", "file:" + path("none"): "no such file", "file:" + dir: "not a regular file", "file:" + path("pipe"): "not a regular file",
		"file:" + path("empty"): "is empty", "file:" + path("nul"): "NUL", "file:" + path("large"): "larger"} {
		spec := script("true")
		spec.Secrets = map[string]string{"T": ref}
		jobs[why+"\x00"+ref] = f.submit("s"+string(rune('a'+len(jobs))), spec)
	}
	f.await(t, "the refusals", func() bool {
		for _, j := range jobs {
			if j.refusal == nil {
				return false
			}
		}
		return true
	})
	f.do(func() {
		for what, j := range jobs {
			why, ref, _ := strings.Cut(what, "\x00")
			if j.refusal.Transient || !strings.Contains(j.refusal.Message, why) {
				t.Errorf("%s: %+v, want %q", ref, j.refusal, why)
			}
		}
	})
}

// proves S-4: with an allowlist, jobs get only the secrets that it lists, and a symlink cannot bypass it.
func TestSecretsThatTheOwnerNames(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{"lab.token": "x", "other": "y", "allow.yaml": "commands: [{path: /bin/sh, interpreter: true}]\nenv: [TOKEN]\nsecrets: [" + dir + "/*.token]\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("other", filepath.Join(dir, "sly.token")); err != nil {
		t.Fatal(err)
	}
	f := &keeper{fabric: newFabric(t)}
	f.startNode(Config{Secrets: f, Exec: true, Allow: filepath.Join(dir, "allow.yaml")})
	submit := func(id, variable, file string) *attempt {
		spec := script(`test "$TOKEN" = x`)
		spec.Secrets = map[string]string{variable: "file:" + filepath.Join(dir, file)}
		return f.submit(id, spec)
	}
	good, named, other, sly := submit("a", "TOKEN", "lab.token"), submit("b", "LD_PRELOAD", "lab.token"), submit("c", "TOKEN", "other"), submit("d", "TOKEN", "sly.token")
	f.awaitDone(t, good)
	f.await(t, "the refusals", func() bool { return named.refusal != nil && other.refusal != nil && sly.refusal != nil })
	f.do(func() {
		if good.completion.Outcome != jobs.OutcomeSucceeded {
			t.Errorf("%+v", good.completion)
		}
		for _, j := range []*attempt{named, other, sly} {
			if j.refusal.Transient || !strings.Contains(j.refusal.Message, "allowlist does not allow") {
				t.Errorf("%s: %+v", j.id, j.refusal)
			}
		}
	})
}
