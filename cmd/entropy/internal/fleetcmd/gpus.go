package fleetcmd

import (
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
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

func gpuTable(list []workerGPU) *cli.Table {
	t := new(cli.Table)
	t.Row("WORKER", "GPU", "MODEL", "MEMORY", "UUID", "STATE")
	for i := range list {
		d, memory := &list[i].Device, "-"
		if d.Memory > 0 {
			memory = human.Size(d.Memory)
		}
		t.Row(string(list[i].Worker), strconv.Itoa(d.Index), cli.Dash(strings.TrimSpace(d.Model+" "+d.Profile)), memory, cli.Dash(d.UUID), gpuState(d))
	}
	return t
}

// gpuState says whether a GPU gets jobs, and why not.
func gpuState(d *entropy.Device) string {
	switch why := d.Why(); {
	case d.Lost:
		return "lost: " + why
	case why != "" && d.Aside == "" && d.Fault == d.Trusted:
		return "busy: " + why
	case why != "":
		return "set aside: " + why
	case d.Fault != "":
		return "in use despite " + d.Fault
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
