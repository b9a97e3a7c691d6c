package job

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// The turns of a batch are committed early once they reach one of these limits.
const (
	commitInterval = 50 * time.Millisecond
	commitBytes    = 1 << 20
)

// Serve is like [ActorKind.Handle], but if the message is an ask, an error or panic undoes the turn and rejects the
// message. The caller gets [ErrRejected], and the actor continues with its next message. Sends, timers and crashes are
// still retried, because nobody would learn of their loss. So is an ask whose error comes from [RetryAfter] or [Snooze],
// or whose actor has a state that cannot be decoded.
func (k ActorKind[S, M]) Serve(do func(t *Turn, state *S, message M) (reply any, err error)) Handler {
	return k.handler(do, true)
}

// Handle returns a handler that calls do for each message of the kind's actors, one message at a time for each actor.
// The new state, the reply and the effects recorded in the [Turn] take effect together, exactly once. The function itself
// may run again for the same message.
//
// A new actor's state is the zero value, or an empty map. Each turn gets the state as decoded from JSON. A turn fails if
// that would lose data, as in an unexported field that is not tagged `json:"-"`, or a stored field that S lacks and
// that is not empty.
//
// An error or panic discards the turn, and the message is tried again; after the last allowed failure, the actor is
// held. An error from [Permanent] instead rejects the message. Use [ActorKind.Serve] so that a bad ask cannot hold the actor.
//
// A body that is not an M, or has a non-empty field that M lacks, is rejected if its caller asked for a reply. Any other
// such message fails its turn, because the fault may be in the code.
func (k ActorKind[S, M]) Handle(do func(t *Turn, state *S, message M) (reply any, err error)) Handler {
	return k.handler(do, false)
}

func (k ActorKind[S, M]) handler(do func(*Turn, *S, M) (any, error), rejectsAsks bool) Handler {
	return Handler{k.name, func(ctx context.Context, run *Run) (any, error) {
		s, err := ownLab(run)
		if err != nil {
			return nil, Permanent(fmt.Errorf("%s is a kind of named actors: send one a message instead of submitting a job", k.name))
		}
		loop := turnLoop[S, M]{do: do, run: run, rejectsAsks: rejectsAsks}
		return nil, loop.serve(ctx, s)
	}}
}

// turnLoop runs the turns of one attempt.
type turnLoop[S, M any] struct {
	do     func(*Turn, *S, M) (any, error)
	run    *Run
	actor  jobs.ActorName
	tenant string
	state  json.RawMessage // after the last successful turn; nil for a new actor
	next   *S              // a decoded copy of state that no turn has seen, or nil

	rejectsAsks bool // see [ActorKind.Serve]
}

// serve runs and commits batches until the actor must sleep or a turn fails.
func (l *turnLoop[S, M]) serve(ctx context.Context, s jobs.ActorService) error {
	batch, err := s.CommitTurns(ctx, l.run.JobID, jobs.TurnCommit{})
	l.actor, l.tenant, l.state = batch.Actor, batch.Tenant, batch.State
	turnCtx := context.WithValue(ctx, turnKey{}, true)
	for err == nil && len(batch.Messages) > 0 {
		commit, failure := l.runBatch(turnCtx, batch.Messages)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if failure != nil {
			fmt.Fprintln(l.run.Stderr(), failure)
			commit.Error = shorten(failure)
		}
		batch, err = s.CommitTurns(ctx, l.run.JobID, commit)
		err = errors.Join(failure, err)
	}
	if v, ok := errors.AsType[*Verdict](err); ok { // a failed turn neither ends the actor nor puts it to sleep
		return RetryAfter(err, v.After)
	}
	return cmp.Or(err, Snooze(0))
}

// runBatch runs the turns for a prefix of the messages. If one fails, it returns the earlier ones and the error.
func (l *turnLoop[S, M]) runBatch(ctx context.Context, messages []jobs.TurnMessage) (c jobs.TurnCommit, failure error) {
	start, before, size, effects := time.Now(), l.state, 0, 0
	for i := range messages {
		m := &messages[i]
		t := &Turn{ctx: ctx, actor: l.actor, tenant: l.tenant, message: m, own: ActorRef[M]{name: l.actor}, result: jobs.TurnResult{Number: m.Number}}
		if err := l.runTurn(t); err != nil {
			failure = fmt.Errorf("message %d: %w", m.Number, err)
			break
		}
		c.Turns = append(c.Turns, t.result)
		size, effects = size+t.bytes+len(t.result.Reply), effects+len(t.result.Effects)
		if t.result.Finish != nil || size >= commitBytes || effects >= maxEffects || time.Since(start) >= commitInterval || ctx.Err() != nil {
			break
		}
	}
	if !bytes.Equal(before, l.state) {
		c.State = l.state
	}
	return c, failure
}

// runTurn calls the function and completes t.result. Only a successful turn changes l.state.
func (l *turnLoop[S, M]) runTurn(t *Turn) (err error) {
	loaded := false // a state that cannot be decoded is not the fault of the message
	defer func() {
		t.over = true
		if p := recover(); p != nil {
			fmt.Fprintf(l.run.Stderr(), "panic: %v\n\n%s", p, debug.Stack())
			err = errors.Join(fmt.Errorf("panic: %v", p), t.checkNoticed())
		}
		if err != nil && loaded && l.rejectsAsks && t.message.Asked && !asksForRetry(err) {
			l.reject(t, err)
			err = nil
		}
	}()
	state := l.next
	if l.next = nil; state == nil {
		if state, err = decodeState[S](l.state); err != nil {
			return err
		}
	}
	loaded = true
	var body M
	if m := t.message; m.Ended == nil && m.Returned == nil {
		if err := decodeValue(m.Body, &body); err != nil {
			if err = fmt.Errorf("it does not have the type %T: %w", body, err); !m.Asked {
				return err
			}
			l.reject(t, err)
			return nil
		}
	}
	reply, err := l.do(t, state, body)
	if v, ok := errors.AsType[*Verdict](err); ok && v.Permanent && t.checkNoticed() == nil {
		l.reject(t, err)
		return nil
	}
	if err := errors.Join(t.checkNoticed(), err, t.err); err != nil {
		return err
	}
	return l.accept(t, state, reply)
}

// asksForRetry reports whether an error comes from [RetryAfter] or [Snooze].
func asksForRetry(err error) bool {
	v, ok := errors.AsType[*Verdict](err)
	return ok && !v.Permanent
}

func (l *turnLoop[S, M]) accept(t *Turn, state *S, reply any) (err error) {
	if t.result.Reply, err = encodeValue("reply", reply); err != nil {
		return err
	}
	if t.result.Finish != nil {
		l.state = nil
		return nil
	}
	encoded, err := encodeValue(stateValue, state)
	if err != nil {
		return err
	}
	if l.next, err = decodeState[S](encoded); err == nil { // never store a state that cannot be loaded
		l.state = encoded
	}
	return err
}

func (l *turnLoop[S, M]) reject(t *Turn, why error) {
	t.result = jobs.TurnResult{Number: t.message.Number, Reject: cmp.Or(shorten(why), "no reason was given")}
	fmt.Fprintf(l.run.Stderr(), "rejected message %d: %v\n", t.message.Number, why)
}

// shorten returns the start of an error's text. The log has all of it.
func shorten(err error) string { return fmt.Sprintf("%.1000s", err.Error()) }
