package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	filetree "github.com/entropy-fabric/entropy/internal/files/tree"
)

// readPlan loads the workspace's plan, which lists the cached file trees (layers) that hold the job's project and
// inputs.
func (r *run) readPlan() (err error) {
	if spec := &r.item.Assignment.Spec; spec.HasInputs() || spec.NeedsTrees() {
		r.plan, err = r.dir.Plan()
	}
	return err
}

// mountLayers mounts the job's cached project and inputs as overlays, unless the agent has already copied them into the
// workspace. If mounting fails, it copies them instead.
func (r *run) mountLayers() error {
	p, as := &r.plan, &r.item.As
	if !p.MountWorkdir && !p.MountInputs {
		return nil
	}
	err := r.mount(p)
	if err == nil {
		return nil
	}
	r.e.noOverlay.Do(func() {
		r.e.log.Warn("cannot mount cached inputs; jobs get copies instead", slog.Any("error", err))
	})
	rest := *p // the input directory alone may still be mounted or linked
	rest.MountWorkdir, rest.MountInputs = false, p.MountInputs && errors.Is(err, errPrivateMounts)
	link := p.MountInputs && !rest.MountInputs && r.canLinkInputs()
	err = r.dir.Fill(context.Background(), p, p.MountWorkdir, p.MountInputs && !rest.MountInputs && !link)
	if err == nil && as.UID != 0 {
		err = r.dir.Chown(as.UID, as.GID, true)
	}
	if err != nil {
		return err
	}
	if link { // after Chown, which would change the owner of the cache's files
		if err := r.linkInputs(); err != nil {
			return fmt.Errorf("link the job's inputs: %v", err) //nolint:errorlint // not a shortage to retry, since Chown must not run again
		}
	}
	*p = rest
	return r.mountLayers()
}

var errPrivateMounts = errors.New("the worker has a private mount namespace, so a restarted agent would not see a job's checkpoints")

// mount mounts a plan's overlays, provided that all processes that need them can see them.
func (r *run) mount(p *workspace.Plan) error {
	if err := r.e.mount(r.dir, p, r.item.As.UID, r.item.As.GID); err != nil {
		return err
	}
	at := r.dir.Inputs()
	if p.MountWorkdir {
		at = r.dir.Path()
	}
	switch rt := r.item.Runtime; {
	case r.item.Assignment.Spec.Image != "" && rt != nil && !runtimeSees(rt, at):
		return errors.Join(fmt.Errorf("%s does not see the worker's mounts", rt.Kind), r.dir.Unmount())
	case p.Durable && p.MountWorkdir && !sees(initProcess, at):
		return errors.Join(errPrivateMounts, r.dir.Unmount())
	}
	return nil
}

// mount mounts a plan's overlays for an account. A uid of 0 means the worker's.
func (e *Engine) mount(d workspace.Dir, p *workspace.Plan, uid, gid int) error {
	if !workspace.CanMount() {
		return errors.New("the worker is not root with CAP_SYS_ADMIN on Linux")
	}
	if uid == 0 {
		return d.Mount(p, 0, 0, nil)
	}
	userns, err := e.children.mapOwner(uid, gid)
	if err != nil {
		return err
	}
	defer userns.Close()
	return d.Mount(p, uid, gid, userns)
}

// canLinkInputs reports whether the input directory may consist of hard links into the cache. That is so for a
// container, which gets the directory read-only, if its user can read the worker's files.
func (r *run) canLinkInputs() bool {
	if r.item.Assignment.Spec.Image == "" || r.item.Assignment.Spec.Cwd != "" { // --cwd could expose the workspace for writing
		return false
	}
	m, err := r.plan.Inputs.Manifest()
	private := func(e filetree.Entry) bool { return e.Kind == filetree.File && (e.Mode>>6|4)&^e.Mode&5 != 0 } // others lack the owner's r or x
	return err == nil && (r.item.As.UID == 0 || !slices.ContainsFunc(m.Entries, private))
}

func (r *run) linkInputs() error {
	m, err := r.plan.Inputs.Manifest()
	if err != nil {
		return err
	}
	return filetree.HardLink(m.Entries, r.plan.Inputs.Files(), r.dir.Inputs())
}

// unmountLayers copies the run's artifacts out of its overlays, and unmounts them.
func (r *run) unmountLayers(x *spool.Exit) {
	if !r.plan.MountWorkdir && !r.plan.MountInputs {
		return
	}
	if err := r.dir.Retain(&r.plan, x.Files); err != nil {
		r.e.log.Warn("cannot copy artifacts out of an overlay; it stays mounted until they are uploaded", slog.Any("error", err))
		return
	}
	if r.plan.Durable && r.plan.MountWorkdir {
		return // the agent may be saving a checkpoint; removing the workspace unmounts it
	}
	if err := r.dir.Unmount(); err != nil {
		r.e.log.Warn("cannot remove an overlay yet", slog.Any("error", err))
	}
}
