package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
)

const benchSeconds = 3

// faults are the rows of the benchmark. Each runs on a new cluster, whose analyzer has not learned anything yet.
var faults = []struct {
	name string
	run  func(ctx context.Context, f *fleet) (string, error)
}{
	{"one fails everything, then is repaired", failsAll}, {"one fails a third", failsThird}, {"one is five times slower", slowWorker},
	{"1 % of attempts hang", hangs}, {"no fault", sound},
}

// bench runs three clusters at once for each fault. The first applies remedies automatically, such as quarantining the
// bad worker. The second only suggests them. The third is the baseline: it runs one batch on two healthy workers.
func bench(ctx context.Context, c config, dir string) error {
	say("Three workers of two slots, arrays of %d jobs of %d s, real processes", members, benchSeconds)
	for i, fault := range faults {
		var lines [3]string
		var errs [3]error
		var all sync.WaitGroup
		for k, name := range []string{"on", "off", "two sound workers"} {
			all.Go(func() {
				workers, run := []string{badWorker, "w1", "w2"}, fault.run
				if k == 2 {
					workers, run = workers[1:], baseline
				}
				f, err := startFleet(ctx, c.entropy, filepath.Join(dir, fmt.Sprint(i, "-", k)), k != 1, benchSeconds, workers...)
				defer f.stop()
				if errs[k] = err; err == nil {
					lines[k], errs[k] = run(ctx, f)
				}
				lines[k] = fmt.Sprintf("  %-18s %s", name, lines[k])
			})
		}
		all.Wait()
		reap()
		if err := errors.Join(errs[:]...); err != nil {
			return fmt.Errorf("%s: %w", fault.name, err)
		}
		say("\n%s\n%s", fault.name, strings.Join(lines[:], "\n"))
	}
	return nil
}

// runs runs n batches with a fault, and returns them with a description of their durations.
func (f *fleet) runs(ctx context.Context, fault string, n int) (all []batch, text string, err error) {
	err = f.setFault(fault)
	for ; err == nil && n > 0; n-- {
		var b batch
		b, err = f.run(ctx, false)
		all = append(all, b)
	}
	return all, describe(all), err
}

func describe(all []batch) string {
	var times []string
	failed := 0
	for _, b := range all {
		times, failed = append(times, fmt.Sprintf("%.1f", b.took.Seconds())), failed+b.failed
	}
	return fmt.Sprintf("batches of %s s; %d jobs failed", strings.Join(times, ", "), failed)
}

func baseline(ctx context.Context, f *fleet) (string, error) {
	_, text, err := f.runs(ctx, "none", 1)
	return text, err
}

// measureDetection runs batches with a fault, and describes how many attempts it took to detect the bad worker.
func (f *fleet) measureDetection(ctx context.Context, fault, channel string, n int) (string, error) {
	all, text, err := f.runs(ctx, fault, n)
	if err != nil {
		return "", err
	}
	text += fmt.Sprintf("; %d attempts on it", attemptsOn(time.Now(), all...))
	d, err := f.firstAlarm(ctx, channel)
	if d == nil {
		return text + "; never named", err
	}
	return fmt.Sprintf("%s; named after %d", text, attemptsOn(d.At, all...)), nil
}

func failsAll(ctx context.Context, f *fleet) (string, error) {
	text, err := f.measureDetection(ctx, "all", entropy.ChannelFailing, 2)
	if err != nil {
		return "", err
	}
	began := time.Now()
	if batches, err := f.repair(ctx); batches == 0 || err != nil {
		return text, err
	}
	return fmt.Sprintf("%s; back within %.0f s of its repair", text, time.Since(began).Seconds()), nil
}

func failsThird(ctx context.Context, f *fleet) (string, error) {
	return f.measureDetection(ctx, "third", entropy.ChannelFailing, 3)
}

func slowWorker(ctx context.Context, f *fleet) (string, error) {
	return f.measureDetection(ctx, "slow", entropy.ChannelSlow, 3)
}

// hangs runs five batches, in which two of the 200 jobs hang once: one early in the first batch, and one late in the fourth.
func hangs(ctx context.Context, f *fleet) (string, error) {
	var all []batch
	var restarts []string
	for i := range 5 {
		if index, ok := map[int]int{0: 3, 3: 33}[i]; ok {
			if err := os.WriteFile(filepath.Join(f.dir, fmt.Sprint("hang-", index)), nil, 0o600); err != nil {
				return "", err
			}
		}
		b, err := f.run(ctx, true)
		if err != nil {
			return "", err
		}
		all = append(all, b)
		for _, j := range b.members {
			if a := j.Attempts[0]; a.Stuck {
				restarts = append(restarts, fmt.Sprintf("after %.1f s", a.EndedAt.Sub(*a.StartedAt).Seconds()))
			}
		}
	}
	return fmt.Sprintf("%s; %d of 2 restarted %s", describe(all), len(restarts), strings.Join(restarts, " and ")), nil
}

func sound(ctx context.Context, f *fleet) (string, error) {
	_, text, err := f.runs(ctx, "none", 4)
	if err != nil {
		return "", err
	}
	alarms, err := f.client.Deviations(ctx, entropy.DeviationFilter{Bounded: true})
	text += fmt.Sprintf("; %d alarms", len(alarms))
	for _, d := range alarms {
		text += fmt.Sprintf("\n    %s %s: %s", d.EntityID, d.Step, strings.Join(d.Why, "; "))
	}
	return text, err
}
