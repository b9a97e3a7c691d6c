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
