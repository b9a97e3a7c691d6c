package worker

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var firstSeed = flag.Uint64("seed", 0, "the first seed of TestWorkerHistories")

// historyFile is the size of the files of some jobs. Their transfers take up to four times the lease TTL.
const historyFile = 128 << 10

// history is a random sequence of jobs and faults. Its seed fixes that sequence, but not the order of the goroutines or
// their backoffs, so repeat a failed seed with -count.
type history struct {
	*fabric
	rng      *rand.Rand
	nodes    []*running
	jobs     []*attempt
	canceled map[entropy.JobID]bool
}

// proves J-4, J-11, W-4, W-5, H-1: the invariants hold through partitions, unreliable links, drains, cancels, crashes
// and restarts. Afterward every job ends with the result of its accepted attempt, and the workers hold nothing.
func TestWorkerHistories(t *testing.T) {
	t.Parallel()
	for i := range testenv.Count[uint64](3, 300) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				h := &history{fabric: f, rng: rand.New(rand.NewPCG(seed, 0)), canceled: map[entropy.JobID]bool{}}
				for i := range 3 {
					l := f.connect(entropy.WorkerID(fmt.Sprint("w", i)))
					f.do(func() { l.byteTime = h.upTo(4 * leaseTTL / historyFile) })
					conf := Config{Name: entropy.WorkerID(fmt.Sprint("w", i)), Slots: 1 + h.rng.IntN(2), ActorSlots: i % 2, Handlers: sleepers}
					h.nodes = append(h.nodes, f.startNode(conf))
					pass(0)
				}
				faults := []func(worker int){h.partition, h.unreliableLink, h.drain, h.cancelSome, h.restartWorker, h.crashWorker, h.restartControl}
				for _, i := range h.rng.Perm(len(faults)) {
					h.submitSome()
					pass(h.upTo(time.Second))
					faults[i](h.rng.IntN(len(h.nodes)))
					pass(h.upTo(3 * leaseTTL))
				}
				h.finish(t)
			})
		})
	}
}

func (h *history) upTo(d time.Duration) time.Duration { return time.Duration(h.rng.Int64N(int64(d))) }

// submitSome submits either enough short jobs to earn grants, or a few long jobs with various policies.
func (h *history) submitSome() {
	submit := func(spec entropy.JobSpec) {
		spec.Retry.MaxAttempts, spec.Retry.MaxLosses = 100, 100
		h.jobs = append(h.jobs, h.submit(fmt.Sprint("j", len(h.jobs)), spec))
	}
	if h.rng.IntN(3) == 0 {
		for range 40 {
			submit(sleep(h.upTo(200 * time.Millisecond)))
		}
		return
	}
	for range 6 {
		spec := sleep(h.upTo(3 * leaseTTL))
		switch h.rng.IntN(5) {
		case 0:
			spec = stopping(spec)
		case 1:
			spec = stopping(spec)
			spec.ConcurrencyKey = "key"
		case 2:
			spec.Disconnect.LateResult = jobs.LateDiscard
		case 3:
			spec.Env = map[string]string{"PRINT": "out"}
		}
		if spec.Env == nil && h.rng.IntN(2) == 0 {
			spec = h.withFiles(spec, historyFile)
		}
		submit(spec)
	}
}

func (h *history) partition(worker int) {
	h.nodes[worker].link.cut()
	pass(h.upTo(4 * leaseTTL))
	h.nodes[worker].link.heal()
}

// unreliableLink disturbs a third of a worker's calls for a while, which may overlap with the next faults.
func (h *history) unreliableLink(worker int) {
	rng, until := rand.New(rand.NewPCG(h.rng.Uint64(), 0)), time.Now().Add(h.upTo(8*leaseTTL))
	faults := []fault{refused, lostReply, stale, slowCall, slowReply}
	h.do(func() {
		h.nodes[worker].link.fault = func(string, int) fault {
			if i := rng.IntN(3 * len(faults)); i < len(faults) && time.Now().Before(until) {
				return faults[i]
			}
			return fine
		}
	})
}

func (h *history) drain(worker int) {
	h.setWorker(h.nodes[worker].conf.Name, jobs.WorkerDrain)
	pass(h.upTo(2 * leaseTTL))
	h.setWorker(h.nodes[worker].conf.Name, jobs.WorkerResume)
}

func (h *history) cancelSome(int) {
	for range 4 {
		id := h.jobs[len(h.jobs)-1-h.rng.IntN(min(len(h.jobs), 20))].job
		_, err := h.sys.Cancel(h.t.Context(), id, entropy.Operation{ID: entropy.NewID()})
		if entropy.ErrorCode(err) != entropy.CodeConflict { // otherwise it has ended
			h.must(err)
			h.canceled[id] = true
			pass(0) // a handler whose start was just reported may not have been called yet
			h.do(func() { h.check.Withdrawn(h.check.Job(id)) })
		}
	}
}

func (h *history) restartWorker(worker int) {
	h.must(h.nodes[worker].stop())
	pass(h.upTo(2 * leaseTTL))
	h.nodes[worker] = h.startNode(h.nodes[worker].given)
}

func (h *history) crashWorker(worker int) {
	n := h.nodes[worker]
	h.crash(n)
	if pass(h.upTo(2 * leaseTTL)); h.rng.IntN(2) == 0 {
		h.nodes[worker] = h.reboot(n)
	} else {
		h.nodes[worker] = h.startNode(n.given)
	}
}

func (h *history) restartControl(int) {
	h.stopControl()
	pass(h.upTo(2 * leaseTTL))
	h.startControl()
}

func (h *history) finish(t *testing.T) {
	h.await(t, "the end of all jobs", func() bool { return h.check.Open() == 0 })
	for _, n := range h.nodes {
		h.await(t, "an empty worker", func() bool { s := n.Stats(); return s.Running+s.Spooled == 0 })
	}
	pass(0)
	h.do(func() {
		h.check.Final(uint64(len(h.store.Log())), h.store.Record)
		for _, a := range h.jobs {
			j := h.job(a)
			if j.State == entropy.Canceled && h.canceled[j.ID] {
				continue
			}
			for a != nil && string(j.Result) != `"`+string(a.id)+`"` {
				a = a.next
			}
			if j.State != entropy.Succeeded || a == nil || a.verdict != jobs.VerdictAccepted || h.output(a, "stdout") != j.Spec.Env["PRINT"] ||
				len(j.Artifacts) != len(j.Spec.Inputs) {
				t.Errorf("%s is %s with the result %s of %+v; attempts %+v", j.ID, j.State, j.Result, a, j.Attempts)
			}
		}
		t.Logf("reached %v", h.reached)
	})
}
