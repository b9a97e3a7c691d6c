package actors_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// turnLab has a worker and the kind "k", and plays the kind's runner.
type turnLab struct {
	*lab
	w      *node
	runner entropy.Held // zero until one is needed
}

// inTurnLab runs f in a new turnLab. The journal passes everything through its stored format.
func inTurnLab(t *testing.T, slots int, f func(l *turnLab)) {
	t.Helper()
	inLabWith(t, func(l *lab) {
		l.journal, l.log = openMemory(memjournal.NewEncoded()), io.Discard
		l.configure = func(c *actors.Config) { c.LeaseTTL = 2 * time.Hour }
	}, func(l *lab) {
		tl := &turnLab{lab: l}
		tl.define("true")
		tl.w = l.actorWorker(slots)
		f(tl)
	})
}

func (l *turnLab) define(command string) {
	l.t.Helper()
	l.wantCode(l.sys.DefineKind(context.Background(), "k", entropy.JobSpec{Command: []string{command}, RunTimeout: entropy.Duration(time.Hour)}), "")
}

// restartControl crashes the control plane, and registers the worker with the next one.
func (n *node) restartControl() {
	n.l.crash()
	var err error
	n.held, err = n.l.journal.Leases(n.ctx, entropy.WorkerID(n.reg.Hostname))
	n.l.wantCode(err, "")
	n.register()
	synctest.Wait()
}

func ofKindK(name string) jobs.ActorName { return jobs.ActorName{Kind: "k", Name: name} }

func (l *lab) askNamed(name, body, key string, wait time.Duration) (jobs.NamedReceipt, error) {
	return l.sys.SendNamed(context.Background(), jobs.NamedMessage{To: ofKindK(name), Body: []byte(body), Key: key, Wait: entropy.Duration(wait)})
}

func (l *lab) tellNamed(name string, bodies ...string) (id entropy.JobID) {
	l.t.Helper()
	for _, body := range bodies {
		r, err := l.askNamed(name, body, "", 0)
		l.wantCode(err, "")
		id = r.JobID
	}
	return id
}

func (l *lab) actor(name string) *entropy.Job {
	l.t.Helper()
	j, err := l.sys.NamedActor(context.Background(), "", ofKindK(name))
	l.wantCode(err, "")
	return j
}

// exchange makes a runner's call, but waits only briefly for loans.
func (l *lab) exchange(h entropy.Held, r jobs.LoanRequest) (jobs.LoanReply, error) {
	ctx, cancel := context.WithTimeout(tokenOf(h), 20*time.Millisecond)
	defer cancel()
	defer synctest.Wait()
	reply, err := l.sys.ExchangeLoans(ctx, h.JobID, r)
	if ctx.Err() != nil {
		err = nil
	}
	return reply, err
}

// borrow returns all the loans that the kind has. It starts a runner if the last one has ended.
func (l *turnLab) borrow() []jobs.Loan {
	l.t.Helper()
	for {
		if l.runner.JobID == "" {
			l.runner = l.w.run()
		}
		reply, err := l.exchange(l.runner, jobs.LoanRequest{Want: 100})
		if l.wantCode(err, ""); !reply.End {
			return reply.Loans
		}
		l.endRunner()
	}
}

func (l *turnLab) endRunner() {
	l.w.complete(l.runner, jobs.OutcomeSucceeded)
	l.runner = entropy.Held{}
}

// next checks an actor's next loan against the description of its messages.
func (l *turnLab) next(name, want string) (loan jobs.Loan) {
	l.t.Helper()
	if turnbox.Waiting(l.actor(name)) > 0 {
		loans := l.borrow()
		if i := slices.IndexFunc(loans, func(x jobs.Loan) bool { return x.Name == name }); i >= 0 {
			loan = loans[i]
		}
	}
	if got := describeMessages(loan.Messages); got != want {
		l.t.Fatalf("the next loan of %s has %q, want %q", name, got, want)
	}
	return loan
}

func describeMessages(messages []jobs.TurnMessage) string {
	var all []string
	for _, m := range messages {
		text := m.Timer + string(m.Body)
		if m.Ended != nil {
			text = fmt.Sprint(m.Ended.ID, "-", m.Ended.State)
		} else if m.Returned != nil {
			text = "returned-" + string(m.Returned.Body)
		}
		all = append(all, fmt.Sprint(m.Number, ":", text))
	}
	return strings.Join(all, " ")
}

// commit commits a loan.
func (l *turnLab) commit(loan jobs.Loan, c jobs.TurnCommit) error {
	_, err := l.exchange(l.runner, jobs.LoanRequest{Commits: []jobs.LoanCommit{{Loan: loan.ID, Commit: c}}})
	return err
}

// turns commits turns of an actor's next loan, which it returns, and then checks the loan after that.
func (l *turnLab) turns(name string, c jobs.TurnCommit, want string) jobs.Loan {
	l.t.Helper()
	loan := l.handle(name, c)
	l.next(name, want)
	return loan
}

func (l *turnLab) handle(name string, c jobs.TurnCommit) jobs.Loan {
	l.t.Helper()
	for _, loan := range l.borrow() {
		if loan.Name == name {
			l.wantCode(l.commit(loan, c), "")
			return loan
		}
	}
	l.t.Fatalf("actor %s is not lent", name)
	return jobs.Loan{}
}

func oneTurn(number uint64, effects ...jobs.TurnEffect) jobs.TurnCommit {
	return jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: number, Effects: effects}}}
}

func sendTo(name, body string) jobs.TurnEffect {
	return jobs.TurnEffect{To: ofKindK(name), Body: []byte(body)}
}

// failEvents fails the appends that have an event of the given type.
func (l *lab) failEvents(typ string) {
	l.journal.set(func(c core.Change) error {
		if slices.ContainsFunc(c.Events, func(e entropy.Event) bool { return e.Type == typ }) {
			return entropy.Errorf(entropy.CodeDiskFull, "full")
		}
		return nil
	})
}
