package turns_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorslots"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/internal/testing/turnlab"
)

// startTime is how long the simulated program takes to start.
const startTime = 200 * time.Millisecond

// program plays a kind's runners, like Python with one thread. A message says what its turn does.
type program struct {
	*turnlab.Lab
	stopped context.Context //nolint:containedctx // it ends the test's goroutines

	mu      sync.Mutex
	runners []entropy.JobID
	fails   bool // at its start
	hangs   bool // likewise
}

// withProgram runs f while a worker runs the runners of the kind "k".
func withProgram(t *testing.T, f func(*program)) {
	withKind(t, func(l *turnlab.Lab) {
		ctx, stop := context.WithCancel(l.T.Context())
		p, running := &program{Lab: l, stopped: ctx}, new(sync.WaitGroup)
		running.Go(func() {
			for ctx.Err() == nil {
				if a := l.Start(); a != nil {
					running.Go(func() { a.Exit(p.run(a)) })
				}
			}
		})
		defer running.Wait()
		defer stop()
		f(p)
	})
}

func (p *program) started() []entropy.JobID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.runners)
}

// block lets time pass, and reports false if the runner is stopped first.
func (p *program) block(a *turnlab.Attempt, d time.Duration) bool {
	for end := time.Now().Add(d); time.Now().Before(end); await.Elapse(min(time.Until(end), 100*time.Millisecond)) {
		if j, err := p.Job(p.stopped, a.JobID); err != nil || j.CancelRequested || p.stopped.Err() != nil {
			return false
		}
	}
	return true
}

// run is one runner. It returns its exit code.
func (p *program) run(a *turnlab.Attempt) int {
	p.mu.Lock()
	p.runners = append(p.runners, a.JobID)
	fails, hangs := p.fails, p.hangs
	if p.mu.Unlock(); !p.block(a, startTime) || fails || hangs && !p.block(a, 24*time.Hour) {
		return 1
	}
	for call := (jobs.LoanRequest{Want: 256, Queues: true}); ; call.Number++ {
		reply, err := a.Exchange(call)
		if err != nil || reply.End || p.stopped.Err() != nil {
			return 0
		}
		call.Commits, call.Want = nil, 256
		for i, loan := range reply.Loans {
			var c jobs.TurnCommit
			for _, m := range loan.Messages {
				switch body := string(m.Body); body {
				case `"crash"`:
					return 139
				case `"hang"`, `"io"`, `"grow"`: // a background thread hands in the other loans
					for _, other := range reply.Loans[i+1:] {
						call.Commits = append(call.Commits, jobs.LoanCommit{Loan: other.ID})
					}
					_, _ = a.Exchange(jobs.LoanRequest{Commits: call.Commits, Light: true})
					call.Commits, call.Want, call.Light, reply.Loans = nil, 1, true, reply.Loans[:i+1]
					if !p.block(a, map[string]time.Duration{`"hang"`: time.Hour, `"io"`: 50 * time.Millisecond, `"grow"`: 4 * time.Second}[body]) {
						return 143
					}
					call.Large = call.Large || body == `"grow"`
				case `"freeze"`: // that thread cannot run either
					p.block(a, time.Hour)
					return 143
				}
				c.Turns = append(c.Turns, jobs.TurnResult{Number: m.Number})
			}
			if call.Commits = append(call.Commits, jobs.LoanCommit{Loan: loan.ID, Commit: c}); i+1 == len(reply.Loans) {
				break
			}
		}
	}
}

func (p *program) tell(name, body string) entropy.JobID {
	r, err := p.SendNamed(p.stopped, jobs.NamedMessage{To: named(name), Body: []byte(body)})
	p.Want(err, "")
	return r.JobID
}

// ask returns how long an actor takes to reply.
func (p *program) ask(name, body string) time.Duration {
	began := time.Now()
	if r, err := p.SendNamed(p.stopped, jobs.NamedMessage{To: named(name), Body: []byte(body), Wait: entropy.Duration(time.Minute)}); r.Reply == nil {
		p.T.Errorf("actor %s has not replied: %+v, %v", name, r, err)
	}
	return time.Since(began)
}

