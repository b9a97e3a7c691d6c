package supervisor

import (
	"os"
	"regexp"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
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
		it.Limits, it.Inherits, it.As.Groups = Limits{Memory: 256 << 20, FileSize: 1e6}, inheritanceOf(os.Getpid()), []int{4444}
		x := run1(t, e, it)
		for _, want := range []string{`job\d+:x:.*:/entropy/tmp:`, `/dev/shm .*size=262144k`, `Max file size +1000000 `, `Groups:.*4444`} {
			if got := logOf(t, e, "a", "stdout"); !regexp.MustCompile(want).MatchString(got) {
				t.Fatalf("no %s: %+v\n%s", want, x.Completion, got)
			}
		}
	})
}
