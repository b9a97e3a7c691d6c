package step

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// gpuVariables holds the names of the environment variables that list the GPUs that a process may use.
var gpuVariables = []string{"CUDA_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "ZE_AFFINITY_MASK", "ENTROPY_GPU_UUIDS", "SLURM_STEP_GPUS"}

// namesGPUs reports whether a step's options specify its number of GPUs.
func namesGPUs(o slurm.Options) bool {
	gres := strings.ToLower(o["gres"])
	return gres == "none" || strings.Contains(gres, "gpu") ||
		slices.ContainsFunc([]string{"gpus", "gpus-per-node", "gpus-per-socket", "gpus-per-task"}, o.Has)
}

// planGPUs decides how many of a node's GPUs the step holds, and how its tasks divide them: by the
// step's options, or else by the job's.
func (l *layout) planGPUs(o slurm.Options, available int) (err error) {
	l.noGPUs = namesGPUs(o) && l.GPUs == 0
	tasks, implied := l.TasksOn(0), ""
	perTask, _ := slurm.Options{"gpus-per-task": os.Getenv("SLURM_GPUS_PER_TASK")}.Shape() // the variable may be unset
	perGPU, _ := strconv.Atoi(os.Getenv("SLURM_NTASKS_PER_GPU"))                           // the variable may be unset
	switch {
	case l.GPUs > 0 || l.noGPUs:
	case perTask.GPUs > 0 && perTask.GPUs*tasks <= available:
		l.GPUs, implied = perTask.GPUs*tasks, "per_task:"+strconv.Itoa(perTask.GPUs)
	case perGPU > 0:
		l.GPUs = min((tasks+perGPU-1)/perGPU, available)
	}
	switch {
	case o.Has("gpus-per-task") && l.GPUs > 0:
		own, _ := slurm.Options{"gpus-per-task": o["gpus-per-task"]}.Shape() // the options were already validated
		implied = "per_task:" + strconv.Itoa(max(own.GPUs, 1))
	case o.Has("ntasks-per-gpu"):
		implied = "single:" + o["ntasks-per-gpu"]
	case perGPU > 0:
		implied = "single:" + strconv.Itoa(perGPU)
	}
	if l.Tasks > 1 { // as in Slurm, a single task has all GPUs of its step
		l.binding, err = slurm.ParseBinding(cmp.Or(o["gpu-bind"], os.Getenv("SLURM_GPU_BIND"), implied))
	}
	return err
}

// bindGPUs gives a task its part of the step's GPUs. A step that has reserved no GPUs uses all of the job's GPUs.
func (j *Job) bindGPUs(t *task, l *layout, held []int, local int) (err error) {
	if t.NoGPUs = l.noGPUs; t.NoGPUs {
		delete(t.Env, "SLURM_GPUS_ON_NODE")
		return nil
	}
	if len(held) == 0 {
		held = firstGPUs(j.Nodes[t.rank].GPUs)
	}
	if len(held) > 0 {
		t.Env["SLURM_GPUS_ON_NODE"] = strconv.Itoa(len(held))
	}
	if t.GPUs, err = l.binding.Select(held, local); err == nil && l.binding.Verbose {
		fmt.Fprintf(os.Stderr, "gpu-bind: task %d has GPUs %v of the job on %s\n", t.id, t.GPUs, j.Nodes[t.rank].Name)
	}
	return err
}

// firstGPUs returns the GPU positions 0 to n-1.
func firstGPUs(n int) []int {
	gpus := make([]int, n)
	for i := range gpus {
		gpus[i] = i
	}
	return gpus
}

// showGPUs sets the environment variables that select a task's GPUs. It derives them from the worker's values, because
// the script's values may refer to another job's GPUs.
func (j *Job) showGPUs(t *task) {
	maps.Copy(t.Env, envMap(j.Devices))
	if all := t.Env["SLURM_JOB_GPUS"]; all != "" {
		t.Env["SLURM_STEP_GPUS"] = all
	}
	if len(t.GPUs) == 0 && !t.NoGPUs {
		return
	}
	for _, name := range gpuVariables {
		all := strings.Split(t.Env[name], ",")
		if t.Env[name] == "" || len(t.GPUs) > 0 && slices.Max(t.GPUs) >= len(all) { // the variable is for another GPU vendor
			continue
		}
		own := make([]string, len(t.GPUs))
		for i, position := range t.GPUs {
			if own[i] = all[position]; name == "HIP_VISIBLE_DEVICES" { // HIP indexes the devices that ROCr leaves visible
				own[i] = strconv.Itoa(i)
			}
		}
		if t.Env[name] = strings.Join(own, ","); t.NoGPUs && name == "ZE_AFFINITY_MASK" {
			t.Env[name] = "999" // an empty mask would select all GPUs
		}
	}
}
