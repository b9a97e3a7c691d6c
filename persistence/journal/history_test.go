package journal

import (
	"flag"
	"fmt"
	"testing"

	"github.com/entropy-fabric/entropy"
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
	jobs, changes := make([]*tracker, 250), make([]entropy.Change, 250)
	for j.Seq() < *historyEvents {
		claim := j.Seq()/1000 + 1
		for i := range jobs {
			jobs[i] = newTracker(entropy.NewID())
		}
		for _, step := range []func(*tracker) entropy.Change{
			func(k *tracker) entropy.Change { return k.change(b, submit) },
			func(k *tracker) entropy.Change { return k.assign(b, fmt.Sprint("worker-", claim%100), claim) },
			func(k *tracker) entropy.Change { return k.ack(b) },
			func(k *tracker) entropy.Change {
				l := k.lease()
				return k.change(b, entropy.Complete{WorkerID: l.WorkerID, Eligible: 3, Completion: entropy.Completion{JobID: k.job.ID,
					AssignmentID: l.AssignmentID, SpoolID: "spool-1", CompletionSeq: 1, Outcome: entropy.OutcomeSucceeded, ExitCode: new(0)}})
			},
		} {
			for i, k := range jobs {
				changes[i] = step(k)
			}
			must(b, j, changes...)
		}
	}
	b.ReportMetric(float64(j.Seq()), "events")
}
