package supervisor

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	filetree "github.com/entropy-fabric/entropy/internal/files/tree"
)

// bareEngine returns an engine that runs nothing, and whose spool has the given starts and is closed.
func bareEngine(t *testing.T, state string, starts ...spool.Start) *Engine {
	root, err := workspace.OpenRoot(state)
	filetest.Must(t, err)
	s, err := spool.Open(spool.Config{Path: state + "/spool.log"})
	filetest.Must(t, err)
	_, err = s.Start(starts)
	filetest.Must(t, errors.Join(err, s.Close()))
	return &Engine{root: root, spool: s, log: testLog(t)}
}

func TestARebootKeepsSyncedCheckpointsAndCopies(t *testing.T) {
	state := t.TempDir()
	before := bareEngine(t, state,
		spool.Start{JobID: "j1", AssignmentID: "synced", BootID: "earlier", Salvage: true},
		spool.Start{JobID: "j2", AssignmentID: "unsynced", BootID: "earlier", Salvage: true},
		spool.Start{JobID: "j3", AssignmentID: "copy", BootID: "earlier"})
	filetest.Write(t, filepath.Dir(before.root.Dir("any").Path()), filetest.Tree{
		"synced/saving/entry/1": "whole", "synced/checkpoint/ready/2": "trunc", "unsynced/checkpoint/ready/1": "trunc",
		"copy/saving/entry/1": "whole", "copy/scratch/model": "weights",
	})
	filetest.Must(t, undeclared.MarkStart(before.root.Dir("copy"), "j3"))

	e := testEngine(t, state)
	if x := nextExit(t, e, 0); x.ID() != "synced" || !x.Checkpoint || e.spool.Knows("unsynced") || e.spool.Knows("copy") {
		t.Errorf("the first result is %+v; want only one, for the synced checkpoint", x)
	}
	filetest.Want(t, e.root.Dir("synced").Path(), filetest.Tree{"saving/entry/1": "whole", "checkpoint/ready/": ""})
	lost := undeclared.FindLost(e.root)
	if len(lost) != 1 {
		t.Fatalf("found %+v, want one copy", lost)
	}
	filetest.Want(t, lost[0].Files, filetest.Tree{"model": "weights"})
}

func TestAWorkspaceStaysUntilItsVerdictIsRecorded(t *testing.T) {
	e := bareEngine(t, t.TempDir(), spool.Start{JobID: "j", AssignmentID: "a"})
	e.removal = make(chan entropy.AssignmentID, 1)
	if err := e.Decide([]spool.Decision{{AssignmentID: "a", Verdict: jobs.VerdictAccepted}}); err == nil || len(e.removal) > 0 {
		t.Errorf("got %v, and %d workspaces are to be removed", err, len(e.removal))
	}
}

func TestAFailedJobDiscardsItsChangesOnlyOnRequest(t *testing.T) {
	for onlyOnSuccess, want := range map[bool]int{true: 0, false: 1} {
		e, item := bareEngine(t, t.TempDir()), &StartItem{FilesFollow: true}
		if item.Assignment.Spec.Here = (&entropy.Here{Copy: true}); onlyOnSuccess {
			item.Assignment.Spec.ArtifactsOn = jobs.ArtifactsOnSuccess
		}
		p := &place{dir: e.root.Dir("a"), plan: workspace.Plan{Project: workspace.Layer(t.TempDir())}}
		filetest.Must(t, os.WriteFile(p.plan.Project.ManifestFile(), new(filetree.Manifest).Encode(), 0o600))
		filetest.Write(t, p.dir.Scratch(), filetest.Tree{"model": "half"})
		x := spool.Exit{Completion: jobs.Completion{Outcome: jobs.OutcomeFailed}}
		(&results{e: e, item: item, place: p, directory: new(directory)}).listUndeclared(&x, time.Time{})
		if list, err := undeclared.LoadList(p.dir); err != nil || !x.Changes || len(list.Entries) != want || onlyOnSuccess && !list.Continued {
			t.Errorf("only on success: %t; the changes are %+v: %v", onlyOnSuccess, list, err)
		}
	}
}
