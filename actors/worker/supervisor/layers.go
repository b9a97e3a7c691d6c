package supervisor

import (
	"context"
	"log/slog"
	"os"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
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
	var userns *os.File
	var err error
	if as.UID != 0 {
		if userns, err = r.e.children.mapOwner(as.UID, as.GID); err == nil {
			defer userns.Close()
		}
	}
	if err == nil {
		err = r.dir.Mount(p, as.UID, as.GID, userns)
	}
	if err == nil {
		return nil
	}
	r.e.noOverlay.Do(func() {
		r.e.log.Warn("cannot mount cached inputs; jobs get copies instead", slog.Any("error", err))
	})
	if err := r.dir.Fill(context.Background(), p, p.MountWorkdir, p.MountInputs); err != nil {
		return err
	}
	if p.MountWorkdir, p.MountInputs = false, false; as.UID == 0 {
		return nil
	}
	return r.dir.Chown(as.UID, as.GID, true)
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
