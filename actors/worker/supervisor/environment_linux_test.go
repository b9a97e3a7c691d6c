package supervisor

import (
	"errors"
	"os"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/container/containertest"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves S-4: a temporary account has a name and no capabilities. The launcher applies the umask on both of its threads.
func TestOwnAccountHasAName(t *testing.T) {
	guarded(t, func(t *testing.T, e *Engine) {
		e.parent.command = []string{os.Args[0], "supervisor"}
		for i, id := range []string{"a", "b", "c"} {
			it := own(sh(id, `set -ex; test "$(id -un):$(id -gn):$(getent passwd $USER | cut -d: -f6)" = "$USER:$USER:$HOME"
				test $(grep -cE '^Cap(Inh|Prm|Eff|Amb):.0+$' /proc/self/status) = 4; umask`))
			it.Limits.Tame, it.Inherits = i == 0, &Inheritance{Umask: i / 2}
			begin(t, e, it)
			nextExit(t, e, uint64(i))
			if got := output(t, e, entropy.AssignmentID(id)); got != []string{"0000\n", "0000\n", "0001\n"}[i] {
				t.Errorf("job %s printed %q\n%s", id, got, logOf(t, e, entropy.AssignmentID(id), "stderr"))
			}
		}
	})
}

// proves W-6: a container has a user name, a home directory, shared memory and the limits of a process.
func TestContainedEnvironment(t *testing.T) {
	testenv.Release(t, "containers")
	testenv.Root(t, "run jobs as other accounts")
	onEach(t, func(t *testing.T, e *Engine, rt *container.Runtime) {
		it := own(boxed(rt, "a", "write", "$HOME/file", "x", "cat", "/etc/passwd", "cat", "/proc/mounts", "cat", "/proc/self/limits", "cat", "/proc/self/status"))
		it.Limits, it.As.Groups = Limits{Memory: 256 << 20, FileSize: 1e6, Tame: true}, []int{4444}
		x := run1(t, e, it)
		spec := &container.Run{Image: containertest.Image, Labels: map[string]string{}}
		if _, err := e.containers.images.Inspect(t.Context(), e.containers.client(rt), spec); err != nil {
			t.Errorf("inspect an image without users: %v", err)
		}
		for _, want := range []string{`job\d+:x:.*:/entropy/tmp/.home:`, `/dev/shm .*size=262144k`, `Max file size +1000000 `, `Max core file size +0 `, `Groups:.*4444`} {
			if got := logOf(t, e, "a", "stdout"); !regexp.MustCompile(want).MatchString(got) {
				t.Fatalf("no %s: %+v\n%s", want, x.Completion, got)
			}
		}
	})
}

func TestPodmanKeepsItsDefaults(t *testing.T) {
	testenv.Release(t, "containers")
	rt := containertest.Podman(t)
	path := os.Getenv("CONTAINERS_CONF")
	conf, err := os.ReadFile(path)
	conf = []byte(strings.Replace(string(conf), "default_ulimits = [", "ipcns = 'host'\ndefault_ulimits = ['locks=77:77', ", 1))
	if err := errors.Join(err, os.WriteFile(path, conf, 0o600)); err != nil {
		t.Fatal(err)
	}
	e, it := testEngine(t, t.TempDir()), boxed(rt, "a", "cat", "/proc/self/limits")
	it.Limits.FileSize = 1e6
	x := run1(t, e, it)
	if got := logOf(t, e, "a", "stdout"); !regexp.MustCompile(`(?s)file size +1000000 .*file locks +77 `).MatchString(got) {
		t.Errorf("%+v\n%s", x.Completion, got)
	}
}

func TestEndlessHelperOutput(t *testing.T) {
	out, err := testEngine(t, t.TempDir()).children.output(t.Context(), []string{"/bin/sh", "-c", "echo why >&2; head -c 99999999 /dev/zero"})
	if err != nil || out.Code == 0 || len(out.Stdout) != container.MaxOutput || !strings.HasPrefix(out.Stderr, "why\n") {
		t.Errorf("exit code %d, %d bytes, stderr %q: %v", out.Code, len(out.Stdout), out.Stderr, err)
	}
}

func TestFailedSetnsIsAWorkerFault(t *testing.T) {
	runtime.LockOSThread()
	w := startRequest{Namespace: 1, Attr: &syscall.ProcAttr{Sys: new(syscall.SysProcAttr)}}
	reply := w.forkExec([]int{0, -1})
	err := notRun("/bin/sh", "/", reply.startError())
	if _, own := errors.AsType[ownFault](err); !own || reply.Errno == syscall.EIO || !strings.Contains(err.Error(), "mount namespace") {
		t.Errorf("error %#v", err)
	}
}
