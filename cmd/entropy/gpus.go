package main

import (
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// workerGPU is a line of workers --gpus.
type workerGPU struct {
	Worker entropy.WorkerID `json:"worker_id"`
	entropy.Device
}

// gpusOf returns the GPUs of workers that are here.
func gpusOf(workers []entropy.WorkerInfo) (list []workerGPU) {
	for i := range workers {
		if w := &workers[i]; w.State != entropy.WorkerLeft {
			for _, d := range w.GPUs() {
				list = append(list, workerGPU{w.ID, d})
			}
		}
	}
	return list
}

func gpuTable(list []workerGPU) *Table {
	t := new(Table)
	t.Row("WORKER", "GPU", "MODEL", "MEMORY", "UUID", "STATE")
	for i := range list {
		d, memory := &list[i].Device, "-"
		if d.Memory > 0 {
			memory = Size(d.Memory)
		}
		t.Row(string(list[i].Worker), strconv.Itoa(d.Index), Dash(strings.TrimSpace(d.Model+" "+d.Profile)), memory, Dash(d.UUID), gpuState(d))
	}
	return t
}

// gpuState says whether a GPU gets jobs, and why not.
func gpuState(d *entropy.Device) string {
	switch why := d.Why(); {
	case d.Lost:
		return "lost: " + why
	case why != "":
		return "set aside: " + why
	case d.Fault != "":
		return "used in spite of " + d.Fault
	}
	return "ok"
}

// usableGPUs returns how many GPUs of a worker get jobs: "4", or "3 of 4".
func usableGPUs(w *entropy.Worker) string {
	all, usable := w.GPUs(), 0
	for i := range all {
		if all[i].Why() == "" {
			usable++
		}
	}
	if usable == len(all) {
		return strconv.Itoa(usable)
	}
	return strconv.Itoa(usable) + " of " + strconv.Itoa(len(all))
}

// gpuLike says which GPUs a job asks for.
func gpuLike(s *entropy.JobSpec) string {
	if s.GPUMemory == 0 {
		return s.GPU
	}
	return strings.TrimSpace(s.GPU + " with " + Size(int64(s.GPUMemory/entropy.Unit)))
}

// gpuShares names the GPUs that the newest attempt of a job has or had.
func gpuShares(j *entropy.Job) string {
	t := j.LastAttempt()
	if t == nil {
		return ""
	}
	names := make([]string, len(t.GPUs))
	for i, s := range t.GPUs {
		names[i] = strconv.Itoa(s.Index)
		if s.Amount < entropy.Unit {
			names[i] = s.Amount.String() + " of " + names[i]
		}
		if s.UUID != "" {
			names[i] += " (" + s.UUID + ")"
		}
	}
	return strings.Join(names, ", ")
}
