package supervisor

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

// batchProgram returns the program that runs the script.
func (r *run) batchProgram(spec *entropy.JobSpec) (program, error) {
	argv, env := append([]string{filepath.Join(r.dir.Inputs(), spec.Command[0])}, spec.Command[1:]...), r.environment()
	if len(r.batch.job.Nodes) > 1 {
		if err := r.item.As.Do(func() error { return r.batch.job.RecordEnvironment(env) }); err != nil {
			return program{}, workerFault(err)
		}
	}
	var settings []string
	if mask, differs := r.batchUmask(); differs {
		settings = append(settings, fmt.Sprintf("%s=%04o", propagate.Umask, mask))
	}
	if limit, ok := propagate.StackOf(spec.Batch.Variables); ok {
		if usual := r.inheritance(); usual == nil || usual.Limits[unix.RLIMIT_STACK].Soft != limit {
			settings = append(settings, fmt.Sprintf("%s=%d", propagate.Stack, limit))
		}
	}
	if len(settings) > 0 { // most jobs can skip this extra exec
		argv, env = r.batch.job.Propagating(argv), append(env, settings...)
	}
	return program{argv[0], argv, env}, nil
}

// inheritance returns the umask and the limits that the run's process starts with, or nil if they are unknown.
func (r *run) inheritance() *Inheritance {
	if r.item.Inherits != nil {
		return r.item.Inherits
	}
	return inheritanceOf(os.Getpid())
}

// batchUmask returns the job's umask if it may differ from the worker's, and otherwise 0.
//
// The job normally gets the submitter's umask. The exception is a temporary account that runs in the submitter's directory: the
// submitter and the next attempt use other accounts, so the job's files are made as writable as the directory.
func (r *run) batchUmask() (mask fs.FileMode, differs bool) {
	if r.item.As.Own && !r.item.inCopy() {
		info, err := os.Stat(r.workdir())
		if err != nil {
			return 0, false
		}
		return 0o022 &^ info.Mode().Perm(), true
	}
	own, ok := propagate.UmaskOf(r.item.Assignment.Spec.Batch.Variables)
	if usual := r.inheritance(); !ok || usual != nil && usual.Umask == own {
		return 0, false
	}
	return fs.FileMode(own), true
}

// noteReplacedDir adds a note to the job's output if its directory was replaced after submission.
func (r *run) noteReplacedDir() {
	old := &r.item.Assignment.Spec.Batch.Dir
	if r.item.inCopy() || old.Inode == 0 {
		return
	}
	var here entropy.Directory
	err := r.item.As.Do(func() (err error) { here, err = dirid.Of(old.Path); return err })
	if err == nil && !dirid.Same(old, &here) {
		r.batch.files.writeStderr(fmt.Sprintf("entropy: %s was replaced after the job was submitted; the job runs in the new directory\n", old.Path))
	}
}
