package supervisor

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/internal/batch"
	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobenv"
	"github.com/entropy-fabric/entropy/actors/worker/internal/ownpath"
	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
	"github.com/entropy-fabric/entropy/internal/files/recipe"
)

// jobEnvironment describes the environment that the run's process or container starts in.
func (p *place) jobEnvironment(view *ownpath.View) *jobenv.Environment {
	it := p.item
	job := &jobenv.Environment{Account: it.As, Unlisted: it.As.Own || it.As.Allotted, ManagedHome: it.As.Allotted,
		Limits: jobenv.Limits(it.Limits), Devices: it.GPUs}
	if it.Assignment.Spec.Image != "" { // a process inherits them
		job.Rlimits = it.inheritance().rlimits()
	}
	if view.Namespace() != 0 { // a setuid program must not trust paths that the submitter has arranged
		job.Limits.Tame = true
	}
	user := p.e.account
	if it.As.UID != 0 {
		user = account{name: it.As.Name, shell: it.As.Shell}
		user.fixShell()
	}
	job.Account.Name, job.Account.Shell, job.Account.Home = user.name, user.shell, p.home()
	return job
}

// nameAccount lets a job's processes look up an account that the worker created, and returns the mount namespace
// to start them in. If the worker cannot mount, the job runs without a name.
func (e *Engine) nameAccount(it *StartItem, job *jobenv.Environment, setupGroup int) (userdb.Namespace, error) {
	if !job.Unlisted || it.Assignment.Spec.Image != "" && !it.Assignment.Guest() {
		return 0, nil
	}
	listed := job.Account
	if job.ManagedHome {
		listed.Home = it.As.Home // all of the account's jobs share the entry, and a guest has another HOME
	}
	namespace, err := e.names.Add(string(it.Assignment.AssignmentID), &listed, setupGroup)
	if isShortage(err) {
		return 0, workerFault(err)
	}
	if was := e.nameless.Swap(err != nil); err != nil && !was {
		e.log.Warn("job accounts have no names, so programs such as ssh and Apptainer fail; run entropy worker doctor", slog.Any("error", err))
	}
	return namespace, nil
}

// environment computes the variables of a run's first process.
type environment struct {
	e     *Engine
	item  *StartItem
	place *place
	job   *jobenv.Environment

	view      *ownpath.View     // nil unless the job is from sbatch or --here
	batch     *batch.Job        // nil unless it is a batch job
	activated map[string]string // the variables set by activating its software environment
}

// environ builds a process's variables from scratch, rather than inheriting the worker's.
func (n *environment) environ() []string {
	spec := n.spec()
	env := make([]string, 0, len(spec.Env)+16)
	paths := []container.Variable{{Name: "TMPDIR", Value: n.place.temp}, {Name: "SHELL", Value: n.job.Account.Shell}}
	if a := &n.item.Assignment; n.job.ManagedHome && (a.Guest() || exported.In(&a.Spec)) { // these jobs may have another HOME
		paths = append(paths, container.Variable{Name: "XDG_CACHE_HOME", Value: n.item.As.Home + "/.cache"})
	}
	// Apptainer passes TMPDIR and the ENTROPY_*_DIR variables on, so it must mount their directories. Links at the own path lead there too.
	if (n.job.Unlisted || n.view.Namespace() != 0) && n.e.jobs != "" {
		paths = append(paths, container.Variable{Name: "APPTAINER_MOUNT", Value: `type=bind,"src=` + n.e.jobs + `","dst=` + n.e.jobs + `"`})
	}
	for _, v := range slices.Concat(jobenv.Login(&n.job.Account), paths, n.e.login) {
		if _, own := spec.Env[v.Name]; !own {
			env = append(env, v.Name+"="+v.Value)
		}
	}
	return n.batch.Environment(n.view.Environment(n.variables(env)))
}