// askAll asks n actors at once, and returns the longest wait.
func (p *program) askAll(n int, body string) time.Duration {
	waits, callers := make([]time.Duration, n), new(sync.WaitGroup)
	for i := range n {
		callers.Go(func() { waits[i] = p.ask(fmt.Sprint(i), body) })
	}
	callers.Wait()
	return slices.Max(waits)
}

func (p *program) job(id entropy.JobID) *entropy.Job {
	j, err := p.Job(p.stopped, id)
	p.Want(err, "")
	return j
}

// unfinished counts the runners that have started and not ended.
func (p *program) unfinished() int {
	return len(slices.DeleteFunc(slices.Compact(p.started()), func(id entropy.JobID) bool { return p.job(id).State.Terminal() }))
}

func TestOneBadActorDelaysTheOthersByAtMostTwoSeconds(t *testing.T) {
	testenv.Integration(t)
	for _, bad := range []string{`"hang"`, `"freeze"`, `"crash"`} {
		t.Run(bad, func(t *testing.T) {
			withProgram(t, func(p *program) {
				id := p.tell("bad", bad) // it is in the first reply, ahead of many others
				worst := p.askAll(1000, "1")
				for range 150 {
					p.Pass(time.Second)
					worst = max(worst, p.askAll(3, "1"))
				}
				if j := p.job(id); worst > 2*time.Second || j.Failures < 2 || j.Mail().Done != 0 {
					t.Errorf("another actor has waited %s; the bad one has %d failures, and the mailbox %+v", worst, j.Failures, j.Mail())
				}
				page, err := p.Jobs(p.stopped, entropy.JobFilter{Labels: map[string]string{jobs.LabelKind: "k"}, States: []entropy.State{entropy.Retrying}})
				if p.Want(err, ""); slices.ContainsFunc(page.Jobs, func(j *entropy.Job) bool { return j.ID != id }) {
					t.Errorf("%d actors are blamed", len(page.Jobs))
				}
			})
		})
	}
}

func TestLightRunnersDouble(t *testing.T) {
	withProgram(t, func(p *program) {
		p.ask("a", "1")
		for i := range 20 {
			p.tell(fmt.Sprint("hung", i), `"hang"`)
		}
		if took := p.ask("a", "1"); took > 4*time.Second {
			t.Errorf("behind 20 hung turns, an ask takes %s", took)
		}
		for i, id := range p.started() {
			if light := p.job(id).Spec.Labels[actorslots.LightLabel] != ""; light != (i > 0) {
				t.Errorf("runner %d is light: %t", i, light)
			}
		}
	})
}

func TestTurnsThatWaitAndThenGrowGetNoLightRunners(t *testing.T) {
	withProgram(t, func(p *program) {
		p.askAll(40, `"grow"`)
		if slices.ContainsFunc(p.started(), func(id entropy.JobID) bool { return p.job(id).Spec.Labels[actorslots.LightLabel] != "" }) {
			t.Error("a runner is light")
		}
	})
}

func TestLightRunnersEndWhenTheirKindGrows(t *testing.T) {
	withProgram(t, func(p *program) {
		for range 10 {
			p.askAll(32, `"io"`)
		}
		light := p.started()[1:]
		p.ask("a", `"grow"`)
		p.Pass(time.Second)
		if slices.ContainsFunc(light, func(id entropy.JobID) bool { return p.job(id).State != entropy.Succeeded }) {
			t.Errorf("%d of %d runners are left", p.unfinished(), len(light))
		}
	})
}

// A crash in a later turn of a loan is traced to its message with one more crash.
func TestCrashIsTracedToItsMessage(t *testing.T) {
	withProgram(t, func(p *program) {
		for range 20 {
			p.tell("a", "1")
		}
		id := p.tell("a", `"crash"`)
		p.Pass(3 * startTime)
		if j := p.job(id); j.Mail().Done != 20 || j.State != entropy.Retrying || len(p.started()) != 2 {
			t.Errorf("after %d runners, the actor is %s at message %d", len(p.started()), j.State, j.Mail().Done)
		}
	})
}

