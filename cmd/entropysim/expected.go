package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/sim/study"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
)

func expectedCommand(args []string, stdout, stderr io.Writer) int {
	f := newFlags("entropysim expected",
		"Replays a workload log, and counts how often a job's real duration lies in the 80 % range\nthat was stated when it was submitted. "+
			"Jobs of one user and program count as one name.\n", stderr)
	trace := f.String("trace", "", "the `FILE` of the workload, as for entropysim study")
	if code, ok := parse(f, args, stderr, func() error {
		if *trace == "" {
			return errors.New("-trace is required")
		}
		return nil
	}); !ok {
		return code
	}
	jobs, err := (&studyOptions{trace: *trace, stderr: stderr, sized: true}).readTrace()
	if err != nil {
		fmt.Fprintf(stderr, "entropysim expected: %v\n", err)
		return exitBroken
	}
	stated, below, above := coverage(jobs)
	percent := func(n int) float64 { return 100 * float64(n) / float64(max(1, stated)) }
	fmt.Fprintf(stdout, "%d jobs, %d with a range: %.1f %% within it, %.1f %% shorter, %.1f %% longer\n",
		len(jobs), stated, percent(stated-below-above), percent(below), percent(above))
	return 0
}

// coverage replays a workload and counts the jobs for which a range of durations was forecast. It also counts how many
// of them ran shorter than that range, and how many longer. Each job starts on submission, and its forecast uses only
// the jobs that have ended by then.
func coverage(workload study.Workload) (stated, below, above int) {
	m, epoch := peers.New(), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var ending []*entropy.Job // sorted by end time
	for i := range workload {
		row := &workload[i]
		now := epoch.Add(row.Submit)
		for ; len(ending) > 0 && !ending[0].FinishedAt.After(now); ending = ending[1:] {
			m.Job(ending[0], *ending[0].FinishedAt)
		}
		j := entropy.Job{ID: entropy.JobID(strconv.Itoa(i)), State: entropy.Running, Spec: entropy.JobSpec{Tenant: row.Tenant, Name: cmp.Or(row.Name, "job")}}
		f := m.Forecast(&j, now)
		if x := f.Expected(now); x != nil {
			if stated++; max(row.Runtime, time.Millisecond) < x.Low.D() {
				below++
			} else if row.Runtime > x.High.D() {
				above++
			}
		}
		done, end := j, now.Add(row.Runtime)
		j.Lease, j.Attempts = &jobs.Lease{AssignmentID: "a"}, []entropy.Attempt{{AssignmentID: "a", StartedAt: &now}}
		m.Job(&j, now)
		done.State, done.FinishedAt, done.Attempts = entropy.Succeeded, &end,
			[]entropy.Attempt{{AssignmentID: "a", StartedAt: &now, EndedAt: &end, End: entropy.EndSucceeded}}
		at, _ := slices.BinarySearchFunc(ending, end, func(o *entropy.Job, t time.Time) int { return o.FinishedAt.Compare(t) })
		ending = slices.Insert(ending, at, &done)
	}
	return stated, below, above
}
