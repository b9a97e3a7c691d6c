package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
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
		r.mounted = time.Now()
		return nil
	}
	r.e.noOverlay.Do(func() {
		r.e.log.Warn("cannot mount this job's cached files, so it gets copies; further cases are not logged",
			slog.String("job_id", string(r.item.Assignment.JobID)), slog.Any("error", err))
	})
	err = r.dir.Fill(context.Background(), p, p.MountWorkdir, p.MountInputs)
	if err == nil && as.UID != 0 {
		err = r.dir.Chown(as.UID, as.GID, true)
	}
	if err == nil {
		p.MountWorkdir, p.MountInputs = false, false
	}
	return err
}

// moveTemp puts TMPDIR into a workspace that will be mounted, because files cannot be renamed between mounts. In a
// container, each directory is a separate mount anyway.
func (r *run) moveTemp() error {
	if !r.plan.MountWorkdir || r.item.Assignment.Spec.Image != "" {
		return nil
	}
	temp, err := r.e.root.MakeInnerTemp(r.item.Assignment.AssignmentID)
	if as := &r.item.As; err == nil && as.UID != 0 {
		err = r.e.root.GiveTemp(temp, as.UID, as.GID)
	}
	if err != nil {
		return err
	}
	r.temp = temp
	return r.writeHosts()
}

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
	case r.item.Assignment.Spec.Actor && r.temp != r.setupTemp && !sees(initProcess, at): // the agent writes to its TMPDIR
		return errors.Join(errors.New("the worker has a private mount namespace"), r.dir.Unmount())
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

// unmountLayers copies the run's artifacts out of its overlays, and unmounts them.
func (r *run) unmountLayers(x *spool.Exit) {
	if !r.plan.MountWorkdir && !r.plan.MountInputs {
		return
	}
	if err := r.dir.Retain(&r.plan, x.Files); err != nil {
		r.e.log.Warn("cannot copy artifacts out of an overlay; it stays mounted until they are uploaded", slog.Any("error", err))
		return
	}
	if err := r.dir.Unmount(); err != nil {
		r.e.log.Warn("cannot remove an overlay yet", slog.Any("error", err))
	}
}
