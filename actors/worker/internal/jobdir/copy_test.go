package jobdir

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newConfig returns an empty workspace for an ordinary job.
func newConfig(t *testing.T) Config {
	root, err := workspace.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(root.Close)
	a := &jobs.Assignment{AssignmentID: entropy.AssignmentID(entropy.NewID()), Spec: entropy.JobSpec{Command: []string{"train"}}}
	dir, err := root.Make(a.AssignmentID)
	must(t, err)
	plan := new(workspace.Plan)
	must(t, dir.SavePlan(plan))
	return Config{Attempt: Attempt{Assignment: a, As: new(runas.Account)}, Source: Source{Aside: "aside"}, Workspace: dir, Plan: plan}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o700))
	must(t, os.WriteFile(name, []byte(text), 0o600))
}

// runIn restores a copy, lets a job succeed in it, and returns the job's result and the saved state.
func runIn(t *testing.T, conf Config, job func(dir string)) (jobs.Completion, shipped.State) {
	t.Helper()
	x := spool.Exit{Completion: jobs.Completion{Outcome: jobs.OutcomeSucceeded}}
	d, err := Restore(conf, &x.Completion)
	must(t, err)
	job(conf.Workspace.Scratch())
	d.PreventLosses(&x.Completion)
	wanted := workspace.Wanted{Workdir: conf.Workspace.Scratch(), Artifacts: conf.Workspace.Artifacts(), Written: true}
	must(t, workspace.Gather(t.Context(), &x, &conf.Assignment.Spec, wanted))
	d.Save(t.Context(), &x)
	if len(x.Files) == 0 {
		t.Fatalf("nothing was saved: %+v", x.Completion)
	}
	last := x.Files[len(x.Files)-1]
	text, err := os.ReadFile(filepath.Join(last.Root, last.Name))
	must(t, err)
	var state shipped.State
	must(t, json.Unmarshal(text, &state))
	return x.Completion, state
}

func TestNextAttemptGetsTheSavedFiles(t *testing.T) {
	c, state := runIn(t, newConfig(t), func(dir string) {
		write(t, dir+"/results/model", "weights")
		must(t, os.Symlink(dir+"/results/model", dir+"/latest"))
	})
	if c.Outcome != jobs.OutcomeSucceeded {
		t.Fatalf("the first attempt: %+v", c)
	}
	next := newConfig(t)
	next.Staged = Staged{Root: "staged", Dirs: []string{"staged"}}
	write(t, next.Workspace.Scratch()+"/staged/results/model", "staged weights")
	must(t, jobcopy.Start.Write(next.Workspace.Path(), &shipped.Start{State: state}))
	runIn(t, next, func(dir string) {
		if text, err := os.ReadFile(dir + "/latest"); string(text) != "staged weights" {
			t.Errorf("the link leads to %q, %v; want the file in the new copy", text, err)
		}
		if _, err := os.Stat(dir + "/staged"); !os.IsNotExist(err) {
			t.Errorf("the staging directory remains: %v", err)
		}
	})
}

func TestFileOutsideTheCopyIsSavedAndFailsTheJob(t *testing.T) {
	c, state := runIn(t, newConfig(t), func(dir string) { write(t, dir+"/../model", "weights") })
	if c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "../model") {
		t.Errorf("the result is %s: %q; want a failure that names the file", c.Outcome, c.Message)
	}
	if !slices.ContainsFunc(state.Entries, func(e shipped.Entry) bool { return e.Path == "aside/outside/model" }) {
		t.Errorf("the file was not saved: %+v", state.Entries)
	}
}

func TestUnavailableFilesAreAPermanentError(t *testing.T) {
	conf := newConfig(t)
	must(t, jobcopy.Start.Write(conf.Workspace.Path(), &shipped.Start{Problem: "the files have expired"}))
	if _, err := Restore(conf, new(jobs.Completion)); !errors.As(err, new(PermanentError)) {
		t.Errorf("got %v, want a PermanentError", err)
	}
}

func TestFileThatCannotBeRescuedIsReportedAndReplacesNothing(t *testing.T) {
	conf := newConfig(t)
	work := conf.Workspace.Path()
	c, _ := runIn(t, conf, func(string) {
		filetest.Write(t, work, filetest.Tree{"logs/1": "outside", "model": "weights", "scratch/aside/outside/logs/1": "inside"})
	})
	if c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "../logs") || !strings.Contains(c.Message, "not kept: ") {
		t.Errorf("the result is %s: %q; want a failure that reports the loss", c.Outcome, c.Message)
	}
	filetest.Want(t, work+"/logs", filetest.Tree{"1": "outside"})
	filetest.Want(t, conf.Workspace.Scratch(), filetest.Tree{"aside/outside/logs/1": "inside", "aside/outside/model": "weights"})
}
