package cli

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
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

// Transient reports whether repeating a call later may help.
func Transient(err error) bool {
	switch entropy.ErrorCode(err) {
	case entropy.CodeUnavailable, entropy.CodeUnknown, entropy.CodeOverloaded, entropy.CodeDiskFull:
		return true
	}
	return false
}

// Patience repeats calls over an outage of the control plane, with growing
// pauses. An outage lasts from the first error to the next success.
type Patience struct {
	a     *App
	Limit time.Duration // longest outage that is sat out
	since time.Time     // start of the outage, zero while there is none
	pause time.Duration
}

// NewPatience returns a patience that sits out an outage of at most limit.
func (a *App) NewPatience(limit time.Duration) *Patience {
	return &Patience{a: a, Limit: limit}
}

// OK notes that a call was answered.
func (p *Patience) OK() {
	if !p.since.IsZero() {
		p.a.Notef("reconnected to the control plane")
	}
	p.since, p.pause = time.Time{}, 0
}

// Failed judges an error. It returns nil after a pause when the call should be
// made again, and the error to end with otherwise.
func (p *Patience) Failed(ctx context.Context, err error) error {
	if !Transient(err) || ctx.Err() != nil {
		return err
	}
	now := p.a.Now()
	if p.since.IsZero() {
		p.since = now
		if p.Limit > 0 {
			p.a.Notef("request failed, retrying for up to %s: %s", p.Limit, Printable(entropy.AsError(err).Message))
		}
	}
	if now.Sub(p.since) >= p.Limit {
		return err
	}
	p.pause = min(max(2*p.pause, FirstPause), maxPause)
	timer := time.NewTimer(p.pause)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return err
	}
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
		if entropy.ErrorCode(err) == entropy.CodeUnknown {
			unknown = err
		}
		if err := p.Failed(ctx, err); err != nil {
			if unknown != nil && Transient(err) {
				return unknown // what came after it does not make it known
			}
			return err
		}
	}
}
