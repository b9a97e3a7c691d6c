package batch

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Source describes where the files come from when a batch job runs in a copy of the submitter's directory.
func Source(a *jobs.Assignment) jobdir.Source {
	b := a.Spec.Batch
	s := jobdir.Source{Dir: b.Dir, Host: b.Variables["SLURM_SUBMIT_HOST"], Script: a.Spec.Command[0], Aside: "slurm-" + numberOr(a.Number, a.JobID) + ".files"}
	if origin := b.Variables[shipped.OriginVariable]; origin != "" {
		s.OldPaths = strings.Split(origin, "\n")
	}
	return s
}

// noteReplacedDir adds a note to the job's output if its directory was replaced after submission.
func (j *Job) noteReplacedDir() {
	old := &j.Assignment.Spec.Batch.Dir
	if j.InCopy || old.Inode == 0 {
		return
	}
	var here entropy.Directory
	err := j.As.Do(func() (err error) { here, err = dirid.Of(old.Path); return err })
	if err == nil && !dirid.Same(old, &here) {
		j.Print(fmt.Sprintf("entropy: %s was replaced after the job was submitted; the job runs in the new directory\n", old.Path))
	}
}

var errOrphaned = errors.New("its " + reasons.Orphaned.String() + " with the attempt of the job that it belonged to, so its files are lost; " +
	"let that job wait for this one, or use sbatch --ship")

// Orphaned reports whether the run's working directory belonged to another job's attempt, and was removed when that
// attempt ended.
func (j *Job) Orphaned() bool {
	return j != nil && j.enclosing != "" && errors.Is(unix.Access(j.enclosing, unix.F_OK), fs.ErrNotExist)
}

// FailOrphan fails a run whose working directory was deleted along with another job's workspace. The failure is
// permanent, because a retry would not find the directory either.
func FailOrphan(c *jobs.Completion) {
	jobdir.Fail(c, errOrphaned.Error())
}
