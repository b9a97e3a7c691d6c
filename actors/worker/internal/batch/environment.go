package batch

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/internal/step"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

// Environment turns the environment of an ordinary run into that of a batch job. It overwrites list.
func (j *Job) Environment(list []string) []string {
	if j == nil {
		return list
	}
	return exported.Edit(list, j.addVariables)
}

func (j *Job) addVariables(env map[string]string) {
	given := j.Assignment.Spec.Env
	for _, name := range []string{"RANK", "LOCAL_RANK", "NODE_RANK", "WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT"} { // they would be wrong for srun's tasks
		if _, own := given[name]; !own {
			delete(env, name)
		}
	}
	for _, v := range j.mpiVariables() {
		env[v.name] = cmp.Or(env[v.name], v.value)
	}
	maps.Copy(env, j.variables)
	// These internal variables are hidden from the job.
	for _, name := range []string{propagate.Umask, propagate.Stack, dirid.ParentsVariable,
		shipped.DeclinedVariable, shipped.TimeVariable, shipped.OriginVariable} {
		delete(env, name)
	}
	env["ENVIRONMENT"], env["HOSTNAME"] = "BATCH", env["SLURMD_NODENAME"]
	env["PATH"], env[step.EnvDir] = j.steps.Bin()+":"+env["PATH"], j.steps.Dir
	if j.login {
		env["ENTROPY_BASH_ENV"], env["BASH_ENV"] = env["BASH_ENV"], j.steps.Dir+"/"+loginFile
	}
}

// slurmVariables returns the variables that Slurm gives a batch script.
func (j *Job) slurmVariables() map[string]string {
	a, b := j.Assignment, j.Assignment.Spec.Batch
	names, cpus := make([]string, len(j.steps.Nodes)), make([]int, len(j.steps.Nodes))
	for i, n := range j.steps.Nodes {
		names[i], cpus[i] = n.Name, n.CPUs
	}
	id, list, count := numberOr(a.Number, a.JobID), slurm.CompressHosts(names), strconv.Itoa(len(names))
	v := map[string]string{"SLURM_JOB_ID": id, "SLURM_JOBID": id, "SLURM_JOB_NAME": a.Spec.Name, "SLURM_JOB_USER": b.User,
		"SLURM_JOB_UID": strconv.Itoa(cmp.Or(j.As.UID, os.Getuid())), "SLURM_JOB_GID": strconv.Itoa(cmp.Or(j.As.GID, os.Getgid())),
		"SLURM_JOB_PARTITION": cmp.Or(a.Spec.Queue, jobs.DefaultQueue), "SLURM_CLUSTER_NAME": "entropy",
		"SLURM_JOB_NODELIST": list, "SLURM_NODELIST": list, "SLURM_JOB_NUM_NODES": count, "SLURM_NNODES": count, "SLURMD_NODENAME": names[j.steps.Rank],
		"SLURM_CPUS_ON_NODE": strconv.Itoa(cpus[j.steps.Rank]), "SLURM_JOB_CPUS_PER_NODE": slurm.Repeats(cpus),
		"SLURM_NODEID": "0", "SLURM_PROCID": "0", "SLURM_LOCALID": "0", "SLURM_GTIDS": "0", "SLURM_PRIO_PROCESS": "0"}
	maps.Copy(v, b.Variables)
	tasks := max(1, slurm.Repeated(v["SLURM_TASKS_PER_NODE"], 0)) // a retry or a clone may have other resources than sbatch asked for
	if v["SLURM_CPUS_PER_TASK"] != "" && a.Spec.Resources[entropy.ResourceCPU] > 0 {
		v["SLURM_CPUS_PER_TASK"] = strconv.Itoa(max(1, cpus[0]/tasks))
	}
	if size := a.Spec.Resources[jobs.ResourceMemory] / entropy.Unit >> 20; v["SLURM_MEM_PER_NODE"] != "" && size > 0 {
		v["SLURM_MEM_PER_NODE"] = strconv.FormatInt(int64(size), 10)
	}
	if below, err := filepath.Rel(b.Dir.Path, v["SLURM_SUBMIT_DIR"]); j.steps.Copy && err == nil && filepath.IsLocal(below) {
		v["SLURM_SUBMIT_DIR"] = filepath.Join(j.steps.Workdir, below)
	}
	if m := a.Spec.Array; m != nil {
		v["SLURM_ARRAY_JOB_ID"], v["SLURM_ARRAY_TASK_ID"] = numberOr(m.Number, m.Of), strconv.Itoa(m.Index)
	} else if index, retried := a.Spec.Env[jobs.EnvIndex]; retried { // a retried array member is no longer part of the array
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
