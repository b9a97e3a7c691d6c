package worker

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/transfer"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// prepare downloads an assignment's inputs, and the checkpoint that it resumes from, into its workspace.
// Errors are retryable, except those with CodeInvalid.
func (n *Node) prepare(ctx context.Context, a *jobs.Assignment) (err error) {
	if a.Spec.NeedsTrees() || len(a.Spec.Inputs)+len(a.Checkpoints) > 0 {
		if transfer.Delay(ctx); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	release, err := n.reserveCopies(&a.Spec)
	if err != nil {
		return err
	}
	defer release()
	if stdin, others := a.Spec.SplitStdin(); stdin != nil {
		if err := n.fetchStdin(ctx, a, stdin); err != nil {
			return fmt.Errorf("standard input: %w", err)
		}
		a = new(*a)
		a.Spec.Inputs = others
	}
	if a.Spec.NeedsTrees() || n.mounts(&a.Spec) {
		err = n.fetchLayers(ctx, a)
	} else if len(a.Spec.Inputs) > 0 {
		err = n.fetchInputs(ctx, a)
	}
	if err == nil {
		if hung := n.checkInterpreter(a); !committed(ctx) { // otherwise the job waits in its slot, which costs no attempt
			err = hung
		}
	}
	if err != nil || len(a.Checkpoints) == 0 || a.Spec.Checkpoint == nil || a.Spec.Handler != "" {
		return err
	}
	return n.restore(ctx, a)
}

// fetchStdin copies a job's standard input into its workspace.
func (n *Node) fetchStdin(ctx context.Context, a *jobs.Assignment, stdin *entropy.Input) error {
	d, err := n.makeDir(a)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(d.Path())
	if err != nil {
		return err
	}
	defer root.Close()
	return n.fetchInput(ctx, []inputPlace{{dir: d.Path(), root: root}}, stdin)
}

// fetchInputs copies a job's inputs into its input directory, and also into its working directory if that is a
// fresh one. The two copies are independent, so the job can move, modify or remove one and still has the other.
// Errors are retryable, except those with CodeInvalid.
func (n *Node) fetchInputs(ctx context.Context, a *jobs.Assignment) error {
	d, err := n.makeDir(a)
	if err != nil {
		return err
	}
	if err := os.Mkdir(d.Inputs(), 0o700); err != nil && !os.IsExist(err) {
		return fmt.Errorf("make input directory: %w", err)
	}
	places := []inputPlace{{dir: d.Inputs()}}
	if a.Spec.Handler == "" && a.Spec.Cwd == "" { // never overwrite files in a directory that the user chose
		places = append(places, inputPlace{dir: d.Scratch(), own: true})
	}
	for i := range places {
		p := &places[i]
		if p.root, err = os.OpenRoot(p.dir); err != nil {
			return fmt.Errorf("open input directory: %w", err)
		}
		defer p.root.Close()
	}
	for _, in := range a.Spec.Inputs {
		if err := n.fetchInput(ctx, places, &in); err != nil {
			return fmt.Errorf("input %s: %w", in.Path, err)
		}
	}
	return nil
}

// dirOf returns the workspace of an assignment, which its executor owns.
func (n *Node) dirOf(a *jobs.Assignment) workspace.Dir {
	if a.Spec.Handler != "" {
		return n.handlers.root.Dir(a.AssignmentID)
	}
	return n.exec.root.Dir(a.AssignmentID)
}

// makeDir makes the workspace of an assignment that has not started.
func (n *Node) makeDir(a *jobs.Assignment) (workspace.Dir, error) {
	if a.Spec.Handler != "" {
		return n.handlers.workspace(a.AssignmentID)
	}
	d := n.dirOf(a)
	return d, d.Make()
}

// dropDir removes the workspace of an assignment that will not start here.
func (n *Node) dropDir(a *jobs.Assignment) {
	if a.Spec.Handler != "" {
		n.handlers.remove([]spool.Decision{{AssignmentID: a.AssignmentID}})
		return
	}
	if err := n.dirOf(a).Remove(); err != nil {
		n.log.Warn("cannot remove a workspace", slog.Any("error", err))
	}
}

// inputPlace is a directory that inputs are copied to.
type inputPlace struct {
	dir  string
	root *os.Root
	own  bool // make every file writable, regardless of its original mode
}

// fetchInput copies one input from the cache. It does not use a link, because the job may modify the file.
func (n *Node) fetchInput(ctx context.Context, places []inputPlace, in *entropy.Input) error {
	if !jobs.LocalPath(in.Path) {
		return entropy.Errorf(entropy.CodeInvalid, "%q is not a relative path", in.Path)
	}
	if in.Dir {
		for _, p := range places {
			if err := p.root.MkdirAll(filepath.FromSlash(in.Path), 0o755); err != nil {
				return err
			}
		}
		return nil
	}
	cached, release, err := n.cache.File(ctx, in.SHA256, in.Size, n.openBlob)
	if err != nil {
		return err
	}
	defer release()
	for _, p := range places {
		if err := p.copy(cached, in); err != nil {
			return err
		}
	}
	return nil
}

func (p *inputPlace) copy(cached string, in *entropy.Input) error {
	if dir := path.Dir(in.Path); dir != "." {
		if err := p.root.MkdirAll(filepath.FromSlash(dir), 0o755); err != nil {
			return err
		}
	}
	mode := fs.FileMode(in.Mode) & 0o777
	mode = cmp.Or(mode, 0o644)
	if p.own {
		mode |= 0o200
	}
	if err := p.root.Remove(in.Path); err != nil && !os.IsNotExist(err) { // an interrupted fetch may have left it
		return err
	}
	return tree.CopyFile(cached, filepath.Join(p.dir, in.Path), uint32(mode))
}
