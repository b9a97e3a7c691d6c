package fleetcmd

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/authcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

func workersCommand(a *cli.App) *cobra.Command {
	c := listWorkers(a, &cobra.Command{Use: "workers"})
	c.AddCommand(listWorkers(a, lsCommand("")), workerShowCommand(a))
	return c
}

// listWorkers configures c to list workers. It serves "workers", "workers ls" and "worker ls".
func listWorkers(a *cli.App, c *cobra.Command) *cobra.Command {
	var gpus bool
	c.Short, c.Args = "List workers", cli.Argument(0, 0, "")
	c.Flags().BoolVar(&gpus, "gpus", false, "list the workers' GPUs with their model, memory, health and holders")
	return a.ClientCommand(c, func(ctx context.Context, client cli.Client, _ []string) error {
		workers, err := client.Workers(ctx)
		if err != nil {
			return err
		}
		if gpus {
			return cli.List(a, gpusOf(workers), func(list []workerGPU) *cli.Table { return gpuTable(list, a.Now()) })
		}
		var status entropy.Status // only the status includes the kind of each alarm
		if slices.ContainsFunc(workers, func(w entropy.WorkerInfo) bool { return len(w.Alarms) > 0 }) {
			status, _ = client.Status(ctx) // on failure, the list only lacks some notes
		}
		now := a.Now()
		return cli.List(a, workers, func(ws []entropy.WorkerInfo) *cli.Table { return workerTable(ws, status.AlarmDetails, now) })
	})
}

func workerTable(workers []entropy.WorkerInfo, open []service.Alarm, now time.Time) *cli.Table {
	t := new(cli.Table)
	head := []string{"NAME", "STATE", "SLOTS", "RUNNING", "SPOOLED", "HEARTBEAT", "HOST", "VERSION", "LABELS"}
	gpus := slices.ContainsFunc(workers, func(w entropy.WorkerInfo) bool {
		return w.Resources[jobs.ResourceGPU] > 0 || len(w.MissingDevices) > 0
	})
	if gpus {
		head = slices.Insert(head, 3, "GPUS")
	}
	t.Row(head...)
	for i := range workers {
		w := &workers[i]
		beat := "-"
		if w.LastHeartbeat != nil {
			beat = cli.Age(w.LastHeartbeat, now) + " ago"
		}
		cells := []string{string(w.ID), WorkerState(&w.Worker) + alarmWords(w.ID, open),
			slotCount(&w.Worker), strconv.Itoa(w.Running), strconv.Itoa(w.Spooled), beat,
			cli.Dash(w.Hostname), cli.Dash(w.AgentVersion), cli.Shorten(cli.Printable(cli.Dash(cli.Pairs(w.Labels))), 60)}
		if gpus {
			cells = slices.Insert(cells, 3, usableGPUs(&w.Worker))
		}
		t.Row(cells...)
	}
	return t
}

// slotCount returns a worker's slots, as in "4", or "4+1" if it also has an actor slot.
func slotCount(w *jobs.Worker) string {
	if n := actorslots.Of(w); n > 0 {
		return strconv.Itoa(w.Slots) + "+" + strconv.Itoa(n)
	}
	return strconv.Itoa(w.Slots)
}

// WorkerState describes the state of a worker, as in "alive,draining".
func WorkerState(w *jobs.Worker) string {
	words := []string{string(w.State)}
	if w.EvacuationReason() != "" {
		words = append(words, "evacuating")
	} else if w.Draining {
		words = append(words, "draining")
	}
	if w.Unfit != "" && w.State == jobs.WorkerAlive {
		words = append(words, "unfit ("+cli.Shorten(cli.Printable(w.Unfit), 60)+")")
	}
	if w.Quarantined {
		words = append(words, "quarantined")
	}
	if w.Probation == 1 {
		words = append(words, "on probation for 1 job")
	} else if w.Probation > 0 {
		words = append(words, "on probation for "+strconv.Itoa(w.Probation)+" jobs")
	}
	for _, r := range w.Restrictions {
		words = append(words, string(r.Kind)+" for "+r.Tenant)
	}
	s := strings.Join(words, ",")
	if reason := cmp.Or(w.EvacuationReason(), w.Reason); reason != "" {
		s += " (" + cli.Shorten(cli.Printable(reason), 40) + ")"
	}
	return s
}

