package fleetcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
)

// workerDetail is the output of worker show.
type workerDetail struct {
	entropy.WorkerInfo
	Jobs []*entropy.Job `json:"jobs"` // assigned or running jobs that the user may see
}

func workerShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show a worker and its running jobs", Args: cli.Argument(1, 1, "a worker's name"),
		Example: "  entropy worker show lab-3\n  entropy worker show lab-3 -o json"}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		workers, err := service.Workers(ctx)
		if err != nil {
			return err
		}
		names := make([]string, len(workers))
		for i := range workers {
			names[i] = string(workers[i].ID)
		}
		i := slices.Index(names, args[0])
		if i < 0 {
			return notFound("worker", args[0], names)
		}
		w := workerDetail{WorkerInfo: workers[i]}
		if w.Jobs, err = cli.JobsOn(ctx, service, w.ID); err != nil {
			return err
		}
		return a.One(w, func() error { return drawWorker(a, &w) })
	})
}

// notFound reports an unknown worker or tenant, and suggests the closest known name.
func notFound(noun, name string, known []string) error {
	err := entropy.Errorf(entropy.CodeNotFound, "%s %q not found", noun, name)
	if best := spelling.Closest(name, known); best != "" {
		return err.WithHint("did you mean %s?", best)
	}
	return err.WithHint("list the %ss with: entropy %s ls", noun, noun)
}

func drawWorker(a *cli.App, w *workerDetail) error {
	now := a.Now()
	info := w.WorkerInfo
	info.Running = max(info.Running, min(len(w.Jobs), info.Slots)) // the count can lag behind the job list, and assigned jobs may be waiting for a slot
	if err := workerFacts(&info, now).Write(a.Stdout); err != nil {
		return err
	}
	if e := w.Evacuation; e != nil && len(e.Jobs) > 0 {
		a.Printf("\n")
		if err := drawEvacuation(a, e); err != nil {
			return err
		}
	}
	if len(w.Jobs) > 0 {
		t := new(cli.Table)
		t.Row("JOB", "NAME", "STATE", "TIME", "COMMAND")
		for _, j := range w.Jobs {
			t.Row(numberOr(j, string(j.ID)), cli.Dash(j.Spec.Name), string(j.State), jobcmd.Took(j, now), cli.Shorten(cli.Printable(jobcmd.WorkOf(&j.Spec)), 60))
		}
		a.Printf("\n")
		return t.Write(a.Stdout)
	}
	if w.Running > 0 { // the running jobs belong to other tenants, or have just finished
		return a.Printf("\nNo running jobs that you can see.\n")
	}
	return a.Printf("\nNo running jobs.\n")
}

func workerFacts(w *entropy.WorkerInfo, now time.Time) *cli.Table {
	t := new(cli.Table)
	add := func(name, value string) {
		if value != "" {
			t.Row(name, value)
		}
	}
	state := w.Worker
	state.Reason = "" // the reason gets its own row, where it is not truncated
	add("Name", string(w.ID))
	add("State", WorkerState(&state))
	add("Reason", w.Reason)
	add("Unfit", cli.Printable(w.Unfit))
	add("Evacuation", cli.Printable(w.EvacuationReason()))
	for _, warning := range w.Warnings {
		add("Warning", cli.Printable(warning))
	}
	for _, r := range w.Restrictions {
		add("Remedy", cli.Printable(r.Describe(now)))
	}
	for _, alarm := range w.Alarms {
		add("Alarm", cli.Printable(alarm))
	}
	add("Host", w.Hostname)
	add("Version", w.AgentVersion)
	add("Registered", cli.Stamp(&w.RegisteredAt))
	if w.LostAt != nil {
		add("Lost", cli.Stamp(w.LostAt))
	}
	if w.LastHeartbeat != nil {
		add("Heartbeat", cli.Age(w.LastHeartbeat, now)+" ago")
	}
	slots := fmt.Sprintf("%d of %s in use", w.Running, slotCount(&w.Worker))
	if n := actorslots.Of(&w.Worker); n > 0 {
		slots += fmt.Sprintf("; %d only for named actors", n)
	}
	add("Slots", slots)
	if w.Spooled > 0 {
		add("Spooled", fmt.Sprintf("%d (results not yet delivered)", w.Spooled))
	}
	add("Resources", resourceWords(w.Resources))
	add("Labels", cli.Pairs(w.Labels))
	add("Handlers", strings.Join(w.Handlers, ", "))
	if l := w.Load; l != nil {
		add("Load", fmt.Sprintf("%.0f%% CPU, %s memory used, %s disk free", 100*l.CPU, human.Size(l.MemoryUsed), human.Size(l.DiskFree)))
	}
	for _, d := range w.GPUs() {
		state := gpuState(w.GPUState(&d).Health, holdersOf(w, &d), now)
		add("GPU "+strconv.Itoa(d.Index), strings.TrimSpace(d.Model+" "+d.Profile+human.InBrackets(state)))
	}
	for _, d := range w.MissingDevices {
		add("Missing", d.String())
	}
	return t
}

// resourceWords formats resources as "cpu=8 mem=31.2GiB".
func resourceWords(r entropy.Resources) string {
	words := make(map[string]string, len(r))
	for name, n := range r {
		words[name] = n.String()
	}
	if n, ok := r[jobs.ResourceMemory]; ok {
		words[jobs.ResourceMemory] = strings.ReplaceAll(human.Size(int64(n/entropy.Unit)), " ", "")
	}
	return cli.Pairs(words)
}

// numberOr returns the number of a job, or fallback if it has none.
func numberOr(j *entropy.Job, fallback string) string {
	if j.Number == 0 {
		return fallback
	}
	return strconv.FormatUint(j.Number, 10)
}
