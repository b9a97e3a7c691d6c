//go:build linux && cgo

package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/sim/study"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/faults"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const chaosLong = `Inject faults into nodes on this machine to test that the cluster recovers. Nodes can be
killed, frozen, disconnected, slowed down or left without disk space, each at the time and
for the duration given in a script. All faults are undone at the end, or on Ctrl-C.

The script is a CSV file, in the format that entropysim study reads:

  at,for,what,how
  30,60,lab-1,kill
  2m,10s,control,stop

"what" is a worker's name, control, or all (every worker given with --node). "how" is kill
(default), stop, cut, slow or disk. --node gives each node's data directory. Without
--break, the script is only checked.

After the script has run and the affected jobs have finished, the command prints the
measured impact next to a simulation of the same jobs, workers and outages.`

func chaosCommand(a *cli.App) *cobra.Command {
	var nodes map[string]string
	var really bool
	var patience time.Duration
	c := &cobra.Command{Use: "chaos FILE", Short: "Inject faults into local nodes from a script", Long: chaosLong, Args: cli.Argument(1, 1, "FILE"),
		Example: "  entropy chaos outages.csv --node lab-1=/var/lib/entropy-worker --break"}
	c.Flags().StringToStringVar(&nodes, "node", nil, "a node's data directory, as `NAME=DIR`; the control plane's name is control (repeatable)")
	c.Flags().BoolVar(&really, "break", false, "inject the faults instead of only checking the script")
	cli.DurationVar(c.Flags(), &patience, "wait", 10*time.Minute, "how long to wait for jobs to finish after the script ends")
	return a.Command(c, func(ctx context.Context, args []string) error {
		script, err := readScriptOf(args[0])
		if err != nil {
			return err
		}
		found := map[string]*faults.Node{}
		for _, name := range slices.Sorted(maps.Keys(nodes)) {
			if found[name], err = faults.Find(nodes[name]); err != nil {
				return err
			}
		}
		for _, o := range script {
			if found[o.What] == nil && o.What != study.AllWorkers {
				return cli.Usagef("the script names the node %s, but its data directory is unknown", o.What).WithHint("add --node %s=DIR", o.What)
			}
			a.Notef("at %s for %s: %s %s", o.At, o.For, orKill(o.How), o.What)
		}
		if !really {
			return cli.Usagef("no faults were injected").WithHint("add --break to inject the faults listed above; they are undone afterwards")
		}
		return chaos(ctx, a, script, found, patience)
	})
}

func orKill(how string) string { return cmp.Or(how, study.Kill) }

func readScriptOf(name string) ([]study.Outage, error) {
	f, err := textfile.Open(name, textfile.Options{})
	if err != nil {
		return nil, cli.Usagef("%s", entropy.AsError(err).Message)
	}
	defer f.Close()
	script, err := study.ReadOutages(f)
	if err == nil && len(script) == 0 {
		err = entropy.Errorf(entropy.CodeInvalid, "the script contains no faults")
	}
	return script, textfile.Name(name, err)
}

// chaos runs a fault script and prints its impact on jobs.
func chaos(ctx context.Context, a *cli.App, script []study.Outage, nodes map[string]*faults.Node, patience time.Duration) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	workers, err := service.Workers(ctx)
	if err != nil {
		return err
	}
	begun := a.Now()
	err = play(ctx, script, nodes)
	if err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	a.Notef("all faults are undone; waiting for jobs to finish")
	jobs, err := awaitFinishedJobs(ctx, a, service, begun, patience)
	if err != nil {
		return err
	}
	return compare(a, script, jobs, workers, begun)
}