// variables appends the job's own variables and those that Entropy sets. Jobs in containers get them too.
func (n *environment) variables(env []string) []string {
	a := &n.item.Assignment
	for k, v := range n.spec().Env {
		if !ownVariables[k] && !n.job.Devices.Sets(k) {
			env = append(env, k+"="+v)
		}
	}
	env = append(n.projectDefaults(env), n.job.Devices.Environ...)
	env = append(append(env, n.members()...), n.launching()...)
	if a.Spec.Checkpoint != nil {
		env = append(env, envCheckpointDir+"="+checkpoint.At(n.place.dir.Path()).Job())
	}
	return append(env,
		"ENTROPY_JOB_ID="+string(a.JobID),
		fmt.Sprintf("ENTROPY_ATTEMPT=%d", a.Attempt),
		envProgress+"="+n.place.temp+"/"+progressFile,
		envAssignment+"="+string(a.AssignmentID),
		envSpool+"="+n.e.spool.ID(),
		"ENTROPY_INPUT_DIR="+n.place.dir.InputsOrEmpty(a.Spec.CountInputs()),
		"ENTROPY_ARTIFACT_DIR="+n.place.dir.Artifacts())
}

// ownVariables lists the variables that a job cannot override. Some are used to identify its processes.
var ownVariables = map[string]bool{"ENTROPY_JOB_ID": true, envAssignment: true, envSpool: true, envInterpreter: true, "ENTROPY_ATTEMPT": true,
	"ENTROPY_INPUT_DIR": true, "ENTROPY_ARTIFACT_DIR": true, envCheckpointDir: true, envProgress: true,
	envRank: true, envMembers: true, envHosts: true, envHostFile: true, envPort: true, envAddress: true}

// envCheckpointDir is set for jobs that save checkpoints; see package checkpoint.
const envCheckpointDir = "ENTROPY_CHECKPOINT_DIR"

// threadVariables limit the thread pools of numerical libraries.
var threadVariables = []string{"OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "NUMEXPR_NUM_THREADS", "VECLIB_MAXIMUM_THREADS",
	"NUMBA_NUM_THREADS", "RAYON_NUM_THREADS", "POLARS_MAX_THREADS"}

// envEnvironment is the variable that holds the directory that a job's setup installs into. Only jobs with a setup have it.
const envEnvironment = "ENTROPY_ENV_DIR"

// projectDefaults appends the variables that a job with a project, a setup or a pool gets unless it sets them.
func (n *environment) projectDefaults(env []string) []string {
	a := &n.item.Assignment
	if a.Spec.Project == nil && a.Spec.Setup == nil && a.Spec.Here == nil && a.Spec.Pool == nil {
		return env
	}
	cpus := a.Resources[entropy.ResourceCPU]
	if a.Spec.Pool != nil && !a.Spec.Pool.OwnFiles {
		cpus = max(cpus, entropy.Unit)
	}
	given := n.spec().Env
	defaults := map[string]string{"PYTHONUNBUFFERED": "1"}
	// Skip the defaults if the job sets OMP_NUM_THREADS, because the other variables would override it.
	if _, own := given[threadVariables[0]]; !own && cpus > 0 {
		for _, name := range threadVariables {
			defaults[name] = strconv.FormatInt(int64((cpus+entropy.Unit-1)/entropy.Unit), 10)
		}
	}
	if p := n.place.plan.Setup; p != nil {
		dir := p.Environment.Dir()
		for marker, name := range map[string]string{"pyvenv.cfg": "VIRTUAL_ENV", "conda-meta": "CONDA_PREFIX"} {
			if _, err := os.Lstat(dir + "/" + marker); err == nil {
				defaults[name] = dir
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(defaults)) {
		if _, own := given[name]; !own {
			env = append(env, name+"="+defaults[name])
		}
	}
	return env
}

// spec returns the job's spec, extended with the variables of the environment that its setup built. The
// environment's bin directory comes first in PATH.
func (n *environment) spec() *entropy.JobSpec {
	spec := &n.item.Assignment.Spec
	if n.place.plan.Setup == nil {
		return spec
	}
	changed := *spec
	changed.Setup, changed.Env = nil, make(map[string]string, len(spec.Env)+1)
	maps.Copy(changed.Env, spec.Env)
	exported.Deactivate(changed.Env, spec)
	changed.Env[envEnvironment] = n.place.plan.Setup.Environment.Dir()
	changed.Env["PATH"] = n.place.plan.Setup.Environment.Dir() + "/bin:" + searchPath(spec)
	changed.Env[recipe.ProjectVariable] = cmp.Or(n.place.shared, n.view.Path(), n.place.dir.Scratch()) // MPI launchers copy it to other hosts
	maps.Copy(changed.Env, n.activated)
	return &changed
}
