package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	sendTimeout = time.Minute      // how long to try to store a message if the context has no deadline
	firstWait   = 5 * time.Second  // limits the first request of an ask, whose response confirms that the message is stored
	lastWait    = time.Second / 20 // an ask's last request ends this long before its deadline, so that its response arrives in time
)

// ErrRejected is wrapped by the error of [ActorRef.Ask] if the actor or its owner rejected the message.
var ErrRejected = errors.New("rejected the message")

// ErrTurnFailed is wrapped by the error of [ActorRef.Ask] if the message's turn returned an error, panicked or timed out.
// The turn had no effect, and asking again with the same [Key] runs it again.
var ErrTurnFailed = errors.New("the turn failed")

// ActorKind is a kind of named actors with state S and messages M, which are both encoded as JSON.
type ActorKind[S, M any] struct {
	name    string
	options []Option
}

// DefineActor declares a kind of named actors. Use [With] to set the spec of their jobs. The first message stores the
// kind in the cluster, unless it exists; to change a stored kind, call [ActorKind.Define]. Sending never changes it, or
// old and new clients would undo each other's options. If an option differs from the stored kind, the first
// [ActorRef.Send] or [ActorRef.Ask] of a process logs a warning with [log/slog].
func DefineActor[S, M any](kind string, options ...Option) ActorKind[S, M] {
	return ActorKind[S, M]{kind, options}
}

// Define stores the kind in the cluster, or replaces its spec and its runners.
func (k ActorKind[S, M]) Define(ctx context.Context, lab Lab) error {
	return repeat(ctx, func() error { return lab.DefineKind(ctx, k.name, *kindSpec(k.name, k.options)) })
}

// Named returns the address of an actor. The name is any text of 1 to 256 bytes. The first message creates the actor.
func (k ActorKind[S, M]) Named(name string) ActorRef[M] {
	return ActorRef[M]{jobs.ActorName{Kind: k.name, Name: name}, k.options}
}

func kindSpec(kind string, options []Option) *Spec {
	r := request{Spec: Spec{Handler: kind}}
	for _, option := range options {
		option(&r)
	}
	return &r.Spec
}

// ActorRef is the address of a named actor that receives messages of type M. It is safe for concurrent use.
type ActorRef[M any] struct {
	name    jobs.ActorName
	options []Option
}

// Send stores a message in the actor's mailbox. It retries through restarts and failovers, without storing the message
// twice, until the deadline of ctx or else for a minute. To call it again safely after an error, pass a [Key].
// In a turn, use [Turn.Send] instead.
func (a ActorRef[M]) Send(ctx context.Context, lab Lab, body M, options ...entropy.SendOption) error {
	_, err := a.store(ctx, lab, body, 0, options)
	return err
}

// Ask is like Send, but also waits for the message's turn, and decodes its reply into reply unless that is nil. If ctx
// ends first, the message stays in the mailbox. Asking again with the same [Key] returns the first reply or rejection.
func (a ActorRef[M]) Ask(ctx context.Context, lab Lab, body M, reply any, options ...entropy.SendOption) error {
	wait := firstWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = max(0, min(wait, time.Until(deadline)/2))
	}
	d, err := a.store(ctx, lab, body, wait, options)
	if err != nil {
		return err
	}
	if err := d.awaitReply(ctx); err != nil || reply == nil {
		return err
	}
	if err := json.Unmarshal(d.receipt.Reply, reply); err != nil {
		return fmt.Errorf("%s handled the message, but its reply is not a %T: %w", a.name, reply, err)
	}
	return nil
}

// message checks and encodes a message for this actor.
func (a ActorRef[M]) message(body any) (m jobs.NamedMessage, err error) {
	typed, ok := body.(M)
	if want := reflect.TypeFor[M](); !ok && (body != nil || want.Kind() != reflect.Interface) {
		return m, entropy.Errorf(entropy.CodeInvalid, "%s receives messages of type %s, not %T", a.name, want, body)
	}
	spec := kindSpec(a.name.Kind, a.options)
	m = jobs.NamedMessage{Tenant: spec.Tenant, To: a.name, Define: spec}
	m.Body, err = encodeValue("message", &typed)
	return m, cmp.Or(core.ValidateID("kind", a.name.Kind), checkName("an actor", a.name.Name), err)
}