// play injects each fault of the script at its scheduled time, and heals a node when its last fault ends.
func play(ctx context.Context, script []study.Outage, nodes map[string]*faults.Node) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	note := func(err error) {
		mu.Lock()
		defer mu.Unlock()
		errs = append(errs, err)
	}
	out := map[string]int{} // number of active faults on each node
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, o := range script {
		names := []string{o.What}
		if o.What == study.AllWorkers {
			names = slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(n string) bool { return n == study.ControlPlane })
		}
		for _, name := range names {
			wg.Go(func() {
				if retry.Sleep(ctx, o.At) != nil {
					return
				}
				mu.Lock()
				out[name]++
				mu.Unlock()
				n := nodes[name]
				do := map[string]func() error{study.Kill: n.Kill, study.Stop: n.Stop, study.Cut: n.Cut, study.Slow: n.Slow, study.Disk: n.Fill}[orKill(o.How)]
				if err := do(); err != nil {
					note(fmt.Errorf("%s: %w", name, err))
					stop()
				}
				_ = retry.Sleep(ctx, o.For) // an interruption only shortens the outage
				mu.Lock()
				out[name]--
				last := out[name] == 0
				mu.Unlock()
				if !last {
					return
				}
				if err := n.Heal(); err != nil {
					note(fmt.Errorf("cannot undo the fault on %s: %w", name, err))
				}
			})
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// awaitFinishedJobs waits until no job is queued or running, and returns the jobs that finished after the given time.
func awaitFinishedJobs(ctx context.Context, a *cli.App, service cli.Client, since time.Time, patience time.Duration) ([]*entropy.Job, error) {
	limit := a.Now().Add(patience)
	for {
		status, err := service.Status(ctx)
		open := int64(0)
		if err == nil {
			for s, n := range status.Jobs {
				if !s.Terminal() && s != entropy.Scheduled {
					open += n
				}
			}
		}
		if err == nil && open == 0 {
			break
		}
		if a.Now().After(limit) {
			return nil, entropy.Errorf(entropy.CodeUnavailable, "%d jobs did not finish within %s", open, patience).
				WithHint("list them with entropy jobs, or increase --wait")
		}
		if retry.Sleep(ctx, time.Second) != nil {
			return nil, ctx.Err()
		}
	}
	return finishedJobs(ctx, service, func(j *entropy.Job) bool { return j.FinishedAt != nil && j.FinishedAt.After(since) })
}

// comparison holds the measured and the simulated impact of a fault script.
type comparison struct {
	Lab       map[string]float64 `json:"lab"`
	Simulated map[string]float64 `json:"simulated"`
}

func compare(a *cli.App, script []study.Outage, jobs []*entropy.Job, workers []entropy.WorkerInfo, begun time.Time) error {
	if len(jobs) == 0 {
		return a.Printf("no jobs ran during the script\n")
	}
	from := begun
	for _, j := range jobs {
		if j.CreatedAt.Before(from) {
			from = j.CreatedAt
		}
	}
	work, _, lab := study.Past(jobs, from)
	outages := slices.Clone(script)
	for i := range outages {
		outages[i].At += begun.Sub(from)
	}
	_, sum, err := study.Run(work, study.Config{Fleet: study.Fleet(workers), Outages: outages, Notice: lab.Notice})
	if err != nil {
		return err
	}
	out := comparison{figuresOf(&lab), figuresOf(&sum)}
	return a.One(out, func() error {
		t := new(cli.Table)
		t.Row("", "MEASURED", "SIMULATED")
		for _, name := range shownFigures {
			t.Row(strings.ReplaceAll(name, "_", " "), rounded(out.Lab[name]), rounded(out.Simulated[name]))
		}
		return t.Write(a.Stdout)
	})
}

var shownFigures = []string{"jobs", "succeeded", "attempts", "struck", "recovery_mean",
	"recovery_p95", "lost_seconds", "wait_mean", "slowdown_mean", "makespan"}

func figuresOf(s *study.Summary) map[string]float64 {
	all := map[string]float64{}
	for _, e := range study.Estimates([]study.Summary{*s}) {
		if slices.Contains(shownFigures, e.Name) {
			all[e.Name] = e.Mean
		}
	}
	return all
}

func rounded(x float64) string {
	return strings.TrimSuffix(strings.TrimRight(cli.Decimal(x, 2), "0"), ".")
}
