package jobdir

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

func TestTheScriptLeavesTheCopyUnlessTheProjectHasIt(t *testing.T) {
	layer := func(name string) workspace.Layer {
		l := workspace.Layer(t.TempDir())
		write(t, l.Files()+"/"+name, "")
		return l
	}
	for inProject, want := range map[string]filetest.Tree{"job.sh": {"job.sh": "", "data": ""}, "data": {"data": ""}} {
		conf := newConfig(t)
		conf.Script, conf.Plan.Project, conf.Plan.Inputs = "job.sh", layer(inProject), layer("job.sh")
		filetest.Write(t, conf.Workspace.Scratch(), filetest.Tree{"job.sh": "", "data": ""})
		_, err := Restore(conf, new(jobs.Completion))
		must(t, err)
		filetest.Want(t, conf.Workspace.Scratch(), want)
	}
}

func TestTheNewerOfCheckpointAndSavedFilesIsRestored(t *testing.T) {
	savedAt := time.Unix(1000, 0)
	for at, want := range map[time.Time]filetest.Tree{
		savedAt.Add(-time.Second): {"model": "saved", "todo/a": ""},
		savedAt.Add(time.Second):  {"model": "checkpointed"},
	} {
		conf, earlier := newConfig(t), t.TempDir()
		work, snapshot := conf.Workspace.Path(), "checkpoint/restored/"+shipped.InCheckpoint+"/"
		filetest.Write(t, work, filetest.Tree{"scratch/model": "saved", "scratch/todo/a": "", "saving/origin": "2 of attempt 1",
			"checkpoint/restored/step": "2", snapshot: ""})
		write(t, earlier+"/model", "checkpointed")
		to, err := os.OpenRoot(work + "/" + snapshot)
		must(t, err)
		changed := []tree.Entry{{Kind: tree.File, Path: "model"}, {Kind: shipped.Gone, Path: "todo"}, {Kind: shipped.Gone, Path: "todo/a"}}
		must(t, errors.Join(jobcopy.WriteSnapshot(earlier, changed, to, func(fs.FileInfo) error { return nil }), to.Close()))
		conf.Assignment.Checkpoints = []jobs.Checkpoint{{Seq: 2, Attempt: 1, At: at}}
		must(t, jobcopy.Start.Write(work, &shipped.Start{SavedAt: savedAt}))
		_, err = Restore(conf, new(jobs.Completion))
		must(t, err)
		filetest.Want(t, conf.Workspace.Scratch(), want)
		filetest.Want(t, work+"/checkpoint/restored", filetest.Tree{"step": "2"})
	}
}

// Starting from the older files would discard the checkpoint's, so only a checkpoint without a directory allows that.
func TestADamagedCheckpointIsNotReplacedByOlderFiles(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		conf, restored, scratch := newConfig(t), filetest.Tree{"step": "2"}, filetest.Tree{"model": "saved"}
		if damaged {
			restored[shipped.InCheckpoint+"/.slurm-checkpoint"], restored[shipped.InCheckpoint+"/model"] = "{", "checkpointed"
		}
		work := conf.Workspace.Path()
		filetest.Write(t, work, filetest.Tree{"scratch/model": "saved", "saving/origin": "2 of attempt 1"})
		filetest.Write(t, work+"/checkpoint/restored", restored)
		conf.Assignment.Checkpoints = []jobs.Checkpoint{{Seq: 2, Attempt: 1, At: time.Unix(2000, 0)}}
		must(t, jobcopy.Start.Write(work, &shipped.Start{SavedAt: time.Unix(1000, 0)}))
		if _, err := Restore(conf, new(jobs.Completion)); (err != nil) != damaged {
			t.Errorf("got %v; want an error: %t", err, damaged)
		}
		filetest.Want(t, conf.Workspace.Scratch(), scratch)
		filetest.Want(t, work+"/checkpoint/restored", restored)
	}
}
