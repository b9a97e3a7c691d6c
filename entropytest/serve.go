package entropytest

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/job"
)

const (
	serveName  = "handlers" // name of the worker that [Serve] starts
	serveSlots = 16         // how many jobs it runs at once
	longPoll   = entropy.Duration(service.MaxWait)
)

// Serve returns a [Memory] with one worker that runs the handlers as a real worker does: with
// retries, timeouts, cancellation, results, output, artifacts and actors, but without a process
// or a port. The worker has 16 slots, 32 more for named actors, and enough CPUs and memory for any
// job. When the test ends, Serve cancels the running handlers and waits for them.
//
//	lab := entropytest.Serve(t, Render.Handle(render))
//	frame, err := Render.Run(t.Context(), lab, scene)
func Serve(t testing.TB, handlers ...job.Handler) job.Lab {
	t.Helper()
	x, handlers := newExecutor(t, handlers)
	m := newMemory(x)
	w := &worker{t: t, memory: m, service: m.Fabric().Worker(serveName),
		handlers: map[string]job.Func{}, running: map[entropy.AssignmentID]*run{}}
	for _, h := range handlers {
		if w.handlers[h.Name] != nil {
			t.Fatalf("there are two handlers for %q", h.Name)
		}
		w.handlers[h.Name] = h.Do
	}
	registered, err := w.service.Register(context.Background(), jobs.Registration{
		Nonce: entropy.NewID(), KeyHash: KeyHash(serveName), BootID: "test", SpoolID: "test", Hostname: "test",
		Version: "test", Slots: serveSlots, Handlers: slices.Sorted(maps.Keys(w.handlers)),
		Labels:    map[string]string{actorslots.Label: strconv.Itoa(actorslots.Default)},
		Resources: entropy.Resources{entropy.ResourceCPU: entropy.CPUs(1 << 14), jobs.ResourceMemory: entropy.Bytes(1 << 44)},
	})
	if err != nil {
		t.Fatalf("register the worker of the handlers: %v", err)
	}
	w.incarnation = registered.Incarnation
	ctx, cancel := context.WithCancel(context.Background())
	w.goroutines.Go(func() { w.claim(ctx) })
	w.goroutines.Go(func() { w.followDirectives(ctx) })
	t.Cleanup(func() {
		cancel()
		w.goroutines.Wait()
	})
	return m
}

// worker connects the handlers of [Serve] to a [Memory]. Unlike a real worker it keeps no results on disk and retries
// no call, because neither side can crash or be cut off.
type worker struct {
	t           testing.TB
	memory      *Memory
	service     service.WorkerService
	handlers    map[string]job.Func
	incarnation uint64
	goroutines  sync.WaitGroup

	mu          sync.Mutex
	running     map[entropy.AssignmentID]*run
	beats       uint64
	completions uint64
}

// failed reports whether err is non-nil. If so, it also fails the test, unless the test has ended.
func (w *worker) failed(ctx context.Context, err error) bool {
	if err != nil && ctx.Err() == nil {
		w.t.Errorf("entropytest: the worker of the handlers: %v", err)
	}
	return err != nil
}

// claim requests jobs and starts them until ctx ends. It does not count free slots, because the scheduler never assigns
// more jobs than the worker has slots.
func (w *worker) claim(ctx context.Context) {
	for seq := uint64(1); ctx.Err() == nil; seq++ {
		reply, err := w.service.Claim(ctx, jobs.ClaimRequest{Incarnation: w.incarnation, ClaimSeq: seq, Want: serveSlots, Wait: longPoll})
		if w.failed(ctx, err) {
			return
		}
		for _, a := range reply.Assignments {
			r := &run{Assignment: a, worker: w, attempt: handler.NewAttempt()}
			w.mu.Lock()
			w.running[a.AssignmentID] = r // register before the ACK, because a stop directive may follow it
			w.mu.Unlock()
			w.goroutines.Go(func() {
				w.failed(ctx, r.execute(ctx))
				w.mu.Lock()
				defer w.mu.Unlock()
				delete(w.running, a.AssignmentID)
			})
		}
	}
}

