package job

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
	"github.com/entropy-fabric/entropy/internal/format/turnoutput"
)

// The turns of a loan are committed early once they reach one of these limits.
const (
	commitInterval = 50 * time.Millisecond
	commitBytes    = 1 << 20
)

var errGoexit = errors.New("the turn's goroutine has exited")

// loan runs the turns for a prefix of one actor's messages.
type loan[S, M any] struct {
	*jobs.Loan
	do     func(*Turn, *S, M) (any, error)
	actor  jobs.ActorName
	tenant string
	own    Run // what [Current] returns in a turn
	files  turnFiles

	state json.RawMessage // after the last successful turn; nil for a new actor
	next  *S              // a decoded copy of state that no turn has seen, or nil

	mu      sync.Mutex
	outcome outcome // of the turns that have ended
	over    bool    // the outcome is reported
}

func (r *runner[S, M]) newLoan(lent *jobs.Loan, reply *jobs.LoanReply) *loan[S, M] {
	l := &loan[S, M]{Loan: lent, do: r.do, actor: jobs.ActorName{Kind: reply.Kind, Name: lent.Name}, tenant: reply.Tenant, state: lent.State}
	first := lent.Messages[0].Number
	l.files = turnFiles{r.run.Files,
		turnoutput.Writer{To: r.stdout, Actor: l.actor, First: first}, turnoutput.Writer{To: r.stderr, Actor: l.actor, First: first}}
	l.own = Run{Files: &l.files, JobID: lent.JobID, Attempt: r.run.Attempt, Payload: r.run.Payload, Env: r.run.Env, GPUs: r.run.GPUs,
		AssignmentID: r.run.AssignmentID, Own: r.run.Own}
	l.outcome.Loan = lent.ID
	return l
}

// run runs the turns, and calls report once: when they have ended, or when one has exceeded the timeout.
func (l *loan[S, M]) run(ctx context.Context, timeout time.Duration, report func(outcome)) {
	ctx, cancel := context.WithCancelCause(l.own.With(childkey.WithTurn(ctx)))
	failure := errGoexit
	defer func() {
		l.end(failure, report)
		cancel(nil)
	}()
	var timer *time.Timer
	if timeout > 0 {
		timer = time.AfterFunc(timeout, func() {
			late := fmt.Errorf("it did not end within the run timeout of %s", Duration(timeout))
			l.end(late, report)
			cancel(late)
		})
		defer timer.Stop()
	}
	for i, start, effects := 0, time.Now(), 0; ; i++ {
		m := &l.Messages[i]
		t := &Turn{ctx: ctx, actor: l.actor, tenant: l.tenant, message: m, own: ActorRef[M]{name: l.actor}, result: jobs.TurnResult{Number: m.Number}}
		if err := l.runTurn(t); err != nil {
			failure = err
			return
		}
		size := l.add(t)
		if effects += len(t.result.Effects); i+1 == len(l.Messages) || t.result.Finish != nil || size >= commitBytes || effects >= maxEffects ||
			time.Since(start) >= commitInterval || ctx.Err() != nil {
			failure = nil
			return
		}
		if timer != nil {
			timer.Reset(timeout)
		}
	}
}

// add adds a turn to the outcome, and returns the outcome's size.
func (l *loan[S, M]) add(t *Turn) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := &l.outcome.Commit
	if c.Turns, c.State = append(c.Turns, t.result), l.state; bytes.Equal(l.state, l.State) {
		c.State = nil
	}
	l.outcome.size += t.bytes + len(t.result.Reply)
	return l.outcome.size
}

// end reports the outcome, unless that is done. The failure is that of the next turn, and may be nil.
func (l *loan[S, M]) end(failure error, report func(outcome)) {
	l.mu.Lock()
	o, over := l.outcome, l.over
	l.over = true
	l.mu.Unlock()
	if n := len(o.Commit.Turns); failure != nil && !over && n < len(l.Messages) && (n == 0 || o.Commit.Turns[n-1].Finish == nil) {
		o.Commit.Error = shorten(fmt.Errorf("message %d: %w", l.Messages[n].Number, failure))
		if v, ok := errors.AsType[*Verdict](failure); ok && !v.Permanent {
			o.Commit.RetryAfter = new(Duration(v.After))
		}
		fmt.Fprintf(&l.files.stderr, "message %d: %v\n", l.Messages[n].Number, failure)
	}
	_, _ = l.files.stdout.Flush(), l.files.stderr.Flush() // the worker reports a log that it cannot write
	if o.size += len(o.Commit.State); !over {
		report(o)
	}
}

// runTurn calls the function and completes t.result. Only a successful turn changes l.state.
func (l *loan[S, M]) runTurn(t *Turn) (err error) {
	defer func() {
		t.over = true
		if p := recover(); p != nil {
			fmt.Fprintf(&l.files.stderr, "panic: %v\n\n%s", p, debug.Stack())
			err = errors.Join(fmt.Errorf("panic: %v", p), t.checkNoticed())
		}
	}()
	state := l.next
	if l.next = nil; state == nil {
		if state, err = decodeState[S](l.state); err != nil {
			return err
		}
	}
	var body M
	if m := t.message; m.Ended == nil && m.Returned == nil {
		if err := lossless.Unmarshal(m.Body, &body); err != nil {
			return fmt.Errorf("it does not have the type %T: %w", body, err)
		}
	}
	reply, err := l.do(t, state, body)
	if v, ok := errors.AsType[*Verdict](err); ok && v.Permanent && t.checkNoticed() == nil {
		t.result = jobs.TurnResult{Number: t.message.Number, Reject: cmp.Or(shorten(err), "no reason was given"), Error: encodeError(err)}
		fmt.Fprintf(&l.files.stderr, "rejected message %d: %v\n", t.message.Number, err)
		return nil
	}
	if err := errors.Join(t.checkNoticed(), err, t.err); err != nil {
		return err
	}
	return l.accept(t, state, reply)
}

func (l *loan[S, M]) accept(t *Turn, state *S, reply any) (err error) {
	if t.result.Reply, err = encodeValue("reply", reply); err != nil {
		return err
	}
	if t.result.Finish != nil {
		l.state = nil
		return nil
	}
	encoded, err := encodeValue(lossless.State, state)
	if err != nil {
		return err
	}
	if l.next, err = decodeState[S](encoded); err == nil { // never store a state that cannot be loaded
		l.state = encoded
	}
	return err
}

// shorten returns the start of an error's text. The log has all of it.
func shorten(err error) string { return fmt.Sprintf("%.1000s", err.Error()) }

// turnFiles are a runner's files, with the output tagged for one actor.
type turnFiles struct {
	Files
	stdout, stderr turnoutput.Writer
}

func (f *turnFiles) Stdout() io.Writer    { return &f.stdout }
func (f *turnFiles) Stderr() io.Writer    { return &f.stderr }
func (f *turnFiles) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(&f.stderr, nil)) }
