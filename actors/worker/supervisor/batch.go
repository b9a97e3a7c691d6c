package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/worker/internal/step"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

// batch holds the extra state of a run whose job was submitted as a Slurm-style batch job ([entropy.Batch]). If the
// agent has set the spec's Cwd, the job runs in the submitter's directory. Otherwise it runs in a private copy of that
// directory.
type batch struct {
	job       step.Job
	variables map[string]string // the SLURM_ variables
	login     bool              // the script runs in a Bash login shell
	files     batchFiles
	enclosing string // see workspace.Enclosing

	stop    chan struct{} // ends watchBatch
	watcher sync.WaitGroup
}

const (
	// batchPoll is the interval for copying the output files to the logs and checking for a requeue request.
	batchPoll = 200 * time.Millisecond
	// earliestWarning is the minimum delay before the signal requested with --signal is sent, so that the script can
	// install its handler.
	earliestWarning = 5 * time.Second
)

var errOrphaned = errors.New("its working directory was deleted with the attempt of the job that it belonged to, so its files are lost; " +
	"let that job wait for this one, or use sbatch --ship")

// orphaned reports whether the run's working directory belonged to another job's attempt, and was removed when that
// attempt ended.
func (b *batch) orphaned() bool {
	return b.enclosing != "" && errors.Is(unix.Access(b.enclosing, unix.F_OK), fs.ErrNotExist)
}

// failOrphan fails a run whose working directory was deleted along with another job's workspace. The failure is
// permanent, because a retry would not find the directory either.
func failOrphan(c *entropy.Completion) {
	c.Outcome, c.Reason, c.Message, c.Permanent = entropy.OutcomeFailed, entropy.ReasonArtifact, errOrphaned.Error(), true
}

// batchSource describes where the files come from when a batch job runs in a copy of the submitter's directory.
func batchSource(a *entropy.Assignment) jobdir.Source {
	b := a.Spec.Batch
	s := jobdir.Source{Dir: b.Dir, Host: b.Variables["SLURM_SUBMIT_HOST"], Script: a.Spec.Command[0], Aside: shipped.AsideDir(numberOr(a.Number, a.JobID))}
	if origin := b.Variables[shipped.OriginVariable]; origin != "" {
		s.OldPaths = strings.Split(origin, "\n")
	}
	s.Staged.Contains = func(name string) bool { return slurm.ResultDepth(name) > 0 }
	for _, d := range shipped.Dependencies(&a.Spec) {
		s.Staged.Dirs = append(s.Staged.Dirs, d.Into)
	}
	if len(s.Staged.Dirs) > 0 {
		s.Staged.Root = slurm.ResultRoot(s.Staged.Dirs[0])
	}
	return s
}

// beginBatch prepares the commands, the variables and the files of a batch job.
func (r *run) beginBatch(b *slot, c *entropy.Completion) error {
	a := &r.item.Assignment
	if a.Spec.Batch == nil {
		return nil
	}
	state := &batch{job: r.batchJob(), enclosing: workspace.Enclosing(a.Spec.Cwd), stop: make(chan struct{})}
	state.variables = r.slurmVariables(&state.job)
	program, err := r.e.ownFile(&r.item.As)
	if err == nil {
		err = r.item.As.Do(func() error { return cmp.Or(state.job.Create(program), r.writeLocalHostFiles(), r.prepareLogin(state)) })
	}
	if err == nil && r.item.inCopy() {
		err = r.item.As.Do(func() error { return r.mergeResults(c) })
	}
	if err != nil {
		return workerFault(fmt.Errorf("prepare the batch job: %w", err))
	}
	r.mu.Lock()
	r.batch = state
	r.mu.Unlock()
	if a.Guest() {
		return nil
	}
	if state.orphaned() {
		return errOrphaned
	}
	if err := r.item.As.Do(func() error { return r.openBatchFiles(b) }); err != nil {
		return err
	}
	r.noteReplacedDir()
	state.watcher.Go(r.watchBatch)
	return nil
}

