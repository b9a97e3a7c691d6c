package jobdir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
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
	return Config{Assignment: a, As: new(runas.Account), Aside: "aside", Workspace: dir, Plan: plan}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o700))
	must(t, os.WriteFile(name, []byte(text), 0o600))
}

// runIn restores a copy, lets a job succeed in it, and returns the job's result.
func runIn(t *testing.T, conf Config, job func(dir string)) jobs.Completion {
	t.Helper()
	c := jobs.Completion{Outcome: jobs.OutcomeSucceeded}
	d, err := Restore(conf, &c)
	must(t, err)
	job(conf.Workspace.Scratch())
	d.PreventLosses(&c)
	return c
}

func TestFileOutsideTheCopyIsSavedAndFailsTheJob(t *testing.T) {
	conf := newConfig(t)
	c := runIn(t, conf, func(dir string) { write(t, dir+"/../model", "weights") })
	if c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "../model") {
		t.Errorf("the result is %s: %q; want a failure that names the file", c.Outcome, c.Message)
	}
	filetest.Want(t, conf.Workspace.Scratch(), filetest.Tree{"aside/outside/model": "weights"})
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
	c := runIn(t, conf, func(string) {
		filetest.Write(t, work, filetest.Tree{"logs/1": "outside", "model": "weights", "scratch/aside/outside/logs/1": "inside"})
	})
	if c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "../logs") || !strings.Contains(c.Message, "not kept: ") {
		t.Errorf("the result is %s: %q; want a failure that reports the loss", c.Outcome, c.Message)
	}
	filetest.Want(t, work+"/logs", filetest.Tree{"1": "outside"})
	filetest.Want(t, conf.Workspace.Scratch(), filetest.Tree{"aside/outside/logs/1": "inside", "aside/outside/model": "weights"})
}
