package worker

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/container/containertest"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/project"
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

// Changes are uploaded after the overlay is gone, when a file that was only renamed or linked would read as zeros.
func TestChangesOfAMountedProject(t *testing.T) {
	needMounts(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	f, dir := newFabric(t), t.TempDir()
	f.must(os.Mkdir(dir+"/d", 0o755))
	f.must(os.WriteFile(dir+"/d/inner", []byte("inner"), 0o644))
	for i := range mountFiles {
		f.must(os.WriteFile(fmt.Sprint(dir, "/", i), fmt.Append(nil, "old", i), 0o644))
	}
	f.startNode(Config{Exec: true, RunAs: RunAsJob})
	want := map[string]string{"made": "new", "1": "old1+", "moved": "old2", "linked": "old3", "5": "old4", "e/inner": "inner"}
	for i, end := range []string{"exit 0", "cancel"} {
		a := f.runIn(t, fmt.Sprint("j", i), dir, `set -e; test $(stat -f -c %T .) = overlayfs; test $(id -u) != 0; umask 077
			printf new >made; printf + >>1; mv 2 moved; ln 3 linked; mv 4 5; chmod 500 6; touch 7; rm 8; mv d e; `, end, "moved")
		f.awaitFiles(t, a)
		got, out := a.completion, t.TempDir()
		if _, _, err := project.Fetch(t.Context(), f.sys, a.job, out); err != nil || !maps.Equal(f.contents(out), want) {
			t.Errorf("%s: fetched %q, %v", end, f.contents(out), err)
		}
		if len(got.Artifacts) != 1 || got.Artifacts[0].SHA256 != digest([]byte("old2")) {
			t.Errorf("%s: artifacts %+v", end, got.Artifacts)
		}
	}
}

func TestMountedFilesAreNotHardLinks(t *testing.T) {
	needMounts(t)
	f := newFabric(t)
	f.startNode(Config{Exec: true, RunAs: RunAsJob})
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.NoCompression)
	if _, err := w.Write(make([]byte, mountBytes)); err != nil || w.Close() != nil {
		t.Fatal("cannot compress the input")
	}
	for id, c := range map[string]struct{ cwd, dirs string }{"workspace": {"", "$PWD $ENTROPY_INPUT_DIR"}, "cwd": {"/", "$ENTROPY_INPUT_DIR"}} {
		spec := script(`set -e; dirs="` + c.dirs + `"
			test -z "$(find $dirs -type f -links +1; find $dirs -printf '%D %i\n' | sort | uniq -d)"
			for d in $dirs; do
				cd $d; test $(stat -f -c %T .) = overlayfs
				cp -a a.gz b.gz $TMPDIR; test ! $TMPDIR/a.gz -ef $TMPDIR/b.gz
				tar cS b.gz | tar xO | gunzip -t; gunzip a.gz $TMPDIR/b.gz; cmp a $TMPDIR/b; rm $TMPDIR/b
			done`)
		for _, name := range []string{"a.gz", "b.gz"} {
			spec.Inputs = append(spec.Inputs, entropy.Input{Path: name, SHA256: f.putBlob(packed.Bytes()), Size: int64(packed.Len())})
		}
		if spec.Cwd = c.cwd; c.cwd == "" {
			spec.Project = f.storeProject()
		}
		f.mustSucceed(t, id, spec)
	}
}

// renaming returns a script that can call rename, which unlike mv never copies.
func renaming(t *testing.T, text string) string {
	t.Helper()
	return `set -e; rename() { ` + testenv.Program(t, "perl") + ` -e 'rename $ARGV[0], $ARGV[1] or die "@ARGV: $!"' "$@"; }; ` + text
}

func TestRenamesBetweenAJobsDirectories(t *testing.T) {
	needMounts(t)
	f := newFabric(t)
	f.startNode(Config{Exec: true, RunAs: RunAsJob})
	spec := script(renaming(t, `test $(stat -f -c %T .) = overlayfs; test ${#TMPDIR} -le 36; test ! -L $TMPDIR
		test "$(ls $ENTROPY_INPUT_DIR)" = in; out=$ENTROPY_ARTIFACT_DIR; printf %s $TMPDIR
		printf old > $TMPDIR/a; rename $TMPDIR/a a; rename a $HOME/a; rename $HOME/a $out/a
		rename $ENTROPY_INPUT_DIR/in/d/1 $out/b; rename $ENTROPY_INPUT_DIR/in $TMPDIR/in; rename $TMPDIR/in/d/2 $out/c
		test $(cat in/d/1) = old`))
	spec.Project, spec.InputTrees = f.storeProject(), []entropy.Tree{*f.storeProject()}
	spec.Setup = &entropy.Setup{Command: renaming(t, `touch $TMPDIR/a; rename $TMPDIR/a $ENTROPY_ENV_DIR/a`)}
	j := f.submit("renames", spec)
	f.awaitDone(t, j)
	f.do(func() {
		c, changed := j.completion, func(a entropy.Artifact) bool { return a.SHA256 != digest([]byte("old")) }
		if c == nil || c.Outcome != jobs.OutcomeSucceeded || len(c.Artifacts) != 3 || slices.ContainsFunc(c.Artifacts, changed) {
			t.Errorf("got %+v: %s", c, f.output(j, "stderr"))
		} else if _, err := os.Lstat(path.Dir(f.output(j, "stdout"))); err == nil {
			t.Error("the link to TMPDIR outlasts the job")
		}
	})
	saves := savingSpec(renaming(t, `echo 1 > $TMPDIR/a; rename $TMPDIR/a a; rename a $ENTROPY_CHECKPOINT_DIR/ready/a`))
	saves.Project = spec.Project
	f.mustSucceed(t, "saves", saves)
}

func TestRenamesOfLongPaths(t *testing.T) {
	needMounts(t)
	f := newFabric(t)
	f.startNode(Config{Exec: true, RunAs: RunAsJob})
	for length, mounted := range map[int]string{247: "=", 248: "!="} {
		name := "long/" + strings.Repeat("n", length-len("long/"))
		spec := script(renaming(t, `rename long/* a; test $(cat a) = old; test $(stat -f -c %T .) `+mounted+` overlayfs`))
		spec.Project, spec.Inputs = f.storeProject(), []entropy.Input{{Path: name, SHA256: digest([]byte("old")), Size: 3}}
		f.mustSucceed(t, fmt.Sprint("length", length), spec)
	}
}

// Checkpoints must stay outside overlays. After a reboot, one inside would have whiteouts and lack unwritten files.
func TestCheckpointsOfMountedInputs(t *testing.T) {
	needMounts(t)
	for name, c := range map[string]struct {
		supervisor []string
		overlays   int
	}{
		"shared":        {nil, 1},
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