// batchJob describes the run for srun and scontrol.
func (r *run) batchJob() step.Job {
	a := &r.item.Assignment
	j := step.Job{Dir: r.temp + "/slurm", Rank: a.Rank, Workdir: cmp.Or(r.shared, r.workdir()), Copy: r.item.inCopy(), NoRequeue: a.Spec.Retry.NoRetry}
	j.Devices = r.item.GPUs.Environ
	whole := func(n entropy.Amount) int { return int((n + entropy.Unit - 1) / entropy.Unit) }
	node := step.Node{Name: string(r.item.Worker), CPUs: max(1, whole(a.Resources[entropy.ResourceCPU])), GPUs: len(a.GPUs)}
	for i := range a.Places {
		p := &a.Places[i]
		j.Nodes = append(j.Nodes, step.Node{Name: string(p.Worker), Address: p.Address, CPUs: max(1, whole(p.CPUs)), GPUs: node.GPUs})
	}
	if len(j.Nodes) == 0 {
		j.Nodes = []step.Node{node}
	} else {
		j.Pass = r.temp + "/" + passFile
	}
	return j
}

// slurmVariables returns the variables that Slurm gives a batch script.
func (r *run) slurmVariables(j *step.Job) map[string]string {
	a, b := &r.item.Assignment, r.item.Assignment.Spec.Batch
	names, cpus := make([]string, len(j.Nodes)), make([]int, len(j.Nodes))
	for i, n := range j.Nodes {
		names[i], cpus[i] = n.Name, n.CPUs
	}
	id, list, count := numberOr(a.Number, a.JobID), slurm.CompressHosts(names), strconv.Itoa(len(names))
	v := map[string]string{"SLURM_JOB_ID": id, "SLURM_JOBID": id, "SLURM_JOB_NAME": a.Spec.Name, "SLURM_JOB_USER": b.User,
		"SLURM_JOB_UID": strconv.Itoa(cmp.Or(r.item.As.UID, os.Getuid())), "SLURM_JOB_GID": strconv.Itoa(cmp.Or(r.item.As.GID, os.Getgid())),
		"SLURM_JOB_PARTITION": cmp.Or(a.Spec.Queue, entropy.DefaultQueue), "SLURM_CLUSTER_NAME": "entropy",
		"SLURM_JOB_NODELIST": list, "SLURM_NODELIST": list, "SLURM_JOB_NUM_NODES": count, "SLURM_NNODES": count, "SLURMD_NODENAME": names[j.Rank],
		"SLURM_CPUS_ON_NODE": strconv.Itoa(cpus[j.Rank]), "SLURM_JOB_CPUS_PER_NODE": slurm.Repeats(cpus),
		"SLURM_NODEID": "0", "SLURM_PROCID": "0", "SLURM_LOCALID": "0", "SLURM_GTIDS": "0", "SLURM_PRIO_PROCESS": "0"}
	maps.Copy(v, b.Variables)
	tasks := max(1, slurm.Repeated(v["SLURM_TASKS_PER_NODE"], 0)) // a retry or a clone may have other resources than sbatch asked for
	if v["SLURM_CPUS_PER_TASK"] != "" && a.Spec.Resources[entropy.ResourceCPU] > 0 {
		v["SLURM_CPUS_PER_TASK"] = strconv.Itoa(max(1, cpus[0]/tasks))
	}
	if size := a.Spec.Resources[entropy.ResourceMemory] / entropy.Unit >> 20; v["SLURM_MEM_PER_NODE"] != "" && size > 0 {
		v["SLURM_MEM_PER_NODE"] = strconv.FormatInt(int64(size), 10)
	}
	if below, err := filepath.Rel(b.Dir.Path, v["SLURM_SUBMIT_DIR"]); j.Copy && err == nil && filepath.IsLocal(below) {
		v["SLURM_SUBMIT_DIR"] = filepath.Join(j.Workdir, below)
	}
	if m := a.Spec.Array; m != nil {
		v["SLURM_ARRAY_JOB_ID"], v["SLURM_ARRAY_TASK_ID"] = numberOr(m.Number, m.Of), strconv.Itoa(m.Index)
	} else if index, retried := a.Spec.Env[entropy.EnvIndex]; retried { // a retried array member is no longer part of the array
		v["SLURM_ARRAY_JOB_ID"], v["SLURM_ARRAY_TASK_ID"] = id, index
	}
	if number := slurm.RetriedArray(&a.Spec); number != "" {
		v[slurm.ArrayJobID] = number
	}
	if a.Restarts > 0 {
		v["SLURM_RESTART_COUNT"] = strconv.Itoa(a.Restarts)
	}
	if len(a.GPUs) > 0 {
		indexes := make([]string, len(a.GPUs))
		for i, g := range a.GPUs {
			indexes[i] = strconv.Itoa(g.Index)
		}
		v["SLURM_JOB_GPUS"], v["SLURM_GPUS_ON_NODE"] = strings.Join(indexes, ","), strconv.Itoa(len(indexes))
	}
	return v
}

