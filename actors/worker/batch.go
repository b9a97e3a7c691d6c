package worker

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
)

// batches reports whether the node can run jobs that need [entropy.LabelBatch].
func (n *Node) batches() bool {
	if n.exec == nil {
		return false
	}
	n.exec.mu.Lock()
	defer n.exec.mu.Unlock()
	return n.exec.client != nil && n.exec.client.Hello().Batch
}

// placeBatch lets a batch job run in the submitter's directory if it can, and otherwise leaves it
// its copy. An error says why it has neither.
func (n *Node) placeBatch(a *entropy.Assignment) error {
	b := a.Spec.Batch
	switch {
	case b == nil:
		return nil
	case !n.batches():
		return entropy.Errorf(entropy.CodeUnavailable, "this worker cannot run sbatch jobs until its supervisor has been replaced")
	case b.Copy:
		return nil
	}
	err := n.reach(&b.Dir, a.Submitter)
	switch {
	case err == nil:
		a.Spec.Cwd, a.Spec.Project = b.Dir.Path, nil
	case a.Spec.Project == nil:
		return entropy.Errorf(entropy.CodeInvalid, "the job cannot run in %s: %v; sbatch --ship sends the directory with the job", b.Dir.Path, err)
	}
	return nil
}

// reach returns why a submitter's jobs cannot run in a directory, or nil.
func (n *Node) reach(dir *entropy.Directory, submitter string) error {
	as := n.accounts.like(&entropy.Assignment{Submitter: submitter})
	if n.allow != nil {
		if p, err := n.allow.Policy(); err == nil && !p.AllowsDirectory(dir.Path) {
			return errors.New("the worker's allowlist does not allow that directory")
		}
	}
	return as.Do(func() error {
		here, err := dirid.Of(dir.Path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return errors.New("the worker does not have that directory")
		case errors.Is(err, fs.ErrPermission):
			return errors.New("the job's account on the worker cannot enter that directory (see --run-as)")
		case err != nil:
			return err
		case dir.Inode == 0: // the user has chosen it
			return nil
		case !dirid.Same(dir, &here):
			return errors.New("the worker has another directory with that path")
		}
		if err := as.Access(dir.Path, unix.W_OK|unix.X_OK); err != nil {
			return fmt.Errorf("the job's account on the worker cannot write to that directory: %w (see --run-as)", err)
		}
		return nil
	})
}

// answerProbe writes to a tunnel why no job can run in a directory, or "".
func (n *Node) answerProbe(conn io.WriteCloser, p *entropy.DirectoryProbe) {
	defer conn.Close()
	problem := ""
	if err := n.reach(&p.Dir, p.Submitter); err != nil {
		problem = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(problem) // the control plane may have given up
}
