package worker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/recipe"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// storeProject stores a project with so many files that a worker mounts it, if it can, instead of copying it. Each file
// has the content "old".
func (f *fabric) storeProject() *entropy.Tree {
	var m tree.Manifest
	var files []entropy.Input
	for i := range mountFiles {
		files = append(files, entropy.Input{Path: fmt.Sprint("d/", i), SHA256: digest([]byte("old")), Size: 3})
	}
	m.AddInputs(files)
	f.putBlob([]byte("old"))
	return &entropy.Tree{Path: "in", SHA256: f.putBlob(m.Encode()), Files: len(files), Size: 3 * mountFiles}
}

func (f *fabric) mustSucceed(t *testing.T, id string, spec entropy.JobSpec) *jobs.Completion {
	t.Helper()
	j := f.submit(id, spec)
	if f.awaitDone(t, j); j.completion == nil || j.completion.Outcome != jobs.OutcomeSucceeded {
		t.Fatalf("%s: %+v, refusal %+v", id, j.completion, j.refusal)
	}
	return j.completion
}

func TestJobsCannotChangeCachedTrees(t *testing.T) {
	for _, runAs := range []string{RunAsWorker, RunAsJob} {
		t.Run(runAs, func(t *testing.T) {
			if runAs == RunAsJob {
				testenv.Root(t, "run jobs under their own accounts")
			}
			f := newFabric(t)
			f.startNode(Config{Exec: true, RunAs: runAs})
			spec := script(`set -e; test "$(cat d/1 d/2 d/3 in/d/1 $ENTROPY_INPUT_DIR/in/d/1)" = oldoldoldoldold; test ! -x d/3
				echo new > d/1; rm d/2; chmod +x d/3; echo new > in/d/1; echo new > $ENTROPY_INPUT_DIR/in/d/1; mv d e
				echo made > made; ln made $ENTROPY_ARTIFACT_DIR/linked; ln -s $ENTROPY_INPUT_DIR/in/d/5 input`)
			spec.Project, spec.Artifacts = f.storeProject(), []string{"e/4", "input"}
			spec.InputTrees = []entropy.Tree{*spec.Project}
			for _, id := range []string{"first", "second"} {
				if c := f.mustSucceed(t, id, spec); len(c.Artifacts) != 3 || len(c.Notes) > 0 {
					t.Errorf("%s: artifacts %+v, notes %q", id, c.Artifacts, c.Notes)
				}
			}
		})
	}
}

func needMounts(t *testing.T) {
	t.Helper()
	if testenv.Root(t, "mount an overlay"); !workspace.CanMount() {
		testenv.Missing(t, "root may not mount file systems here")
	}
}

func TestRootMountsLargeTrees(t *testing.T) {
	needMounts(t)
	f := newFabric(t)
	f.startNode(Config{Exec: true, RunAs: RunAsJob})
	spec := script(`test "$(stat -f -c %T .)" = overlayfs && test -O d/1`)
	spec.Project = f.storeProject()
	id := f.mustSucceed(t, "mounted", spec).AssignmentID
	if mounts, _ := os.ReadFile("/proc/self/mounts"); strings.Contains(string(mounts), "/"+string(id)+" ") {
		t.Error("the overlay outlasts the job")
	}
}

func TestTenantsCannotReadEachOthersEnvironments(t *testing.T) {
	testenv.Root(t, "run jobs under their own accounts")
	f := newFabric(t)
	f.startNode(Config{Exec: true, RunAs: RunAsJob})
	as := func(tenant, command string) entropy.JobSpec {
		spec := script(command)
		spec.Tenant, spec.Setup = tenant, &entropy.Setup{Command: `umask 077; id -u > $ENTROPY_ENV_DIR/builder`}
		return spec
	}
	f.mustSucceed(t, "builds", as("alice", `! touch $ENTROPY_ENV_DIR/builder`))
	f.mustSucceed(t, "reuses", as("alice", `builder=$(cat $ENTROPY_ENV_DIR/builder) && test $builder != $(id -u)`))
	key := `key=${ENTROPY_ENV_DIR#*/env/*/}; hers=${ENTROPY_ENV_DIR%/*/$key}/` + tree.Sum([]byte("alice"))[:20] + "; "
	f.mustSucceed(t, "other", as("bob", key+`test $(cat $ENTROPY_ENV_DIR/builder) = $(id -u) && test -d $hers && ! cat $hers/$key/builder`))
}

func TestTheAllowlistCoversSetups(t *testing.T) {
	list := filepath.Join(t.TempDir(), "allow.yaml")
	if err := os.WriteFile(list, []byte("commands:\n  - path: /bin/true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := newFabric(t)
	f.startNode(Config{Exec: true, Allow: list})
	j := f.submit("setup", entropy.JobSpec{Command: []string{"/bin/true"}, Setup: &entropy.Setup{Command: "true"}})
	if f.await(t, "the refusal", func() bool { return j.refusal != nil }); !strings.Contains(j.refusal.Message, "setup cannot run") {
		t.Errorf("refused with %q", j.refusal.Message)
	}
}

func TestArtifactsOfAMountedProject(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	for id, c := range map[string]struct {
		command, glob string
		want          int
	}{
		"moved":      {`mv d $ENTROPY_ARTIFACT_DIR/`, "", mountFiles},
		"reproduced": {`printf old > d/1; cp -p d/3 d/2; touch -t 200001010000 d/2`, "d/*", 2},
	} {
		spec := script(c.command)
		spec.Project, spec.Artifacts = f.storeProject(), strings.Fields(c.glob)
		if got := f.mustSucceed(t, id, spec); len(got.Artifacts) != c.want || len(got.Notes) > 0 {
			t.Errorf("%s: %d artifacts, want %d; notes %q", id, len(got.Artifacts), c.want, got.Notes)
		}
	}
}

func TestALinkThatGrowsExceedsALimit(t *testing.T) {
	for _, target := range []string{"a/b", "a" + strings.Repeat("/bbb", 1000)} {
		f := setupFiles{manifests: []*tree.Manifest{{Entries: []tree.Entry{{Kind: tree.Link, Path: "a", Target: target}}}}}
		err := f.addAll(&recipe.Recipe{Required: []string{"a"}}, &recipe.Build{})
		if !errors.As(err, new(recipe.LimitError)) || len(f.paths[len(f.paths)-1]) > 4096 {
			t.Fatalf("a target of %d bytes: %v, after %d paths", len(target), err, len(f.paths))
		}
	}
}

// A setup does not use up its job's time limit, but both together stay within the allowlist's max_time.
func TestASetupHasItsOwnTimeLimit(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	f, file := newFabric(t), filepath.Join(t.TempDir(), "allow.yaml")
	f.must(os.WriteFile(file, []byte("max_time: 3s\ncommands: [{path: /bin/sh, interpreter: true}]\n"), 0o600))
	f.startNode(Config{Exec: true, Allow: file})
	spec := script("true")
	spec.Command[0] = "/bin/sh"
	spec.Setup, spec.RunTimeout = &entropy.Setup{Command: "exec sleep 1000"}, entropy.Duration(time.Second)
	a := f.submit("j", spec)
	f.awaitDone(t, a)
	if c := a.completion; c == nil || c.Reason != entropy.ReasonTimeout || !strings.Contains(c.Message, "the setup's time limit of 3s") {
		t.Errorf("%+v, %+v", c, a.refusal)
	}
}
