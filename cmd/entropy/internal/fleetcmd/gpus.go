package fleetcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/authcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// workerGPU is one row of "entropy workers --gpus".
type workerGPU struct {
	Worker entropy.WorkerID `json:"worker_id"`
	jobs.Device
	Missing bool                `json:"missing,omitempty"`
	Holders []service.GPUHolder `json:"holders,omitempty"`

	health  string
	suspect bool // its worker has an alarm or a restriction, which may be about this GPU
}

// gpusOf returns the GPUs of all workers that have not left the fleet.
func gpusOf(workers []entropy.WorkerInfo) (list []workerGPU) {
	for i := range workers {
		if w := &workers[i]; w.State != jobs.WorkerLeft {
			for _, d := range w.GPUs() {
				list = append(list, workerGPU{w.ID, d, false, holdersOf(w, &d), w.GPUState(&d).Health, len(w.Alarms)+len(w.Restrictions) > 0})
			}
			for _, d := range w.MissingDevices {
				list = append(list, workerGPU{Worker: w.ID, Device: d, Missing: true})
			}
		}
	}
	return list
}

func gpuTable(list []workerGPU, now time.Time) *cli.Table {
	t := new(cli.Table)
	t.Row("WORKER", "GPU", "MODEL", "MEMORY", "UUID", "STATE")
	for i := range list {
		d, memory := &list[i].Device, "-"
		if d.Memory > 0 {
			memory = human.Size(d.Memory)
		}
		state := gpuState(list[i].health, list[i].Holders, now)
		if list[i].Missing {
			state = "missing"
		} else if state == "ok" && list[i].suspect {
			state = "no driver fault, but its worker has an alarm: see entropy status"
		}
		t.Row(string(list[i].Worker), strconv.Itoa(d.Index), cli.Dash(strings.TrimSpace(d.Model+" "+d.Profile)), memory, cli.Dash(d.UUID), state)
	}
	return t
}

func holdersOf(w *entropy.WorkerInfo, d *jobs.Device) []service.GPUHolder {
	return slices.DeleteFunc(slices.Clone(w.GPUHolders), func(h service.GPUHolder) bool { return !d.Owns(h.GPU) })
}

// holderWords describes who holds a GPU, as in "held by ann (job 41) for 2h5m, limit 8h". It returns "" if nobody does.
func holderWords(holders []service.GPUHolder, now time.Time) string {
	var words []string
	for _, h := range holders {
		text := "held by another tenant"
		if h.Tenant != "" {
			text = "held by " + cmp.Or(h.User, "tenant "+h.Tenant)
			if h.Number != 0 {
				text += fmt.Sprintf(" (job %d)", h.Number)
			}
			text += " for " + cli.Age(&h.Since, now) + ", time limit " + cmp.Or(shownDuration(h.RunTimeout), "none")
		}
		if h.GPU.Amount < entropy.Unit {
			text = h.GPU.Amount.String() + " " + text
		}
		words = append(words, text)
	}
	return cli.Printable(strings.Join(words, "; "))
}

// gpuState describes who holds a GPU, and its health.
func gpuState(health string, holders []service.GPUHolder, now time.Time) string {
	held := holderWords(holders, now)
	switch {
	case held == "":
		return health
	case health == "ok":
		return held
	}
	return health + "; " + held
}

// usableGPUs formats the number of a worker's schedulable GPUs, as in "4" or "3 of 4".
func usableGPUs(w *jobs.Worker) string {
	all, usable := w.GPUs(), 0
	for i := range all {
		if all[i].Why() == "" {
			usable++
		}
	}
	total := max(len(all), len(w.Devices)+len(w.MissingDevices))
	if usable == total {
		return strconv.Itoa(usable)
	}
	return strconv.Itoa(usable) + " of " + strconv.Itoa(total)
}

// removeCommand returns the command "worker rm", which with --gpu removes only missing GPUs.
func removeCommand(a *cli.App) *cobra.Command {
	c := authcmd.RemoveWorkerCommand(a)
	gpus := c.Flags().StringSlice("gpu", nil, "keep the worker, and end the alarm about its missing GPUs with these `NUMBERS` or UUIDs, as in 0,1")
	removeWorker := c.RunE
	removeGPUs := a.ClientCommand(c, func(ctx context.Context, client cli.Client, args []string) error {
		op := entropy.Operation{ID: entropy.NewID(), Device: strings.Join(*gpus, ",")}
		info, err := cli.Patiently(ctx, a, func() (entropy.WorkerInfo, error) {
			return client.SetWorker(ctx, entropy.WorkerID(args[0]), jobs.WorkerForget, op)
		})
		if err != nil {
			return err
		}
		return a.One(info, func() error { return a.Printf("removed %s from %s\n", human.Count(len(*gpus), "missing GPU"), info.ID) })
	}).RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if c.Flags().Changed("gpu") {
			return removeGPUs(c, args)
		}
		return removeWorker(c, args)
	}
	return c
}
