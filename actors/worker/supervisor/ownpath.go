package supervisor

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/internal/ownpath"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// openView connects the run of a job from sbatch or --here to package ownpath.
func (d *directory) openView(c *jobs.Completion, log *workspace.Log) (err error) {
	it, spec := d.item, &d.item.Assignment.Spec
	if !exported.In(spec) {
		return nil
	}
	job := d.place.jobEnvironment(d.view)
	conf := ownpath.Config{
		As: &it.As, InCopy: !it.inPlace(), Home: job.Account.Home, Temp: d.place.temp, Path: workerPath(),
		Spec: spec, Worker: it.Worker, Workspace: d.place.dir, Project: d.place.plan.Project, Placed: d.placed, Alias: d.place.shared,
		Allowed: it.OwnPath, NoNewPrivs: it.Limits.Tame || d.e.noNewPrivs, Reserved: append(d.e.ownDirs(), filepath.Dir(d.place.setupTemp), d.place.shared),
		Print: func(line string) { d.console.notef(log, "%s", line) },
	}
	if d.place.plan.Setup != nil {
		conf.Built = d.place.plan.Setup.Environment.Dir()
	}
	if it.Assignment.LaunchesFirst() || spec.Actor { // the job runs the worker's program
		self, _ := d.e.ownFile(&it.As) // starting the job reports an error
		conf.Reserved = append(conf.Reserved, self)
	}
	if spec.Image != "" && it.Runtime != nil {
		conf.Reserved = containerPaths(it.Runtime.Args)
	}
	if conf.InCopy {
		if conf.Base, err = d.e.nameAccount(it, job, d.place.setupGroup); err != nil {
			return err
		}
	}
	d.view, err = ownpath.Open(conf, c)
	return viewError(err)
}

// prepareSetup adapts the exported variables of the run of a setup, and checks the paths that the setup names.
func prepareSetup(p *place, inCopy bool, c *jobs.Completion) error {
	it, spec := p.item, &p.item.Assignment.Spec
	spec.Env = exported.ForSetup(spec.Env, &it.As, workerPath())
	if !inCopy || spec.Cwd != p.plan.Setup.Environment.Source() { // activation must see the job's search paths
		return nil
	}
	return viewError(ownpath.PrepareSetup(ownpath.Config{As: &it.As, Home: p.home(),
		Spec: spec, Worker: it.Worker, Workspace: p.dir, Project: p.plan.Project}, spec.Cwd, c))
}

// containerPaths returns the paths in a container that may be mounts, given the operator's arguments for the runtime.
// Below such a path, the runtime would create a mount point on the host.
func containerPaths(args []string) []string {
	paths := []string{filepath.Clean(boxRoot)}
	for _, arg := range args {
		for field := range strings.FieldsFuncSeq(arg, func(c rune) bool { return strings.ContainsRune(`:,="`, c) }) {
			if field == "--volumes-from" {
				return []string{"/"}
			} else if filepath.IsAbs(field) {
				paths = append(paths, filepath.Clean(field))
			}
		}
	}
	return paths
}

func viewError(err error) error {
	switch {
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
	return []string{state, e.jobs, e.homesDir}
}
