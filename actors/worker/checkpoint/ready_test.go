package checkpoint

import (
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

func TestSalvageKeepsOnlyTheSyncedCheckpoint(t *testing.T) {
	a := newAttempt(t, 0)
	a.mark("1", map[string]string{"model": "synced"})
	if a.dir.Salvage() {
		t.Error("a checkpoint that was never synced counts as intact")
	}
	filetest.Must(t, a.dir.take("1"))
	a.mark("2", map[string]string{"model": "trunc"})
	a.markFile("3", nil)
	if !a.dir.Salvage() {
		t.Error("the synced checkpoint does not count as intact")
	}
	filetest.Want(t, a.dir.ready(), nil)
	filetest.Want(t, a.dir.entry(), filetest.Tree{"1/model": "synced"})
}

// Only an ordinary account needs write permission to move a directory.
func TestAReadOnlyCheckpointReplacesThePreviousOne(t *testing.T) {
	a := newAttempt(t, 0)
	a.markFile("1", []byte("old"))
	filetest.Must(t, a.dir.take("1"))
	a.mark("2", map[string]string{"model": "new"})
	filetest.Must(t, os.Chmod(a.dir.ready()+"/2", 0o555))
	filetest.Must(t, a.dir.take("2"))
	filetest.Want(t, a.dir.ready(), nil)
	filetest.Want(t, a.dir.entry(), filetest.Tree{"2/model": "new"})
}

func TestAVanishedCheckpointDoesNotReplaceThePreviousOne(t *testing.T) {
	a := newAttempt(t, 0)
	a.markFile("1", []byte("old"))
	filetest.Must(t, a.dir.take("1"))
	if a.dir.take("2") == nil {
		t.Error("a missing entry was taken")
	}
	filetest.Want(t, a.dir.entry(), filetest.Tree{"1": "old"})
}

func TestOlderCheckpointsStayIfTheNewestCannotBeTaken(t *testing.T) {
	for name, take := range map[string]func(*attempt) error{
		"whole": func(a *attempt) error { _, err := a.next(t.Context(), newRemote(), true); return err },
		"shard": func(a *attempt) error { return a.overtake(2) },
	} {
		t.Run(name, func(t *testing.T) {
			a := newAttempt(t, 0)
			a.markFile("1", []byte("old"))
			a.markFile("2", []byte("new"))
			filetest.Must(t, os.RemoveAll(a.dir.own()))
			if take(a) == nil {
				t.Error("an entry was taken without a place for it")
			}
			filetest.Want(t, a.dir.ready(), filetest.Tree{"1": "old", "2": "new"})
		})
	}
}

func TestATooLargeCopyLeavesTheCheckpointAsItWas(t *testing.T) {
	a := newAttempt(t, 0)
	copied := workspace.At(a.dir.work).Scratch()
	files := filetest.Tree{"a": "fits", "b": strings.Repeat("x", 2000)}
	filetest.Write(t, copied, files)
	filetest.Must(t, jobcopy.Checkpointed.Write(a.dir.work, &jobcopy.Running{Names: []string{copied}}))
	a.mark("1", map[string]string{"model": "weights"})
	filetest.Must(t, a.dir.take("1"))
	if a.dir.addDirectory("1", 1000) == nil {
		t.Error("the copy was added beyond the limit")
	}
	filetest.Want(t, a.dir.entry(), filetest.Tree{"1/model": "weights"})
	filetest.Want(t, copied, files)
	if _, err := os.Lstat(a.dir.work + "/" + copyDir); !os.IsNotExist(err) {
		t.Errorf("the partial copy remains: %v", err)
	}
}
