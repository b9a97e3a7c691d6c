package cli

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// SendPatience is how long a call that is safe to repeat is repeated while
	// the control plane cannot be reached: long enough for a restart.
	SendPatience = 15 * time.Second
	// WatchPatience is how long a command that was already watching keeps trying.
	// A control plane that was killed comes back with every job it had.
	WatchPatience = 5 * time.Minute

	// FirstPause is the delay before the first retry.
	FirstPause = 200 * time.Millisecond
	maxPause   = 3 * time.Second
)

// Patience repeats calls over an outage of the control plane, with growing
// pauses. An outage lasts from the first error to the next success.
type Patience struct {
	a       *App
	Limit   time.Duration // longest outage that is sat out
	since   time.Time     // start of the outage, zero while there is none
	backoff retry.Backoff
}

// NewPatience returns a patience that sits out an outage of at most limit.
func (a *App) NewPatience(limit time.Duration) *Patience {
	return &Patience{a: a, Limit: limit, backoff: retry.Backoff{First: FirstPause, Max: maxPause}}
}

// OK notes that a call was answered.
func (p *Patience) OK() {
	if !p.since.IsZero() {
		p.a.Notef("reconnected to the control plane")
	}
	p.since = time.Time{}
	p.backoff.Reset()
}

// Failed judges an error. It returns nil after a pause when the call should be
// made again, and the error to end with otherwise.
func (p *Patience) Failed(ctx context.Context, err error) error {
	if !retry.Transient(err) || ctx.Err() != nil {
		return err
	}
	now := p.a.Now()
	if p.since.IsZero() {
		p.since = now
		if p.Limit > 0 {
			p.a.Notef("request failed, retrying for up to %s: %s", p.Limit, Printable(entropy.AsError(err).Message))
		}
	}
	if now.Sub(p.since) >= p.Limit || !p.backoff.Wait(ctx) {
		return err
	}
	return nil
}

// Do makes a call that is safe to repeat until it is answered or patience ends.
func (p *Patience) Do(ctx context.Context, call func() error) error {
	var unknown error
	for {
		err := call()
		if err == nil {
			p.OK()
			return nil
		}
		if retry.Unknown(err) {
			unknown = err
		}
		if err := p.Failed(ctx, err); err != nil {
			if unknown != nil && retry.Transient(err) {
				return unknown // what came after it does not make it known
			}
			return err
		}
	}
}

// Patiently returns the result of call, which it retries for up to [SendPatience] as [Patience.Do] does.
func Patiently[T any](ctx context.Context, a *App, call func() (T, error)) (result T, err error) {
	err = a.NewPatience(SendPatience).Do(ctx, func() (err error) {
		result, err = call()
		return err
	})
	return result, err
}