func TestRunnersFollowTheLoad(t *testing.T) {
	withProgram(t, func(p *program) {
		for range 20 {
			p.askAll(50, "1")
		}
		if n := len(p.started()); n != 1 {
			t.Errorf("quick turns have started %d runners", n)
		}
		var took time.Duration
		for range 10 {
			took = p.askAll(32, `"io"`)
		}
		if took > 32*50*time.Millisecond/4 {
			t.Errorf("32 turns of 50 ms take %s with %d runners", took, p.unfinished())
		}
		for range 200 {
			p.askAll(4, "1")
			p.Pass(100 * time.Millisecond)
		}
		if n := p.unfinished(); n != 1 {
			t.Errorf("%d runners are left for quick turns", n)
		}
		if p.Pass(16 * time.Second); p.unfinished() != 0 {
			t.Error("an idle runner stays")
		}
		for _, id := range p.started() {
			if j := p.job(id); j.State != entropy.Succeeded {
				t.Errorf("a runner is %s: %s", j.State, j.Message)
			}
		}
	})
}

func TestRunnerIsReplacedHourlyWithoutAPause(t *testing.T) {
	withProgram(t, func(p *program) {
		p.ask("a", "1")
		for end := time.Now().Add(61 * time.Minute); time.Now().Before(end); {
			step := 10 * time.Second
			if left := time.Until(end); left < 75*time.Second && left > 55*time.Second {
				step = startTime / 4
			}
			if p.Pass(step); p.ask("a", "1") >= startTime/2 {
				t.Fatal("an ask has waited for a start")
			}
		}
		if len(p.started()) != 2 || p.unfinished() != 1 {
			t.Errorf("%d runners have started, and %d are left", len(p.started()), p.unfinished())
		}
	})
}

func TestFailingStartBacksOffUntilNobodyWaits(t *testing.T) {
	withProgram(t, func(p *program) {
		p.mu.Lock()
		p.fails = true
		p.mu.Unlock()
		id := p.tell("a", "1")
		p.Pass(10 * time.Minute)
		if n := len(p.started()); n < 5 || n > 15 || p.unfinished() != 1 {
			t.Errorf("the program has started %d times, in %d runners", n, p.unfinished())
		}
		_, err := p.Cancel(p.stopped, id, entropy.Operation{})
		p.Want(err, "")
		if p.Pass(time.Minute); p.unfinished() != 0 {
			t.Error("the runner is still retried")
		}
	})
}

func TestStartThatHangsIsStopped(t *testing.T) {
	withProgram(t, func(p *program) {
		p.Want(p.DefineKind(p.stopped, "k", entropy.JobSpec{Command: []string{"true"}, RunTimeout: entropy.Duration(2 * time.Second)}), "")
		p.mu.Lock()
		p.hangs = true
		p.mu.Unlock()
		r, err := p.SendNamed(p.stopped, jobs.NamedMessage{To: named("a"), Body: []byte("1"), Wait: entropy.Duration(15 * time.Second)})
		if p.Want(err, ""); !strings.Contains(r.Obstacle, "still starting") {
			t.Errorf("the caller is told %q", r.Obstacle)
		}
		p.mu.Lock()
		p.hangs = false
		p.mu.Unlock()
		if took := p.ask("a", "1"); took > 6*time.Second {
			t.Errorf("the reply took %s more", took)
		}
	})
}

func TestBusyRunnersMakeWayForAJob(t *testing.T) {
	withProgram(t, func(p *program) {
		for i := range 400 {
			p.tell(fmt.Sprint(i), `"grow"`)
		}
		p.Pass(30 * time.Second)
		r, err := p.Submit(p.stopped, []entropy.Submission{{ID: "job", Spec: entropy.JobSpec{Command: []string{"true"}}}})
		p.Want(cmp.Or(err, r[0].Err()), "")
		if p.Pass(time.Millisecond); p.job("job").StartedAt != nil {
			t.Fatal("the runners have left a slot free")
		}
		if p.Pass(5 * time.Second); p.job("job").StartedAt == nil || p.unfinished() == 0 {
			t.Errorf("the job is %s beside %d runners", p.job("job").State, p.unfinished())
		}
	})
}