// alarmWords returns the kind and tenant of each alarm about a worker's job results, as in ",failing for tenant lab".
// It omits the alarms' details.
func alarmWords(w entropy.WorkerID, open []service.Alarm) (words string) {
	for _, a := range open {
		if tenant, ok := strings.CutPrefix(a.Subject, string(w)+"/"); ok && (analysis.IsPeerChannel(a.Kind) || a.Kind == alarms.Braked || a.Kind == alarms.Hanging) {
			words += "," + a.Kind + " for tenant " + cli.Printable(tenant)
		}
	}
	return words
}

// WorkerCommands returns the subcommands of "entropy worker" that call the control plane, and so work from any machine.
func WorkerCommands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		listWorkers(a, lsCommand("")), workerShowCommand(a), removeCommand(a),
		modeCommand(a, jobs.WorkerDrain, "Stop assigning jobs to a worker and let its running jobs finish"),
		modeCommand(a, jobs.WorkerResume, "Let a drained, evacuated or quarantined worker take jobs again"),
		evacuateCommand(a),
		modeCommand(a, jobs.WorkerQuarantine, "Mark a worker as unreliable and stop assigning jobs to it"),
		authcmd.PairCommand(a),
		authcmd.RevokeWorkerCommand(a),
	}
}

// modeCommand returns the drain, resume or quarantine command.
func modeCommand(a *cli.App, mode entropy.WorkerMode, short string) *cobra.Command {
	var reason, gpu string
	c := &cobra.Command{
		Use:   string(mode) + " NAME",
		Short: short,
		Args:  cli.Argument(1, 1, "a worker's name"),
	}
	c.Flags().StringVar(&reason, "reason", "", "reason to show in the worker's state")
	c.Flags().StringVar(&gpu, "gpu", "", "apply to one GPU only, given by `NUMBER` or UUID; the worker's other GPUs are not affected")
	var wait bool
	if mode == jobs.WorkerDrain {
		c.Flags().BoolVar(&wait, "wait", false, "wait until its jobs have ended and their results have arrived; fail if it is lost or resumed first")
	}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := core.ValidateID("worker name", args[0]); err != nil {
			return err
		}
		client, err := a.Connect()
		if err != nil {
			return err
		}
		op := entropy.Operation{ID: entropy.NewID(), Reason: reason, Device: gpu}
		var info entropy.WorkerInfo
		resumes, evacuated := mode == jobs.WorkerResume && gpu == "", false
		p := a.NewPatience(cli.SendPatience)
		err = p.Do(ctx, func() (err error) {
			if resumes && !evacuated {
				workers, _ := client.Workers(ctx) // the list only decides a note
				evacuated = slices.ContainsFunc(workers, func(w entropy.WorkerInfo) bool { return string(w.ID) == args[0] && w.EvacuateBy != nil })
			}
			info, err = client.SetWorker(ctx, entropy.WorkerID(args[0]), mode, op)
			return err
		})
		if err == nil && wait {
			info, err = awaitDrained(ctx, a, client, info.ID, gpu)
		}
		if err != nil {
			return err
		}
		if resumes {
			noteResumed(a, &info, evacuated)
		}
		return a.One(info, func() error {
			if d, err := info.Device(gpu); gpu != "" && err == nil {
				return a.Printf("%s  %s: %s\n", info.ID, d, info.GPUState(d).Health)
			}
			return a.Printf("%s  %s, %d running\n", info.ID, WorkerState(&info.Worker), info.Running)
		})
	})
}

// noteResumed says what a resume has ended, and what still keeps the worker out of service.
func noteResumed(a *cli.App, w *entropy.WorkerInfo, wasEvacuated bool) {
	if w.Draining { // it is quarantined
		a.Notef("the evacuation has ended, but %[1]s is also quarantined; to end that too, run: entropy worker resume %[1]s", w.ID)
	} else if wasEvacuated {
		a.Notef("the evacuation of %s has ended, and so has any drain", w.ID)
	}
	if w.Evacuating != "" {
		a.Notef("%s stays evacuated until its own reason ends: %s; its owner can end a reclaim there with --end", w.ID, cli.Printable(w.Evacuating))
	}
}
