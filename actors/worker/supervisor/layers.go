package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// readPlan loads the workspace's plan, which lists the cached file trees (layers) that hold the job's project and
// inputs.
func (p *place) readPlan() (err error) {
	if spec := &p.item.Assignment.Spec; spec.HasInputs() || spec.NeedsTrees() {
		p.plan, err = p.dir.Plan()
	}
	if p.reusesCopy = p.plan.MountWorkdir && p.plan.Inputs == "" && p.item.array() != "" && p.item.As.Worker() && !workspace.CanMount(); p.reusesCopy {
		p.plan.MountWorkdir = false
	}
	return err
}

// mountLayers mounts the job's cached project and inputs as overlays, unless the agent has already copied them into the
// workspace. If mounting fails, it copies them instead.
func (p *place) mountLayers() (err error) {
	plan, as := &p.plan, &p.item.As
	if p.reusesCopy {
		p.project, err = p.e.copies.fill(p.dir, plan, p.item.array())
		return err
	}
	if !plan.MountWorkdir && !plan.MountInputs {
		return nil
	}
	if plan.MountWorkdir {
		p.upper, _ = os.OpenRoot(p.dir.Scratch()) // without it, the search for changes reads the whole project
	}
	if err = p.mount(plan); err == nil {
		p.mounted = time.Now()
		return nil
	}
	p.e.noOverlay.Do(func() {
		p.e.log.Warn("cannot mount this job's cached files, so it gets copies; further cases are not logged",
			slog.String("job_id", string(p.item.Assignment.JobID)), slog.Any("error", err))
	})
	err = p.dir.Fill(context.Background(), plan, plan.MountWorkdir, plan.MountInputs)
	if err == nil && as.UID != 0 {
		err = p.dir.Chown(as.UID, as.GID, true)
	}
	if err == nil {
		plan.MountWorkdir, plan.MountInputs = false, false
	}
	return err
}

// touched returns the paths outside which the working directory still has the job's layers, or nil if that is not known.
func (p *place) touched() map[string]bool {
	if p.project != nil {
		return p.project.touched(p.dir.Scratch())
	}
	return workspace.Touched(p.upper, &p.plan)
}

// moveTemp puts TMPDIR into a workspace that will be mounted, because files cannot be renamed between mounts. In a
// container, each directory is a separate mount anyway.
func (p *place) moveTemp() error {
	if !p.plan.MountWorkdir || p.item.Assignment.Spec.Image != "" {
		return nil
	}
	temp, err := p.e.root.MakeInnerTemp(p.item.Assignment.AssignmentID)
	if as := &p.item.As; err == nil && as.UID != 0 {
		err = p.e.root.GiveTemp(temp, as.UID, as.GID)
	}
	if err != nil {
		return err
	}
	p.temp = temp
	return p.writeHosts()
}

// mount mounts a plan's overlays, provided that all processes that need them can see them.
func (p *place) mount(plan *workspace.Plan) error {
	if err := p.e.mount(p.dir, plan, p.item.As.UID, p.item.As.GID); err != nil {
		return err
	}
	at := p.dir.Inputs()
	if plan.MountWorkdir {
		at = p.dir.Path()
	}
	switch rt := p.item.Runtime; {
	case p.item.Assignment.Spec.Image != "" && rt != nil && !runtimeSees(rt, at):
		return errors.Join(fmt.Errorf("%s does not see the worker's mounts", rt.Kind), p.dir.Unmount())
	case p.item.Assignment.Spec.Actor && p.temp != p.setupTemp && !sees(initProcess, at): // the agent writes to its TMPDIR
		return errors.Join(errors.New("the worker has a private mount namespace"), p.dir.Unmount())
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
func (p *place) unmountLayers(x *spool.Exit) {
	if p.upper != nil {
		defer p.upper.Close() // a second call does nothing
	}
	if !p.plan.MountWorkdir && !p.plan.MountInputs {
		return
	}
	if err := p.dir.Retain(&p.plan, x.Files); err != nil {
		p.e.log.Warn("cannot copy artifacts out of an overlay; it stays mounted until they are uploaded", slog.Any("error", err))
		return
	}
	if err := p.dir.Unmount(); err != nil {
		p.e.log.Warn("cannot remove an overlay yet", slog.Any("error", err))
	}
}
