// Package turnlab runs the control plane's actors in virtual time, for tests that play the worker and the programs of named actors.
package turnlab

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// Lab is a control plane with one worker. Its methods fail the test on an unexpected error.
type Lab struct {
	*actors.System
	T *testing.T

	journal             *journal
	users               sync.Map // core.Principal by its string
	incarnation, claims uint64
	ran                 atomic.Uint64
}

// Fault decides the fate of a change: whether it is written, and which error its writer gets.
type Fault func(core.Change) (written bool, err error)

// journal passes everything through the stored format, and applies a [Fault].
type journal struct {
	*memjournal.Journal
	mu    sync.Mutex
	fault Fault
}

// Append implements the actors' journal.
func (j *journal) Append(ctx context.Context, changes ...core.Change) (entropy.Position, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	written, reported := true, error(nil)
	if j.fault != nil {
		written, reported = j.fault(changes[0])
	}
	if !written {
		return entropy.Position{}, reported
	}
	at, err := j.Journal.Append(ctx, changes...)
	if err != nil {
		return at, err
	}
	return at, reported
}

// AppendThen implements the actors' journal.
func (j *journal) AppendThen(change core.Change, then func(error)) {
	_, err := j.Append(context.Background(), change)
	then(err)
}

// Run calls f with a new lab.
func Run(t *testing.T, f func(*Lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &Lab{T: t}
		l.start(memjournal.NewEncoded())
		defer func() {
			l.Close()
			l.Pass(2 * time.Second) // protoactor's dead-letter throttle outlives its system by one second
		}()
		f(l)
	})
}

var worker = core.WithPrincipal(context.Background(), core.Principal{Role: core.RoleWorker, Name: "w", KeyHash: "key"})

func (l *Lab) start(store *memjournal.Store) {
	l.journal = &journal{Journal: memjournal.Open(store)}
	var err error
	l.System, err = actors.Start(context.Background(), actors.Config{Journal: l.journal, Numbers: l.journal, Store: memjournal.NewFiles(),
		Version: "test", LeaseTTL: 24 * time.Hour, User: l.user, Logger: slog.New(slog.DiscardHandler)})
	l.Want(err, "")
	held, err := l.journal.Leases(worker, "w")
	l.Want(err, "")
	r, err := l.Register(worker, jobs.Registration{Nonce: entropy.NewID(), KeyHash: "key", BootID: "boot", SpoolID: "spool", Hostname: "w", Slots: 8,
		Inventory: held})
	l.Want(err, "")
	l.incarnation, l.claims = r.Incarnation, 0
}

// Restart crashes the control plane, and starts another from its journal, without a fault. Running attempts continue.
func (l *Lab) Restart() {
	l.Close()
	l.journal.mu.Lock()
	store := l.journal.Store.Clone()
	l.journal.mu.Unlock()
	l.start(store)
	synctest.Wait()
}

// SetFault applies f to every change from now on. Nil ends the fault.
func (l *Lab) SetFault(f Fault) {
	l.journal.mu.Lock()
	defer l.journal.mu.Unlock()
	l.journal.fault = f
}

// Pass lets virtual time pass.
func (l *Lab) Pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// Want fails the test unless err has the given code. The empty code means no error.
func (l *Lab) Want(err error, code entropy.Code) {
	l.T.Helper()
	if entropy.ErrorCode(err) != code {
		l.T.Fatalf("error %v, want the code %q", err, code)
	}
}

// AddUser adds a user, and returns a context for their calls.
func (l *Lab) AddUser(name string, level core.Role, tenant string) context.Context {
	who := core.Principal{Role: core.RolePerson, Name: name, Level: level, Tenant: tenant}
	l.users.Store(who.String(), who)
	return core.WithPrincipal(context.Background(), who)
}

// RemoveUser removes a user.
func (l *Lab) RemoveUser(name string) { l.users.Store("person:"+name, core.Principal{}) }

func (l *Lab) user(principal string) (core.Principal, bool) {
	v, known := l.users.Load(principal)
	who, _ := v.(core.Principal)
	return who, !known || who.Role != ""
}

// Attempt is a running attempt of a job.
type Attempt struct {
	entropy.Held
	lab *Lab
}

// Start starts the next job, or returns nil if none is ready within a second.
func (l *Lab) Start() *Attempt {
	l.T.Helper()
	l.claims++
	r, err := l.Claim(worker, jobs.ClaimRequest{Incarnation: l.incarnation, ClaimSeq: l.claims, Want: 1, Wait: entropy.Duration(time.Second)})
	if l.Want(err, ""); len(r.Assignments) == 0 {
		return nil
	}
	held := entropy.Held{JobID: r.Assignments[0].JobID, AssignmentID: r.Assignments[0].AssignmentID}
	_, err = l.Ack(worker, jobs.AckRequest{Incarnation: l.incarnation, Items: []entropy.Held{held}})
	l.Want(err, "")
	return &Attempt{held, l}
}

// Context returns a context for calls with the attempt's token.
func (a *Attempt) Context() context.Context {
	return core.WithPrincipal(context.Background(), core.Principal{Role: core.RoleJob, Name: string(a.JobID), Token: string(a.AssignmentID)})
}

// Exchange makes a runner's call.
func (a *Attempt) Exchange(r jobs.LoanRequest) (jobs.LoanReply, error) {
	return a.lab.ExchangeLoans(a.Context(), a.JobID, r)
}

// Commit is the call of a runner that serves one actor. The zero commit returns the first batch.
func (a *Attempt) Commit(c jobs.TurnCommit) (jobs.TurnBatch, error) {
	return a.lab.CommitTurns(a.Context(), a.JobID, c)
}

// End reports that the attempt's program has exited, and waits for the consequences.
func (a *Attempt) End(exit int) {
	a.lab.T.Helper()
	a.Exit(exit)
	synctest.Wait()
}

// Exit is like End, but does not wait. It is safe for concurrent use.
func (a *Attempt) Exit(exit int) {
	l, outcome := a.lab, jobs.OutcomeSucceeded
	l.T.Helper()
	if exit != 0 {
		outcome = jobs.OutcomeFailed
	}
	_, err := l.Complete(worker, jobs.CompleteRequest{Incarnation: l.incarnation, Items: []jobs.Completion{{JobID: a.JobID, AssignmentID: a.AssignmentID,
		SpoolID: "spool", CompletionSeq: l.ran.Add(1), Outcome: outcome, ExitCode: &exit, Reason: entropy.ReasonExit}}})
	if err != nil {
		l.T.Error(err)
	}
}