// store sends a message until the control plane confirms it.
func (a ActorRef[M]) store(ctx context.Context, lab Lab, body M, wait time.Duration, options []entropy.SendOption) (*delivery, error) {
	if childkey.InTurn(ctx) {
		return nil, entropy.Errorf(entropy.CodeInvalid, "a turn cannot send through a client, because the turn may run again: use Turn.Send")
	}
	var out jobs.Outgoing
	for _, option := range options {
		option(&out)
	}
	if out.Delay != 0 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "a message to a named actor cannot be delayed: use Turn.Timer")
	}
	m, err := a.message(body)
	if err != nil {
		return nil, err
	}
	m.Key, m.Wait = cmp.Or(out.Key, entropy.NewID()), Duration(wait)
	d := &delivery{lab: lab, message: m}
	if err := repeat(ctx, func() error { return d.send(ctx) }); errors.Is(err, ErrTurnFailed) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("send to %s with the key %q: %w", a.name, m.Key, err)
	}
	warnOfIgnoredOptions(ctx, lab, a.name.Kind, a.options)
	return d, nil
}

// delivery is a message from outside and its latest receipt.
type delivery struct {
	lab     Lab
	message jobs.NamedMessage
	receipt jobs.NamedReceipt
}

func (d *delivery) send(ctx context.Context) error {
	receipt, err := d.lab.SendNamed(ctx, d.message)
	if err == nil {
		d.receipt = receipt
	}
	if entropy.ErrorCode(err) == entropy.CodeTurnFailed {
		return turnFailed{err}
	}
	return err
}

type turnFailed struct{ error }

func (e turnFailed) Unwrap() []error { return []error{e.error, ErrTurnFailed} }

// awaitReply repeats a stored message until its receipt has a reply.
func (d *delivery) awaitReply(ctx context.Context) error {
	for d.receipt.Reply == nil && d.receipt.Rejected == "" {
		if ctx.Err() != nil {
			return fmt.Errorf("%s has not replied to message %d, which stays in its mailbox%s: %w", d.message.To, d.receipt.Number,
				human.InBrackets(d.receipt.Obstacle), ctx.Err())
		}
		wait := service.MaxWait / 2
		if deadline, ok := ctx.Deadline(); ok {
			wait = min(wait, time.Until(deadline)-lastWait)
		}
		if d.message.Wait = Duration(wait); wait <= 0 {
			<-ctx.Done()
		} else if err := repeat(ctx, func() error { return d.send(ctx) }); errors.Is(err, ErrTurnFailed) {
			return err
		} else if err != nil && !retry.Transient(err) && ctx.Err() == nil {
			return fmt.Errorf("wait for the reply of %s to message %d: %w", d.message.To, d.receipt.Number, err)
		}
	}
	if d.receipt.Rejected != "" {
		return withCode(fmt.Errorf("%s %w: %s", d.message.To, ErrRejected, d.receipt.Rejected), d.receipt.Error)
	}
	return nil
}

// repeat retries an idempotent call after transient errors, until the deadline of ctx or else for sendTimeout.
func repeat(ctx context.Context, call func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, limited := ctx.Deadline()
	backoff, start := retry.Backoff{First: 100 * time.Millisecond, Max: time.Second, Jitter: true}, time.Now()
	var unknown error
	for {
		err := call()
		if err == nil || !retry.Transient(err) && ctx.Err() == nil {
			return err
		}
		if retry.Unknown(err) {
			unknown = err // a later error does not make the outcome known
		}
		if !limited && time.Since(start) > sendTimeout {
			return cmp.Or(unknown, err)
		}
		if !backoff.Wait(ctx) {
			return fmt.Errorf("%w: %w", ctx.Err(), cmp.Or(unknown, err))
		}
	}
}
