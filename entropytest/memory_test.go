package entropytest_test

import (
	"context"
	"errors"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
	"weak"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/job"
)

// proves I-2: Memory, the reference implementation, passes the conformance suite.
func TestMemory(t *testing.T) {
	entropytest.Service(t, func(*testing.T) entropytest.Fabric { return entropytest.NewMemory().Fabric() })
}

// A synctest bubble fails if a goroutine is still blocked at its end, so this test also detects leaks.
func TestBehaviorInBubble(t *testing.T) {
	testenv.Integration(t)
	for name, test := range behaviors {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, entropytest.Serve) })
		})
	}
}

// Memory is public API, so it must not expose the actor system's other methods.
func TestMemoryHasNoOtherMethods(t *testing.T) {
	type promised interface {
		entropy.Service
		service.WorkerService
		Fabric() entropytest.Fabric
	}
	var m promised = entropytest.NewMemory()
	equal(t, "the number of methods", reflect.TypeOf(m).NumMethod(), reflect.TypeFor[promised]().NumMethod())
}

// register returns a worker of m in its first incarnation.
func register(t *testing.T, m *entropytest.Memory) service.WorkerService {
	w := m.Fabric().Worker("w")
	must(w.Register(t.Context(), jobs.Registration{Nonce: entropy.NewID(), KeyHash: entropytest.KeyHash("w"), BootID: "boot", SpoolID: "spool", Slots: 2}))
	return w
}

func TestNothingExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), entropytest.NewMemory()
		w := register(t, m)
		for range 2 {
			must(job.Start(ctx, m, job.Spec{Command: []string{"true"}}))
		}
		got := must(w.Claim(ctx, jobs.ClaimRequest{Incarnation: 1, ClaimSeq: 1, Want: 2, Wait: job.Duration(time.Second)})).Assignments
		must(w.Ack(ctx, jobs.AckRequest{Incarnation: 1, Items: []entropy.Held{{JobID: got[0].JobID, AssignmentID: got[0].AssignmentID}}}))
		for range 60 { // an hour
			equal(t, "the number of ended jobs", len(must(m.Wait(ctx, []job.ID{got[0].JobID}, time.Minute))), 0)
		}
		equal(t, "the job with an ACK", must(m.Job(ctx, got[0].JobID)).State, entropy.Running)
		equal(t, "the job without one", must(m.Job(ctx, got[1].JobID)).State, entropy.Assigned)
		equal(t, "the worker", must(m.Workers(ctx))[0].State, jobs.WorkerAlive)
	})
}

func TestAbandonedClaimTakesNoJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := entropytest.NewMemory()
		w := register(t, m)
		for seq, patience := range []time.Duration{0, time.Second} {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			_, err := w.Claim(ctx, jobs.ClaimRequest{Incarnation: 1, ClaimSeq: uint64(seq + 1), Want: 1, Wait: job.Duration(time.Minute)})
			equal(t, "the error", err, context.DeadlineExceeded)
			cancel()
		}
		h := must(job.Start(t.Context(), m, job.Spec{Command: []string{"true"}}))
		synctest.Wait()
		equal(t, "the state", must(h.Job(t.Context())).State, entropy.Pending)
	})
}

func TestDelaysInBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, began := t.Context(), time.Now()
		lab := entropytest.Serve(t, work.Handle(func(ctx context.Context, _ string) (string, error) {
			if job.Current(ctx).Attempt == 1 {
				return "", job.RetryAfter(errors.New("busy"), 150*time.Minute)
			}
			return "", nil
		}))
		must(lab.CreateSchedule(ctx, entropy.ScheduleSpec{Name: "hourly", Cron: "@hourly", Job: job.Spec{Handler: "other"}}, entropy.Operation{}))
		must(work.Run(ctx, lab, ""))
		equal(t, "the delay", time.Since(began).Round(time.Second), 150*time.Minute)
		fired := must(lab.Jobs(ctx, entropy.JobFilter{States: []entropy.State{entropy.Pending}}))
		equal(t, "the number of scheduled jobs", len(fired.Jobs), 2)
	})
}

func TestServeStopsHandlersWhenTheTestEnds(t *testing.T) {
	g := newGate()
	t.Run("test", func(t *testing.T) {
		must(work.Start(t.Context(), entropytest.Serve(t, work.Handle(g.handle)), ""))
		<-g.started
	})
	equal(t, "the number of stopped handlers", len(g.stopped), 1)
}

// The actors' timers do not keep an unused Memory alive.
func TestMemoryIsCollected(t *testing.T) {
	m := entropytest.NewMemory()
	register(t, m)
	name := strings.Repeat("n", 64)
	must(job.Start(t.Context(), m, job.Spec{Name: name, Command: []string{"true"}, NotBefore: new(time.Now().Add(time.Hour))}))
	stored := weak.Make(unsafe.StringData(name)) // the journal holds the same string data
	runtime.GC()
	equal(t, "whether the job is kept while m is in use", stored.Value() != nil, true)
	runtime.KeepAlive(m)
	await.Until(t, "the job to be collected", func() bool {
		runtime.GC()
		return stored.Value() == nil
	})
}

// A call keeps the actors alive, although nothing else refers to the Memory.
func TestLastCallOutlivesMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.AfterFunc(time.Second, runtime.GC)
		m := entropytest.NewMemory()
		h := must(job.Start(t.Context(), m, job.Spec{Command: []string{"true"}, QueueTimeout: job.Duration(10 * time.Second)}))
		equal(t, "the number of ended jobs", len(must(m.Wait(t.Context(), []job.ID{h.ID()}, time.Minute))), 1)

		time.AfterFunc(time.Second, runtime.GC)
		must(register(t, entropytest.NewMemory()).Directives(t.Context(), jobs.DirectivesRequest{Incarnation: 1, Known: 2, Wait: job.Duration(time.Minute)}))
	})
}

func BenchmarkServe(b *testing.B) {
	for b.Loop() {
		must(work.Run(b.Context(), entropytest.Serve(b, work.Handle(echo)), ""))
	}
}

// In a synctest bubble the clock stands still, so all jobs are submitted in the same millisecond.
func TestJobsStartInOrderOfSubmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, m := t.Context(), entropytest.NewMemory()
		w, spec := register(t, m), job.Spec{Command: []string{"true"}}
		for _, sub := range []entropy.Submission{{ID: "z", Spec: spec}, {ID: "y", Spec: spec, Array: &entropy.ArraySpec{}}, {ID: "x", Spec: spec}} {
			must(entropy.SpawnAll(ctx, m, []entropy.Submission{sub}))
		}
		got := must(w.Claim(ctx, jobs.ClaimRequest{Incarnation: 1, ClaimSeq: 1, Want: 2})).Assignments
		equal(t, "the first two jobs", got[0].JobID+" "+got[1].JobID, "z y.0")
	})
}
