package turns_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/internal/testing/turnlab"
)

func named(name string) jobs.ActorName { return jobs.ActorName{Kind: "k", Name: name} }

// withKind runs f in a lab that has the kind "k".
func withKind(t *testing.T, f func(*turnlab.Lab)) {
	turnlab.Run(t, func(l *turnlab.Lab) {
		l.Want(l.DefineKind(l.T.Context(), "k", entropy.JobSpec{Command: []string{"true"}}), "")
		f(l)
	})
}

// started sends an actor its first message, and starts a runner that has it.
func started(l *turnlab.Lab, name string) *turnlab.Attempt {
	_, err := l.SendNamed(l.T.Context(), jobs.NamedMessage{To: named(name), Body: number(1)})
	l.Want(err, "")
	runner := l.Start()
	_, err = runner.Commit(jobs.TurnCommit{})
	l.Want(err, "")
	return runner
}

func TestKeysBelongToASenderAndARecipient(t *testing.T) {
	withKind(t, func(l *turnlab.Lab) {
		ann, ben := l.AddUser("ann", core.RoleOperator, ""), l.AddUser("ben", core.RoleOperator, "")
		for i, c := range []struct {
			who           context.Context
			to, key, body string
			number        uint64
			code          entropy.Code
		}{
			{ann, "a", "key", `{"n":1}`, 1, ""},
			{ann, "a", "key", `{ "n": 1 }`, 1, ""},
			{ann, "a", "key", `{"n":2}`, 0, entropy.CodeConflict},
			{ben, "a", "key", `{"n":2}`, 2, ""},
			{ann, "b", "key", `{"n":2}`, 1, ""},
			{ann, "a", "", `1`, 3, ""},
			{ann, "a", "", `1`, 4, ""},
			{ann, "a", strings.Repeat("k", jobs.MaxMailKey+1), `1`, 0, entropy.CodeInvalid},
			{ann, "a", "", `"` + strings.Repeat("x", jobs.MaxMailBody) + `"`, 0, entropy.CodeTooLarge},
			{ann, "a", "", `{`, 0, entropy.CodeInvalid},
		} {
			r, err := l.SendNamed(c.who, jobs.NamedMessage{To: named(c.to), Key: c.key, Body: []byte(c.body)})
			if entropy.ErrorCode(err) != c.code || err == nil && r.Number != c.number {
				l.T.Errorf("case %d: message %d, error %v", i, r.Number, err)
			}
			l.Restart()
		}
	})
}

func TestOnlyALiveRunnerCommits(t *testing.T) {
	withKind(t, func(l *turnlab.Lab) {
		turn := jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Effects: []jobs.TurnEffect{{To: named("c"), Body: number(2)}}}}, State: number(1)}
		old, other := started(l, "a"), started(l, "b")
		for _, who := range []context.Context{l.T.Context(), other.Context()} {
			_, err := l.CommitTurns(who, old.JobID, turn)
			l.Want(err, entropy.CodeForbidden)
		}
		_, err := l.SendNamed(old.Context(), jobs.NamedMessage{To: named("c"), Body: number(2)})
		l.Want(err, entropy.CodeInvalid)
		old.End(1)
		next := l.Start()
		_, err = old.Commit(turn)
		l.Want(err, entropy.CodeSuperseded)
		if batch, err := next.Commit(jobs.TurnCommit{}); err != nil || batch.State != nil || len(batch.Messages) != 1 {
			l.T.Errorf("the next attempt gets %+v, %v", batch, err)
		}
		_, err = l.NamedActor(l.T.Context(), "", named("c"))
		l.Want(err, entropy.CodeNotFound)
	})
}

// The control plane crashes after it has delivered a turn's effects, and before it has recorded that.
func TestRedeliveryStartsNoSecondChild(t *testing.T) {
	withKind(t, func(l *turnlab.Lab) {
		parent := started(l, "a")
		l.SetFault(func(c core.Change) (bool, error) {
			if slices.ContainsFunc(c.Events, func(e entropy.Event) bool { return e.Type == jobs.JobEffectsDelivered }) {
				return false, entropy.Errorf(entropy.CodeUnavailable, "not written")
			}
			return true, nil
		})
		turn := jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Effects: []jobs.TurnEffect{{Start: "child", Spec: &entropy.JobSpec{Command: []string{"true"}}}}}}}
		_, err := parent.Commit(turn)
		l.Want(err, "")
		l.Start().End(0)
		parent.End(0)
		l.Restart()
		l.Restart()
		batch, err := l.Start().Commit(jobs.TurnCommit{})
		if l.Want(err, ""); len(batch.Messages) != 1 || batch.Messages[0].Ended.State != entropy.Succeeded || l.Start() != nil {
			l.T.Errorf("the child ran again, or its parent gets %+v", batch.Messages)
		}
	})
}

func TestRejectionsThatNobodyLearnsOfAreReportedForADay(t *testing.T) {
	testenv.Integration(t)
	withKind(t, func(l *turnlab.Lab) {
		attempt := started(l, "a")
		go func() {
			_, _ = l.SendNamed(l.T.Context(), jobs.NamedMessage{To: named("a"), Body: number(2), Wait: entropy.Duration(time.Minute)})
		}()
		l.Pass(time.Millisecond)
		for range 2 {
			_, err := attempt.Commit(jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: 1, Reject: "private"}, {Number: 2, Reject: "private"}}})
			l.Want(err, "")
		}
		attempt.End(0)
		if all := l.RejectedSends(); len(all) != 1 || !strings.Contains(all[0].Title, "rejected 1 message,") || strings.Contains(all[0].Title+all[0].Detail, "private") {
			l.T.Errorf("the concerns are %+v", all)
		}
		if l.Pass(25 * time.Hour); len(l.RejectedSends()) != 0 {
			l.T.Error("the rejection is still reported")
		}
	})
}
