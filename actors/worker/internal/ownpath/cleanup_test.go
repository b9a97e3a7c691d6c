package ownpath

import (
	"os"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// newView returns the view of a job that was submitted in /home/ann/proj.
func newView(t *testing.T) *View {
	root, err := workspace.OpenRoot(t.TempDir())
	filetest.Must(t, err)
	v := &View{dir: "/home/ann/proj"}
	v.Spec, v.As, v.Print = new(entropy.JobSpec), new(runas.Account), func(string) {}
	v.Workspace, err = root.Make("a")
	filetest.Must(t, err)
	return v
}

func TestUnlinkEnvironmentKeepsTheJobsChanges(t *testing.T) {
	for name, written := range map[string]filetest.Tree{
		"nothing":                {},
		"a new file":             {"envs/py/notes": "the job's"},
		"a file for a link":      {"envs/py/bin": "the job's"},
		"another link":           {"envs/py/bin": "-> elsewhere"},
		"a file for a directory": {"envs/py": "the job's"},
	} {
		t.Run(name, func(t *testing.T) {
			v, built := newView(t), filetest.Tree{"bin/python": "built", "pyvenv.cfg": "built"}
			v.Built, v.Spec.Setup = t.TempDir(), &entropy.Setup{Path: v.dir + "/envs/py"}
			filetest.Write(t, v.Built, built)
			filetest.Must(t, v.linkEnvironment())
			for path := range written {
				filetest.Must(t, os.RemoveAll(v.Workspace.Scratch()+"/"+path))
			}
			filetest.Write(t, v.Workspace.Scratch(), written)
			filetest.Must(t, v.unlinkEnvironment())
			filetest.Want(t, v.Workspace.Scratch(), written)
			filetest.Want(t, v.Built, built)
		})
	}
}

func TestUnlinkHomeRemovesOnlyItsUnusedLinks(t *testing.T) {
	home, dest := t.TempDir(), t.TempDir()
	filetest.Write(t, dest, filetest.Tree{"model": "weights"})
	start := func() *View {
		v := newView(t)
		v.Home, v.linksHome = home, true
		v.linkHome(&mentions{home: "/home/ann"}, v.dir, dest, "")
		return v
	}
	first, second := start(), start()
	first.unlinkHome()
	filetest.Want(t, home, filetest.Tree{"proj": "-> " + dest})
	second.unlinkHome()
	filetest.Want(t, home, nil)

	for _, replacement := range []string{"the user's", "-> elsewhere"} {
		v := start()
		filetest.Must(t, os.Remove(home+"/proj"))
		filetest.Write(t, home, filetest.Tree{"proj": replacement})
		v.unlinkHome()
		filetest.Want(t, home, filetest.Tree{"proj": replacement})
		filetest.Must(t, os.Remove(home+"/proj"))
	}
	filetest.Want(t, dest, filetest.Tree{"model": "weights"})
}

// writeBeside lets a job write to its workspace and succeed, and returns its result.
func writeBeside(t *testing.T, v *View, files filetest.Tree) jobs.Completion {
	var err error
	v.beside, err = os.ReadDir(v.Workspace.Path())
	filetest.Must(t, err)
	filetest.Write(t, v.Workspace.Path(), files)
	c := jobs.Completion{Outcome: jobs.OutcomeSucceeded}
	v.keepBeside(&c)
	return c
}

func TestFilesBesideTheCopyAreMovedIntoIt(t *testing.T) {
	v := newView(t)
	const kept = "scratch/" + aside
	c := writeBeside(t, v, filetest.Tree{"stdout": "out", "stderr": "err", "empty/": "", "logs/1": "new", "model": "new", kept + "/model": "earlier"})
	filetest.Want(t, v.Workspace.Path(), filetest.Tree{
		"stdout": "out", "stderr": "err", "artifacts/": "", kept + "/logs/1": "new", kept + "/model": "earlier", kept + "/a/model": "new",
	})
	if c.Outcome != jobs.OutcomeSucceeded || len(c.Notes) != 1 {
		t.Errorf("the result is %+v; want a success with a warning", c)
	}
}

func TestFilesBesideTheCopyThatCannotBeMovedFailTheJob(t *testing.T) {
	v := newView(t)
	files := filetest.Tree{"artifacts/": "", "model": "new", "scratch/" + aside: "the job's"}
	if c := writeBeside(t, v, files); c.Outcome != jobs.OutcomeFailed {
		t.Errorf("the result is %+v; want a failure", c)
	}
	filetest.Want(t, v.Workspace.Path(), files)
}