func numberOr(number uint64, id entropy.JobID) string {
	if number == 0 {
		return string(id)
	}
	return strconv.FormatUint(number, 10)
}

// mpiWithoutSlurm keeps mpirun from using Slurm's libraries and daemons when it sees the SLURM_ variables.
var mpiWithoutSlurm = []variable{{"OMPI_MCA_ras", "^slurm"}, {"OMPI_MCA_plm", "^slurm"},
	{"PRTE_MCA_ras", "^slurm"}, {"PRTE_MCA_plm", "^slurm"}, {"HYDRA_RMK", "user"}}

// writeLocalHostFiles tells mpirun how many tasks a batch job with one node has.
func (r *run) writeLocalHostFiles() error {
	a := &r.item.Assignment
	if len(a.Places) > 0 {
		return nil
	}
	return errors.Join(os.WriteFile(r.temp+"/"+mpiHosts, fmt.Appendf(nil, "localhost slots=%d\n", slotsOf(a, 0)), 0o644),
		os.WriteFile(r.temp+"/"+mpichHosts, fmt.Appendf(nil, "localhost:%d\n", slotsOf(a, 0)), 0o644))
}

// mpiVariables returns the settings of mpirun for a batch job. For a multi-node job, [run.launching] adds further settings.
func (r *run) mpiVariables() []variable {
	if len(r.item.Assignment.Places) > 0 {
		return mpiWithoutSlurm
	}
	hosts := r.temp + "/" + mpiHosts
	return append([]variable{{"OMPI_MCA_orte_default_hostfile", hosts}, {"PRTE_MCA_prte_default_hostfile", hosts},
		{"OMPI_MCA_hwloc_base_binding_policy", "none"}, {"PRTE_MCA_hwloc_default_binding_policy", "none"},
		{"HYDRA_HOST_FILE", r.temp + "/" + mpichHosts}}, mpiWithoutSlurm...)
}

