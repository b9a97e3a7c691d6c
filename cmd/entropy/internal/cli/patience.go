package cli

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// SendPatience is how long an idempotent call is retried while the control plane is unreachable. It is long
	// enough to cover a restart.
	SendPatience = 15 * time.Second
	// WatchPatience is how long a command that follows a job or action keeps retrying. Waiting is worthwhile because
	// a restarted control plane recovers all its jobs.
	WatchPatience = 5 * time.Minute

	// FirstPause is the delay before the first retry.
	FirstPause = 200 * time.Millisecond
	maxPause   = 3 * time.Second
)

// Patience retries calls with backoff during a control plane outage. An outage lasts from the first error to the next
// success.
type Patience struct {
	a       *App
	Limit   time.Duration // how long to retry during one outage
	since   time.Time     // start of the outage, zero while there is none
	backoff retry.Backoff
}

// NewPatience returns a Patience that retries for up to limit during each outage.
func (a *App) NewPatience(limit time.Duration) *Patience {
	return &Patience{a: a, Limit: limit, backoff: retry.Backoff{First: FirstPause, Max: maxPause}}
}

// OK records a successful call, which ends the current outage.
func (p *Patience) OK() {
	if !p.since.IsZero() {
		p.a.Notef("reconnected to the control plane")
	}
	p.since = time.Time{}
	p.backoff.Reset()
}

// Failed records a failed call. If the call should be retried, Failed backs off and returns nil. Otherwise it returns
// err.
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

// Do retries an idempotent call until it succeeds or fails permanently, or until the limit is reached.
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
				return unknown // the earlier call may still have taken effect
			}
			return err
		}
	}
}

// Patiently runs the given function and returns its result. During an outage it retries for up to [SendPatience], as
// [Patience.Do] does.
func Patiently[T any](ctx context.Context, a *App, call func() (T, error)) (result T, err error) {
	err = a.NewPatience(SendPatience).Do(ctx, func() (err error) {
		result, err = call()
		return err
	})
	return result, err
}
