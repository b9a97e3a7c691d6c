package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropysim/internal/healsim"
)

// healRun holds the settings for one row of the self-healing benchmark: a fleet, the number of seeds, and whether
// remedies, such as quarantining a faulty worker, are applied automatically.
type healRun struct {
	healsim.Fleet
	remedies bool
	seeds    int
}

func healCommand(args []string, stdout, stderr io.Writer) int {
	f := newFlags("entropysim heal", "Runs arrays of 40 jobs on a fleet with a fault, from no history, with remedies on and only suggested.\n", stderr)
	seeds := f.Int("n", 100, "`NUMBER` of runs of each fault")
	days := f.Int("days", 1000, "`NUMBER` of days of ten-minute jobs on three sound workers")
	if code, ok := parse(f, args, stderr, func() error {
		if *seeds < 1 || *days < 0 {
			return errors.New("-n must be at least 1, and -days at least 0")
		}
		return nil
	}); !ok {
		return code
	}
	for _, fleet := range healsim.Fleets {
		fmt.Fprintf(stdout, "\n%d workers of two slots, jobs of %s; median (worst) of %d runs\n", fleet.Workers, fleet.Usual, *seeds)
		table := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
		for _, row := range []struct {
			name string
			run  func(*healRun) string
		}{{"one fails everything", (*healRun).failsAll}, {"one fails a third", (*healRun).failsSome}, {"one is five times slower", (*healRun).slow},
			{"1 % of attempts hang", (*healRun).hangs}, {"the worker is repaired", (*healRun).repaired}} {
			fmt.Fprintf(table, "%s\ton\t%s\n", row.name, row.run(&healRun{Fleet: fleet, remedies: true, seeds: *seeds}))
			fmt.Fprintf(table, "\toff\t%s\n", row.run(&healRun{Fleet: fleet, seeds: *seeds}))
		}
		table.Flush()
	}
	blackHoles(stdout, max(1, *seeds/10))
	soundFleets(stdout, *seeds, *days)
	return 0
}

// figures holds the values of one metric across simulation runs.
type figures []float64

func (f figures) text(format string) string {
	if len(f) == 0 {
		return "never"
	}
	slices.Sort(f)
	return fmt.Sprintf(format+" ("+format+")", f[len(f)/2], f[len(f)-1])
}

func (f figures) atMost(limit float64) (n int) {
	for _, x := range f {
		if x <= limit {
			n++
		}
	}
	return n
}

// without returns how many seconds a batch takes if the faulty worker is removed from the fleet.
func (r *healRun) without(seed int) float64 {
	took, _ := healsim.Fleet{Workers: r.Workers - 1, Usual: r.Usual}.World(r.remedies, uint64(seed), nil).Batch(healsim.Sweep, healsim.Members)
	return took.Seconds()
}

func (r *healRun) failsAll() string {
	var failed, ratio, wasted figures
	for seed := range r.seeds {
		w := r.World(r.remedies, uint64(seed), healsim.Failing(1))
		took, n := w.Batch(healsim.Sweep, healsim.Members)
		ratio = append(ratio, took.Seconds()/r.without(seed))
		for range 4 {
			_, more := w.Batch(healsim.Sweep, healsim.Members)
			n += more
		}
		failed, wasted = append(failed, float64(n)), append(wasted, float64(w.Attempts[healsim.Bad]))
	}
	return fmt.Sprintf("first batch %s × the time without it; of 200 jobs %s failed; %s attempts on it",
		ratio.text("%.2f"), failed.text("%.0f"), wasted.text("%.0f"))
}

func (r *healRun) failsSome() string {
	var named, wasted figures
	for seed := range r.seeds {
		w := r.World(r.remedies, uint64(seed), healsim.Failing(1.0/3))
		for range 10 * r.Workers / 3 {
			w.Batch(healsim.Sweep, healsim.Members)
		}
		if a := w.Named(entropy.ChannelFailing); a != nil {
			named = append(named, float64(a.Attempts))
		}
		wasted = append(wasted, float64(w.Attempts[healsim.Bad]))
	}
	return fmt.Sprintf("named after %s of its attempts, within 30 in %d runs; %s attempts on it in %d batches",
		named.text("%.0f"), named.atMost(30), wasted.text("%.0f"), 10*r.Workers/3)
}

func (r *healRun) slow() string {
	var named, first, later figures
	for seed := range r.seeds {
		w := r.World(r.remedies, uint64(seed), healsim.Slow)
		var after []time.Duration
		for batch := 0; len(after) < 20 && batch < 100; batch++ {
			known := w.Named(entropy.ChannelSlow) != nil
			took, _ := w.Batch(healsim.Sweep, healsim.Members)
			if batch == 0 {
				first = append(first, took.Seconds()/r.without(seed))
			} else if known {
				after = append(after, took)
			}
		}
		if a := w.Named(entropy.ChannelSlow); a != nil && len(after) > 0 {
			named, later = append(named, float64(a.Attempts)), append(later, mean(after)/r.without(seed))
		}
	}
	return fmt.Sprintf("named after %s of its jobs in %d runs; first batch %s, mean of 20 after that %s × the time without it",
		named.text("%.0f"), len(named), first.text("%.2f"), later.text("%.2f"))
}