// batchEnvironment turns the environment of an ordinary run into that of a batch job.
func (r *run) batchEnvironment(list []string) []string {
	if r.batch == nil {
		return list
	}
	env, given := make(map[string]string, len(list)+32), r.item.Assignment.Spec.Env
	for _, entry := range list {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	for _, name := range []string{"RANK", "LOCAL_RANK", "NODE_RANK", "WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT"} { // they would be wrong for srun's tasks
		if _, own := given[name]; !own {
			delete(env, name)
		}
	}
	for _, v := range r.mpiVariables() {
		env[v.name] = cmp.Or(env[v.name], v.value)
	}
	maps.Copy(env, r.batch.variables)
	// These internal variables are hidden from the job.
	for _, name := range []string{propagate.Umask, propagate.Stack, dirid.ParentsVariable,
		shipped.DeclinedVariable, shipped.TimeVariable, shipped.OriginVariable} {
		delete(env, name)
	}
	env["ENVIRONMENT"], env["HOSTNAME"] = "BATCH", env["SLURMD_NODENAME"]
	if !r.mayUse(env["TMPDIR"], unix.W_OK) {
		env["TMPDIR"] = r.temp
	}
	path := r.batch.job.Bin() + ":" + env["PATH"]
	if r.item.inCopy() { // the submitter's paths may not exist here
		path += ":" + cmp.Or(os.Getenv("PATH"), DefaultPath)
	}
	if !r.mayUse(env["HOME"], 0) || r.item.inCopy() && !r.mayUse(env["HOME"], unix.W_OK) {
		env["HOME"] = r.home()
	}
	env["PATH"], env["PWD"], env[step.EnvDir] = path, r.batch.job.Workdir, r.batch.job.Dir
	if r.batch.login {
		env["ENTROPY_BASH_ENV"], env["BASH_ENV"] = env["BASH_ENV"], r.batch.job.Dir+"/"+loginFile
	}
	list = list[:0]
	for name, value := range env {
		list = append(list, name+"="+value)
	}
	return list
}

// mayUse reports whether the run's account can enter a directory, and has the given access to it.
func (r *run) mayUse(dir string, access uint32) bool {
	return filepath.IsAbs(dir) && r.item.As.Do(func() error { return r.item.As.Access(dir+"/", access|unix.X_OK) }) == nil
}

// mergeResults moves the files that the job's dependencies wrote into its copy of the directory. It is needed only with
// an older control plane; otherwise restoreCopy has already placed the files.
func (r *run) mergeResults(c *entropy.Completion) error {
	root, err := os.OpenRoot(r.workdir())
	if err != nil {
		return err
	}
	defer root.Close()
	for _, d := range r.item.Assignment.Spec.After {
		skip := slurm.ResultDepth(d.Into)
		if skip == 0 {
			continue
		}
		err := fs.WalkDir(root.FS(), d.Into, func(name string, e fs.DirEntry, err error) error {
			if parts := strings.SplitN(name, "/", skip+1); err == nil && !e.IsDir() && len(parts) > skip {
				if err := errors.Join(root.MkdirAll(filepath.Dir(parts[skip]), 0o777), root.Rename(name, parts[skip])); err != nil {
					c.Notes = append(c.Notes, cut(fmt.Sprintf("the result %s of job %s is not in the working directory: %v", parts[skip], d.Job, err)))
				}
			}
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a job without results has no directory
			return err
		}
		if err := root.RemoveAll(d.Into); err != nil {
			return err
		}
	}
	return nil
}

// watchBatch runs alongside a batch job. It copies new data from the output files to the logs, and sends the signal
// requested with --signal. It stops the job if the job asks to be requeued, loses the connection to a node, or runs in
// another job's workspace that has been deleted.
func (r *run) watchBatch() {
	spec := &r.item.Assignment.Spec
	limit, warned := spec.RunTimeout.D(), spec.Batch.Signal == "" || spec.RunTimeout == 0
	warnAt := max(limit-spec.Batch.SignalBefore.D(), min(earliestWarning, limit/2))
	tick := time.NewTicker(batchPoll)
	defer tick.Stop()
	for {
		select {
		case <-r.batch.stop:
			return
		case <-tick.C:
		}
		if !warned && r.clock.Elapsed() >= warnAt {
			name, _ := entropy.ParseSignal(spec.Batch.Signal) // the spec is valid
			warned = r.deliver(unix.SignalNum(name), Signal{Steps: !spec.Batch.SignalShell})
		}
		if r.batch.job.WantsRequeue() {
			r.e.watch.Stop(r.item.Assignment.AssignmentID, entropy.ReasonPreempt)
		}
		if r.batch.orphaned() {
			r.e.watch.Stop(r.item.Assignment.AssignmentID, entropy.ReasonArtifact)
		}
		if r.ledger().Broken(len(r.item.Assignment.Places)) > 0 {
			r.e.watch.Stop(r.item.Assignment.AssignmentID, entropy.ReasonMember)
		}
		r.batch.files.follow()
	}
}

// endBatch completes the logs of a batch job whose processes are gone.
func (r *run) endBatch(c *entropy.Completion) {
	if r.batch == nil {
		return
	}
	close(r.batch.stop)
	r.batch.watcher.Wait()
	requeued := r.batch.job.WantsRequeue() && c.Outcome != "" &&
		(c.Outcome != entropy.OutcomeStopped || c.Reason == entropy.ReasonPreempt || c.Reason == entropy.ReasonMember)
	if requeued {
		c.Outcome, c.Reason, c.Message = entropy.OutcomeStopped, entropy.ReasonPreempt, "it was requeued with scontrol"
	}
	if why := map[entropy.Reason]string{entropy.ReasonTimeout: " DUE TO TIME LIMIT",
		entropy.ReasonPreempt: " DUE TO JOB REQUEUE", entropy.ReasonCancel: ""}; c.Reason != "" {
		if due, stopped := why[c.Reason]; stopped {
			v := r.batch.variables
			r.batch.files.writeStderr(fmt.Sprintf("slurmstepd: error: *** JOB %s ON %s CANCELLED AT %s%s ***\n", //nolint:misspell // as Slurm has it
				v["SLURM_JOB_ID"], v["SLURMD_NODENAME"], time.Now().Format("2006-01-02T15:04:05"), due))
		}
	}
	if err := r.batch.files.close(); err != nil && c.Outcome == entropy.OutcomeSucceeded {
		c.Outcome, c.Reason, c.Message = entropy.OutcomeFailed, entropy.ReasonArtifact, cut("its output file is incomplete: "+err.Error())
	}
	if r.batch.orphaned() && c.Outcome != "" && c.Reason != entropy.ReasonCancel && c.Reason != entropy.ReasonSuperseded {
		failOrphan(c)
	}
}
