package actors_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// alarmOf returns the alarms of one sort that a tenant's user sees, or an admin if tenant is "".
func (l *lab) alarmOf(kind, tenant string) (text string) {
	ctx := context.Background()
	if tenant != "" {
		ctx = core.WithPrincipal(ctx, core.Principal{Role: core.RolePerson, Level: core.RoleUser, Name: tenant, Tenant: tenant})
	}
	status, err := l.sys.Status(ctx)
	l.wantCode(err, "")
	for _, a := range status.AlarmDetails {
		if a.Kind == kind {
			text += alarms.Line(a)
		}
	}
	return text
}

func (l *lab) wantText(got string, parts ...string) {
	l.t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			l.t.Errorf("%q lacks %q", got, part)
		}
	}
}

func TestAlarmForActorsThatWait(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		l.submit(entropy.JobSpec{Tenant: "other"})
		busy, id := l.w.run(), l.tellNamed("ann", "1")
		l.tellNamed("ben", "1")
		if l.w.live(50 * time.Second); l.alarmOf(alarms.ActorsWaiting, "") != "" {
			t.Error("an alarm before a minute has passed")
		}
		l.w.live(15 * time.Second)
		l.wantText(l.alarmOf(alarms.ActorsWaiting, jobs.DefaultTenant), "2 actors of kind k", "such as job 2", "cannot start: all slots are in use")
		if got := l.alarmOf(alarms.ActorsWaiting, "other"); got != "" {
			t.Errorf("another tenant sees %q", got)
		}
		x, err := l.sys.Explain(context.Background(), id)
		l.wantCode(err, "")
		l.wantText(x.Summary, "all slots are in use")
		l.w.complete(busy, jobs.OutcomeSucceeded)
		if l.borrow(); l.alarmOf(alarms.ActorsWaiting, "") != "" {
			t.Error("the alarm stays")
		}
		x, _ = l.sys.Explain(context.Background(), id)
		l.wantText(x.Summary, "has its turn")
	})
}

// A program that fails at its start backs off, also if it exits with 0. Its callers see why, and its actors lose nothing.
func TestProgramThatFailsAtItsStart(t *testing.T) {
	inTurnLab(t, 2, func(l *turnLab) {
		id := l.tellNamed("a", "1")
		var runner entropy.Held
		for _, outcome := range []jobs.Outcome{jobs.OutcomeSucceeded, jobs.OutcomeFailed, jobs.OutcomeFailed} {
			l.w.live(5 * time.Second)
			runner = l.w.run()
			_, err := l.sys.AppendLog(l.w.ctx, jobs.LogUpload{JobID: runner.JobID, AssignmentID: runner.AssignmentID, Stream: "stderr"},
				[]byte("Traceback\nImportError: numpy\n"))
			l.wantCode(err, "")
			l.w.complete(runner, outcome)
			l.want(runner.JobID, entropy.Retrying)
		}
		r, err := l.askNamed("b", "1", "", time.Millisecond)
		l.wantCode(err, "")
		l.wantText(r.Obstacle, "fails at its start", `"ImportError: numpy"`)
		l.w.restartControl()
		l.wantText(l.alarmOf(alarms.ActorsHeld, ""), "the program of kind k", "entropy release")
		_, err = l.sys.Release(context.Background(), id, entropy.Operation{})
		l.wantCode(err, "")
		l.want(runner.JobID, entropy.Pending)
		if l.next("a", "1:1"); l.runner.JobID != runner.JobID || l.job(id).Failures != 0 || l.alarmOf(alarms.ActorsHeld, "") != "" {
			t.Errorf("runner %s serves; the actor has %d failures; %s", l.runner.JobID, l.job(id).Failures, l.alarmOf(alarms.ActorsHeld, ""))
		}
	})
}

func TestDeployReplacesRunners(t *testing.T) {
	inTurnLab(t, 2, func(l *turnLab) {
		l.tellNamed("slow", "1", "2")
		l.tellNamed("failing", "1")
		broken := l.tellNamed("broken", "1")
		l.handle("broken", jobs.TurnCommit{Error: "a bug", RetryAfter: new(entropy.Duration(time.Hour))})
		slow, failing, old := l.next("slow", "1:1 2:2"), l.next("failing", "1:1"), l.runner
		l.define("true") // the code on the workers may have changed
		l.want(broken, entropy.Scheduled)
		l.w.live(20 * time.Second)
		l.runner = entropy.Held{}
		l.next("slow", "")
		l.next("broken", "1:1")
		reply, err := l.exchange(old, jobs.LoanRequest{Number: 1, Want: 1,
			Commits: []jobs.LoanCommit{{Loan: slow.ID, Commit: oneTurn(1)}, {Loan: failing.ID, Commit: jobs.TurnCommit{Error: "a bug"}}}})
		if err != nil || !reply.End || l.job(old.JobID).CancelRequested {
			t.Errorf("the old runner gets %+v, %v", reply, err)
		}
		l.next("slow", "2:2")
		l.next("failing", "1:1") // the new code gets it at once
	})
}

func TestRetryRestartsARunningTurn(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		id := l.tellNamed("a", "1", "2")
		for range 3 {
			l.next("a", "1:1 2:2")
			if l.revive(id); !l.job(l.runner.JobID).CancelRequested {
				t.Fatal("its runner goes on")
			}
			l.endRunner()
		}
		if j := l.want(id, entropy.Scheduled); j.Failures != 0 {
			t.Errorf("it has %d failures", j.Failures)
		}
	})
}