// followDirectives passes the control plane's stop directives to the handlers until ctx ends.
func (w *worker) followDirectives(ctx context.Context) {
	for known := uint64(0); ctx.Err() == nil; {
		d, err := w.service.Directives(ctx, jobs.DirectivesRequest{Incarnation: w.incarnation, Known: known, Wait: longPoll})
		if w.failed(ctx, err) {
			return
		}
		known = d.Version
		w.mu.Lock()
		for _, stop := range d.Stop {
			if r := w.running[stop.AssignmentID]; r != nil {
				r.attempt.Term(stop.Reason)
			}
		}
		w.mu.Unlock()
	}
}

// report sends a run's progress in a heartbeat at once, so that a test need not wait for it.
func (w *worker) report(r *run, p jobs.Progress) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.progress = new(p.Bounded())
	w.beats++
	beat := jobs.Heartbeat{Incarnation: w.incarnation, Seq: w.beats}
	for id, r := range w.running {
		beat.Held = append(beat.Held, entropy.Held{JobID: r.JobID, AssignmentID: id, Progress: r.progress})
	}
	_, _ = w.service.Heartbeat(context.Background(), beat) // progress is best effort
}

// complete reports the end of a run.
func (w *worker) complete(ctx context.Context, c jobs.Completion) error {
	w.mu.Lock()
	w.completions++
	c.SpoolID, c.CompletionSeq = "test", w.completions
	w.mu.Unlock()
	replies, err := w.service.Complete(ctx, jobs.CompleteRequest{Incarnation: w.incarnation, Items: []jobs.Completion{c}})
	if err == nil && replies[0].Verdict != jobs.VerdictAccepted && replies[0].Verdict != jobs.VerdictSuperseded {
		return entropy.Errorf(entropy.CodeInvalid, "the result of job %s was not accepted: %s", c.JobID, replies[0].Message)
	}
	return err
}

// actorLab calls a Memory on behalf of one attempt of an actor. Unlike a real job token, it can access every job.
type actorLab struct {
	*Memory
	who core.Principal
}

// Submit implements [entropy.Service].
func (l actorLab) Submit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	return l.Memory.Submit(core.WithPrincipal(ctx, l.who), subs)
}

// Send implements [jobs.ActorService].
func (l actorLab) Send(ctx context.Context, to entropy.JobID, m jobs.Outgoing) (jobs.Sent, error) {
	return l.Memory.Send(core.WithPrincipal(ctx, l.who), to, m)
}

// Reply implements [jobs.ActorService].
func (l actorLab) Reply(ctx context.Context, id entropy.JobID, number uint64, r jobs.MailReply) error {
	return l.Memory.Reply(core.WithPrincipal(ctx, l.who), id, number, r)
}

// DoneWithMail implements [jobs.ActorService].
func (l actorLab) DoneWithMail(ctx context.Context, id entropy.JobID, d jobs.MailDone) error {
	return l.Memory.DoneWithMail(core.WithPrincipal(ctx, l.who), id, d)
}

// Receive implements jobs.ActorService.
func (l actorLab) Receive(ctx context.Context, q jobs.MailQuery) (jobs.MailPage, error) {
	return l.Memory.Receive(core.WithPrincipal(ctx, l.who), q)
}

// SaveState implements jobs.ActorService.
func (l actorLab) SaveState(ctx context.Context, id entropy.JobID, s jobs.ActorState) error {
	return l.Memory.SaveState(core.WithPrincipal(ctx, l.who), id, s)
}

// ExchangeLoans implements [jobs.ActorService].
func (l actorLab) ExchangeLoans(ctx context.Context, runner entropy.JobID, r jobs.LoanRequest) (jobs.LoanReply, error) {
	return l.Memory.ExchangeLoans(core.WithPrincipal(ctx, l.who), runner, r)
}

// SendNamed implements [jobs.ActorService].
func (l actorLab) SendNamed(ctx context.Context, m jobs.NamedMessage) (jobs.NamedReceipt, error) {
	return l.Memory.SendNamed(core.WithPrincipal(ctx, l.who), m)
}

// Actor is like [entropy.Client.Actor].
func (l actorLab) Actor() entropy.JobID { return entropy.JobID(l.who.Name) }
