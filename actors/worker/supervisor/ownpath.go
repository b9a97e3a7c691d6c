package supervisor

import (
	"errors"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/internal/ownpath"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// openView connects the run of a job from sbatch or --here to package ownpath.
func (r *run) openView(c *entropy.Completion, log *workspace.Log) (err error) {
	it, spec := &r.item, &r.item.Assignment.Spec
	if !exported.In(spec) {
		return nil
	}
	job := r.jobEnvironment()
	conf := ownpath.Config{
		Local: exported.Local{As: &it.As, InCopy: !it.inPlace(), Home: job.Account.Home, Temp: r.temp, Path: workerPath()},
		Spec:  spec, Worker: it.Worker, Workspace: r.dir, Project: r.plan.Project, Placed: r.placed, Alias: r.shared, Aside: "entropy-outside",
		Allowed: it.OwnPath, NoNewPrivs: it.Limits.Tame || r.e.noNewPrivs, Reserved: append(r.e.ownDirs(), filepath.Dir(r.setupTemp), r.shared),
		Print: func(line string) { r.notef(log, "%s", line) },
	}
	if r.plan.Setup != nil {
		conf.Built = r.plan.Setup.Environment.Dir()
	}
	if it.As.Allotted {
		conf.LastingHome = it.As.Home
	} else if !it.As.Own && conf.Home != r.temp {
		conf.LastingHome = conf.Home
	}
	if spec.Batch != nil {
		conf.Aside = batch.Source(&it.Assignment).Aside + "/outside"
	}
	if it.Assignment.LaunchesFirst() || spec.Actor { // the job runs the worker's program
		self, _ := r.e.ownFile(&it.As) // starting the job reports an error
		conf.Reserved = append(conf.Reserved, self)
	}
	if conf.InCopy {
		if conf.Base, err = r.e.nameAccount(it, job, r.setupGroup); err != nil {
			return err
		}
	}
	switch r.view, err = ownpath.Open(conf, c); {
	case errors.Is(err, ownpath.ErrStale):
		return errSetupFailed
	case err != nil:
		return workerFault(err)
	}
	return nil
}

// ownDirs returns the directories that hold the worker's state, workspaces and homes.
func (e *Engine) ownDirs() []string {
	state, _ := filepath.Abs(e.parent.state) // the engine has opened it
	if e.jobs == "" {
		return []string{state}
	}
	return []string{state, e.jobs, guards.Guards{Jobs: e.jobs}.Homes()}
}
