package batch

import (
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/filetest"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// newJob returns job 7, which runs in a directory with the given files.
func newJob(t *testing.T, spec entropy.Batch, files filetest.Tree) *Job {
	j := &Job{variables: map[string]string{"SLURM_JOB_ID": "7"}}
	j.Assignment, j.As = &jobs.Assignment{Spec: entropy.JobSpec{Batch: &spec}}, new(runas.Account)
	j.Workdir, j.steps.Dir = t.TempDir(), t.TempDir()
	j.Inherited = func() (int, uint64, bool) { return 0, 0, false }
	j.Denied = func(err error) error { return err }
	filetest.Write(t, j.Workdir, files)
	return j
}

func TestExistingOutputFiles(t *testing.T) {
	for name, c := range map[string]struct {
		spec     entropy.Batch
		restarts int
		want     filetest.Tree // the entries that change
		refused  bool
	}{
		"are truncated":                 {spec: entropy.Batch{Input: "in", Output: "out", Error: "err"}, want: filetest.Tree{"out": "", "err": "new"}},
		"are appended to":               {spec: entropy.Batch{Output: "7.out", Error: "err", Append: true}, want: filetest.Tree{"err": "old new"}},
		"of the same number are kept":   {spec: entropy.Batch{Output: "%j.out"}, want: filetest.Tree{"7.out": "new", "7.out.old": "old "}},
		"of the same job are truncated": {spec: entropy.Batch{Output: "%j.out"}, restarts: 1, want: filetest.Tree{"7.out": "new"}},
		"stay if the input is missing":  {spec: entropy.Batch{Input: "missing", Output: "out"}, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			files := filetest.Tree{"in": "old ", "out": "old ", "err": "old ", "7.out": "old "}
			j := newJob(t, c.spec, files)
			j.Assignment.Restarts = c.restarts
			if err := j.openFiles(io.Discard, io.Discard); (err != nil) != c.refused {
				t.Fatalf("got %v; want an error: %t", err, c.refused)
			}
			j.Print("new")
			filetest.Must(t, j.files.close())
			maps.Copy(files, c.want)
			filetest.Want(t, j.Workdir, files)
		})
	}
}

func TestOldOutputThatCannotBeRenamedIsNotOverwritten(t *testing.T) {
	long := strings.Repeat("x", 253) // no room for a suffix
	files := filetest.Tree{long + "7": "old"}
	j := newJob(t, entropy.Batch{Output: long + "%j"}, files)
	if err := j.openFiles(io.Discard, io.Discard); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("got %v, want a refusal", err)
	}
	filetest.Want(t, j.Workdir, files)
}

func TestMergeResults(t *testing.T) {
	job, array := slurm.ResultDir(0, false), slurm.ResultDir(1, true)
	j := newJob(t, entropy.Batch{}, filetest.Tree{
		"model": "submitted", "code": "submitted", "taken/file": "submitted", "data/file": "an input",
		job + "/model": "trained", job + "/taken": "a file", array + "/3/out/part": "of a member",
	})
	j.Assignment.Spec.After = []entropy.Dependency{{Into: job}, {Into: array}, {Into: "data"}, {Into: slurm.ResultDir(3, false)}}
	var c jobs.Completion
	filetest.Must(t, j.mergeResults(&c))
	filetest.Want(t, j.Workdir, filetest.Tree{
		"model": "trained", "code": "submitted", "taken/file": "submitted", "data/file": "an input", "out/part": "of a member",
	})
	if len(c.Notes) != 1 || !strings.Contains(c.Notes[0], "taken") {
		t.Errorf("the notes are %q; want one for the result that has no place", c.Notes)
	}
}

func TestResultsThatCannotBeListedAreNotRemoved(t *testing.T) {
	merged, unlisted, outside := slurm.ResultDir(0, false), slurm.ResultDir(1, false), t.TempDir()
	filetest.Write(t, outside, filetest.Tree{"model": "outside"})
	j := newJob(t, entropy.Batch{}, filetest.Tree{"model": "submitted", merged + "/log": "merged", unlisted: "-> " + outside})
	j.Assignment.Spec.After = []entropy.Dependency{{Into: merged}, {Into: unlisted}}
	if err := j.mergeResults(new(jobs.Completion)); err == nil {
		t.Error("the job would start without the results")
	}
	filetest.Want(t, j.Workdir, filetest.Tree{"model": "submitted", "log": "merged", unlisted: "-> " + outside})
	filetest.Want(t, outside, filetest.Tree{"model": "outside"})
}
