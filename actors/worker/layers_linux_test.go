package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/container/containertest"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// inPrivateNamespace returns the command of a supervisor whose mounts neither the agent nor a container daemon sees.
func inPrivateNamespace(t *testing.T) []string {
	t.Helper()
	return []string{testenv.Program(t, "unshare"), "--mount", "--propagation=slave", os.Args[0], "supervisor"}
}

func TestRenamedInputsKeepTheirContentAsArtifacts(t *testing.T) {
	needMounts(t)
	f := newFabric(t)
	f.startNode(Config{Exec: true, RunAs: RunAsJob})
	spec := script(`chmod 500 d/1 && mv d/1 d/2 $ENTROPY_ARTIFACT_DIR && ln d/3 $ENTROPY_ARTIFACT_DIR`)
	spec.Project = f.storeProject()
	if c := f.mustSucceed(t, "renames", spec); len(c.Artifacts) != 3 || len(c.Notes) > 0 {
		t.Errorf("artifacts %+v, notes %q", c.Artifacts, c.Notes)
	}
}

func TestCheckpointsOfMountedInputs(t *testing.T) {
	needMounts(t)
	for name, c := range map[string]struct {
		supervisor []string
		overlays   int
	}{
		"shared":        {nil, 2},
		"private":       {inPrivateNamespace(t), 1},
		"no capability": {[]string{testenv.Program(t, "setpriv"), "--bounding-set=-sys_admin", os.Args[0], "supervisor"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFabric(t)
			f.startNode(Config{Exec: true, RunAs: RunAsJob, SupervisorCommand: c.supervisor})
			spec := savingSpec(`set -e; c=$ENTROPY_CHECKPOINT_DIR
				if [ -e $c/restored ]; then
					test ! -e $c/restored/3; cat $c/restored/[12] $ENTROPY_INPUT_DIR/in/d/3
					grep -c "^entropy ${PWD%/*}[ /]" /proc/mounts || true; exit
				fi
				printf new > in/d/1; rm in/d/3; mv in/d $c/ready/state; sleep 600`)
			spec.InputTrees = []entropy.Tree{*f.storeProject()}
			a := f.submit("a", spec)
			f.awaitSaved(t, a, 1)
			f.preempt(a)
			f.awaitDone(t, a)
			f.awaitDone(t, a.next)
			f.do(func() {
				if got, want := f.output(a.next, "stdout"), fmt.Sprintf("newoldold%d\n", c.overlays); got != want {
					t.Errorf("printed %q, want %q: %s", got, want, f.output(a.next, "stderr"))
				}
			})
		})
	}
}

func TestHandlersGetMountedInputs(t *testing.T) {
	needMounts(t)
	f := newFabric(t)
	f.startNode(Config{Handlers: map[string]Handler{"read": func(_ context.Context, r *Run) (any, error) {
		var disk unix.Statfs_t
		if err := unix.Statfs(r.InputDir()+"/in/d/1", &disk); err != nil || disk.Type != unix.OVERLAYFS_SUPER_MAGIC {
			return nil, cmp.Or(err, errors.New("the input is a copy"))
		}
		return "mounted", nil
	}}})
	f.mustSucceed(t, "reads", entropy.JobSpec{Handler: "read", InputTrees: []entropy.Tree{*f.storeProject()}})
}

func TestContainersGetMountedInputs(t *testing.T) {
	testenv.Release(t, "containers")
	needMounts(t)
	containertest.Each(t, func(t *testing.T, rt *container.Runtime) {
		for _, supervisor := range [][]string{nil, inPrivateNamespace(t)} {
			f := newFabric(t)
			f.startNode(Config{Exec: true, RunAs: RunAsJob, ContainerRuntime: rt.Kind, SupervisorCommand: supervisor})
			j := f.submit("reads", entropy.JobSpec{Image: containertest.Image, InputTrees: []entropy.Tree{*f.storeProject()},
				Command: strings.Fields("/box write in/d/1 new cat in/d/1 cat in/d/2 cat /entropy/input/in/d/1 cat /proc/mounts")})
			f.awaitDone(t, j)
			f.do(func() {
				out, want := f.output(j, "stdout"), 3 // the working, input and artifact directories
				if supervisor != nil && rt.Kind == container.Docker {
					want = 0
				}
				if !strings.HasPrefix(strings.ReplaceAll(out, "\n", ""), "newoldold") || strings.Count(out, "entropy /entropy/") != want {
					t.Errorf("supervisor %q: want %d overlays; got %+v\n%s", supervisor, want, j.completion, out)
				}
			})
		}
	})
}