func TestHeldActorIsNotLent(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		id := l.tellNamed("a", "1", "2")
		loan := l.next("a", "1:1 2:2")
		_, err := l.sys.Hold(context.Background(), id, entropy.Operation{})
		l.wantCode(err, "")
		l.wantCode(l.commit(loan, oneTurn(1)), "")
		l.next("a", "")
		_, err = l.sys.Release(context.Background(), id, entropy.Operation{})
		l.wantCode(err, "")
		l.next("a", "2:2")
	})
}

func TestRunnerNeedsNoQuota(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		l.asleepWith("a", "1")
		l.endRunner()
		l.submit(entropy.JobSpec{Require: map[string]string{"no": "worker"}})
		l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxQueued: 1})
		l.tellNamed("a", "2")
		l.next("a", "2:2")
	})
}

// A program that knows only one actor keeps its state between calls, so it goes on only while that state is right.
func TestRunnerOfOneActor(t *testing.T) {
	inTurnLab(t, 2, func(l *turnLab) {
		turns := func(h entropy.Held, c jobs.TurnCommit, want string) jobs.TurnBatch {
			t.Helper()
			batch, err := l.sys.CommitTurns(tokenOf(h), h.JobID, c)
			if got := describeMessages(batch.Messages); err != nil || got != want {
				t.Fatalf("the next batch is %q, want %q; error %v", got, want, err)
			}
			return batch
		}
		l.tellNamed("a", "1", "2", "3")
		l.tellNamed("b", "4")
		a, first := l.w.run(), jobs.TurnCommit{Turns: oneTurn(1).Turns, State: []byte(`{"n": "<"}`)}
		if batch := turns(a, jobs.TurnCommit{}, "1:1 2:2 3:3"); batch.Actor != ofKindK("a") || batch.Tenant != jobs.DefaultTenant {
			t.Errorf("batch %+v", batch)
		}
		turns(a, first, "2:2 3:3")
		turns(a, first, "2:2 3:3")
		b := l.w.run()
		turns(b, jobs.TurnCommit{}, "1:4")
		turns(b, oneTurn(1), "")
		l.w.complete(b, jobs.OutcomeSucceeded)
		l.wantText(fmt.Sprint(l.sys.SlowStarts()), "kind k is slow", "define the kind again")

		l.w.restartControl()
		turns(a, oneTurn(2), "")
		l.w.complete(a, jobs.OutcomeSucceeded)
		a = l.w.run()
		if batch := turns(a, jobs.TurnCommit{}, "2:2 3:3"); !strings.Contains(string(batch.State), `"n"`) {
			t.Errorf("the state is %s", batch.State)
		}
		turns(a, jobs.TurnCommit{Turns: oneTurn(2).Turns, Error: "broken"}, "")
		if l.define("new"); len(l.sys.SlowStarts()) > 0 || l.actor("a").Mail().Done != 2 {
			t.Errorf("concerns %+v; mailbox %+v", l.sys.SlowStarts(), l.actor("a").Mail())
		}
	})
}

func TestHungTurnsAreNamedWhenNoRunnerFits(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		hung := l.tellNamed("hung", "1")
		l.borrow()
		r, err := l.askNamed("a", "1", "", 10*time.Second)
		l.wantCode(err, "")
		l.wantText(r.Obstacle, fmt.Sprintf("that of job %d, which has run for 10s", l.job(hung).Number), "pass threads to serve")
	})
}

func TestActorLogOutlivesTheKindsLaterRunners(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		var first entropy.JobID
		for i := range 12 {
			first = cmp.Or(first, l.asleepWith(fmt.Sprint(i), "1"))
			_, err := l.sys.AppendLog(l.w.ctx, jobs.LogUpload{JobID: l.runner.JobID, AssignmentID: l.runner.AssignmentID, Stream: "stdout"},
				fmt.Appendf(nil, "k/%d\t1\tline %[1]d\n", i))
			l.wantCode(err, "")
			l.endRunner()
		}
		if chunk, err := l.sys.Log(context.Background(), entropy.LogQuery{JobID: first, Stream: "stdout"}); err != nil || string(chunk.Data) != "line 0\n" {
			t.Errorf("the log is %q, %v", chunk.Data, err)
		}
	})
}

// A recent runner may have lines from the time of runners that the log no longer includes.
func TestActorLogHasNoGaps(t *testing.T) {
	inTurnLab(t, 1, func(l *turnLab) {
		const turns = 150
		var id entropy.JobID
		for i := 1; i <= turns; i++ {
			l.tellNamed("a", "0")
			id = l.handle("a", oneTurn(uint64(i))).JobID
			text := fmt.Appendf(nil, "k/a\t%d\t%[1]d\n", i)
			if i == turns {
				text = append([]byte("k/a\t1\t1\n"), text...)
			}
			_, err := l.sys.AppendLog(l.w.ctx, jobs.LogUpload{JobID: l.runner.JobID, AssignmentID: l.runner.AssignmentID, Stream: "stdout"}, text)
			l.wantCode(err, "")
			l.endRunner()
		}
		chunk, err := l.sys.Log(context.Background(), entropy.LogQuery{JobID: id, Stream: "stdout"})
		want := ""
		for i := turns - bytes.Count(chunk.Data, []byte("\n")) + 1; i <= turns; i++ {
			want += fmt.Sprintln(i)
		}
		if err != nil || string(chunk.Data) != want || len(want) < 300 {
			t.Errorf("the log is %q, %v", chunk.Data, err)
		}
	})
}
