package journal

import (
	"flag"
	"fmt"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

var (
	historyFile   = flag.String("history", "", "the journal that BenchmarkHistory fills; without it, a temporary one")
	historyEvents = flag.Uint64("events", 100_000, "how many events BenchmarkHistory leaves in it")
)

// BenchmarkHistory fills a journal with jobs that have succeeded, running 250 at a time. scripts/long-history measures
// a control plane on the result. Run it with -benchtime=1x.
func BenchmarkHistory(b *testing.B) {
	j := open(b, Config{Path: *historyFile, unsafe: true})
	submit := submitCmd(entropy.JobSpec{Command: []string{"true"}})
	trackers, changes := make([]*tracker, 250), make([]core.Change, 250)
	for j.Seq() < *historyEvents {
		claim := j.Seq()/1000 + 1
		for i := range trackers {
			trackers[i] = newTracker(entropy.NewID())
		}
		for _, step := range []func(*tracker) core.Change{
			func(k *tracker) core.Change { return k.change(b, submit) },
			func(k *tracker) core.Change { return k.assign(b, fmt.Sprint("worker-", claim%100), claim) },
			func(k *tracker) core.Change { return k.ack(b) },
			func(k *tracker) core.Change {
				l := k.lease()
				return k.change(b, jobs.Complete{WorkerID: l.WorkerID, Eligible: 3, JobID: k.job.ID,
					AssignmentID: l.AssignmentID, SpoolID: "spool-1", CompletionSeq: 1, Outcome: jobs.OutcomeSucceeded, ExitCode: new(0)})
			},
		} {
			for i, k := range trackers {
				changes[i] = step(k)
			}
			must(b, j, changes...)
		}
	}
	b.ReportMetric(float64(j.Seq()), "events")
}