func mean(all []time.Duration) (seconds float64) {
	for _, d := range all {
		seconds += d.Seconds() / float64(len(all))
	}
	return seconds
}

func (r *healRun) hangs() string {
	var after figures
	var batches []time.Duration
	hung, spec := 0, healsim.Sweep
	spec.RestartStuck = true
	for seed := range r.seeds {
		w := r.World(r.remedies, uint64(seed), healsim.Hanging)
		for range 5 {
			took, _ := w.Batch(spec, healsim.Members)
			batches = append(batches, took)
		}
		hung += w.Hung
		for _, d := range w.Restarted {
			after = append(after, float64(d)/float64(r.Usual))
		}
	}
	return fmt.Sprintf("%d of %d restarted, %d within 5 × the usual duration, after %s ×; mean batch %.1f s",
		len(after), hung, after.atMost(5), after.text("%.1f"), mean(batches))
}

func (r *healRun) repaired() string {
	var back [2]figures
	for i, fault := range []healsim.Fault{healsim.Failing(1), healsim.Slow} {
		for seed := range r.seeds {
			repaired := false
			w := r.World(r.remedies, uint64(seed), healsim.Until(&repaired, fault))
			for range 5 {
				w.Batch(healsim.Sweep, healsim.Members)
			}
			at, restricted := w.Elapsed(), len(w.Worker(healsim.Bad).Restrictions) > 0
			repaired = true
			for batch := 0; batch < 500 && len(w.Worker(healsim.Bad).Restrictions) > 0; batch++ {
				w.Batch(healsim.Sweep, healsim.Members)
			}
			if restricted && len(w.Worker(healsim.Bad).Restrictions) == 0 {
				back[i] = append(back[i], (w.Elapsed() - at).Minutes())
			}
		}
	}
	if !r.remedies {
		return "it never left service"
	}
	return fmt.Sprintf("back after %s min if it failed (%d runs), %s min if it was slow (%d runs)",
		back[0].text("%.1f"), len(back[0]), back[1].text("%.1f"), len(back[1]))
}

// blackHoles prints how many jobs fail because of a black hole, a worker that fails every job immediately. The
// scheduler defends against black holes by throttling assignments to a worker on which jobs keep failing. So blackHoles
// also prints how much that throttling slows down jobs that fail on every worker.
func blackHoles(stdout io.Writer, seeds int) {
	fmt.Fprintf(stdout, "\nOne black hole among three workers, 1,000 jobs of ten minutes; median (worst) of %d runs\n", seeds)
	for _, slots := range []int{2, 32} {
		for _, attempts := range []int{1, 3} {
			var array, named, everywhere figures
			for seed := range uint64(seeds) {
				array = append(array, float64(healsim.BlackHole(seed, slots, attempts, false)))
				named = append(named, float64(healsim.BlackHole(seed, slots, attempts, true)))
				everywhere = append(everywhere, healsim.FailingEverywhere(seed, slots, attempts, 10_000))
			}
			fmt.Fprintf(stdout, "%2d slots, %d attempts: %s members and %s differently named jobs failed; 10,000 that fail everywhere took %s × as long\n",
				slots, attempts, array.text("%.0f"), named.text("%.0f"), everywhere.text("%.2f"))
		}
	}
}

// soundFleets prints the number of false alarms in fleets whose workers are all healthy.
func soundFleets(stdout io.Writer, seeds, days int) {
	fmt.Fprintf(stdout, "\nSound workers, remedies on\n")
	lab, wronged := healsim.HealthyLab(1, days)
	fmt.Fprintf(stdout, "mixed lab     %d days: %d brakes for users without failures there, %d quarantines, %d slow and %d fast workers, %d stuck jobs\n", days,
		wronged, lab.Applied[analysis.CommandQuarantineForTenant], lab.Count(entropy.ChannelSlow), lab.Count(analysis.ChannelFast), lab.Count(analysis.ChannelStuck))
	for _, row := range []struct {
		name  string
		fault healsim.Fault
	}{{"equal jobs", nil}, {"unequal jobs", healsim.UnequalJobs}, {"broken jobs", healsim.BrokenJobs}, {"flaky jobs", healsim.FlakyJobs}} {
		w := healsim.Fleet{Workers: 3, Usual: 10 * time.Minute}.World(true, 1, row.fault)
		batches := w.RunFor(healsim.Sweep, time.Duration(days)*24*time.Hour)
		fmt.Fprintf(stdout, "%-13s %d days, %d jobs: %d quarantines, %d slow workers, %d stuck jobs;", row.name, days, batches*healsim.Members,
			w.Applied[analysis.CommandQuarantineForTenant], w.Count(entropy.ChannelSlow), w.Count(analysis.ChannelStuck))
		hours, peerAlarms, anomalies := max(1, seeds/10), 0, 0
		for _, fleet := range healsim.Fleets {
			for seed := range hours {
				conf := fleet.Config(true, uint64(seed), row.fault)
				conf.Analyzer = true
				w := healsim.New(conf)
				w.RunFor(healsim.Sweep, time.Hour)
				peerAlarms, anomalies = peerAlarms+len(w.Alarms), anomalies+len(w.Anomalies())
			}
		}
		fmt.Fprintf(stdout, " %d first hours: %d such alarms, %d of the analyzer\n", hours*len(healsim.Fleets), peerAlarms, anomalies)
	}
}
