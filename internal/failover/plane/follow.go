//go:build unix

package plane

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

var errNotFollowing = errors.New("this plane no longer follows its partner")

// follow stores the partner's rounds until ctx or the term ends.
func (p *Plane) follow(ctx context.Context, t *term) {
	following, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(t.ctx, stop)()
	for pause := time.Duration(0); retry.Sleep(following, pause) == nil; {
		pause = pollInterval
		err := p.receive(following)
		if following.Err() != nil || err == nil {
			continue
		}
		if isLinkError(err) {
			p.update(func() { p.trouble = "" })
			continue
		}
		// Its disk has failed. The primary must go on, and this plane must not take over.
		p.update(func() { p.trouble, p.broken = "cannot store the copy: "+err.Error(), true })
		p.stepOut(following)
		pause = 5 * time.Second
	}
	p.mu.Lock()
	primaryRuns := time.Since(p.heard) < overdueAfter
	p.mu.Unlock()
	if ctx.Err() != nil && t.ctx.Err() == nil && primaryRuns {
		p.leave(t.ctx)
	}
}

// leave lets the primary go on at once when this standby is stopped. It stays the standby if
// the primary does not answer: both may be shutting down, and this one may start first.
func (p *Plane) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if c, theirs, err := p.greet(ctx, p.hello()); err == nil && c.Close() == nil && !theirs.Stopping {
		p.stepOut(ctx)
	}
}

func (p *Plane) stepOut(ctx context.Context) {
	if p.change(func(r *Record) {
		if r.Role == failover.Standby {
			r.State = r.StepOut()
		}
	}) != nil {
		return
	}
	if c, _, err := p.greet(ctx, p.hello()); err == nil { // otherwise the primary hears of it later
		c.Close()
	}
}

// receive asks the partner for rounds, and stores them until the link ends.
func (p *Plane) receive(ctx context.Context) error {
	state, err := backup.Recover(p.cfg.Dir)
	if err != nil {
		return err
	}
	mine := p.hello()
	if mine.Follow = true; state != nil {
		mine.Position = state.Position
	}
	c, theirs, err := p.greet(ctx, mine)
	if err != nil {
		return errors.Join(errNotFollowing, err)
	}
	defer c.Close()
	if !theirs.Follow || !p.snapshot().Follows(theirs.State) {
		p.update(func() { p.trouble = theirs.Refusal })
		if p.mismatch(theirs) != "" {
			p.stepOut(ctx)
		}
		return nil
	}
	p.update(func() { p.stream, p.trouble = c, "" })
	defer p.update(func() { p.stream = nil })
	var has holdings
	if has.Pages, err = backup.PageSums(p.cfg.Dir); err == nil {
		has.Files, err = backup.Stamps(p.cfg.Dir)
	}
	if c.Within(streamTimeout); err == nil {
		err = c.Send(has)
	}
	if err != nil {
		return err
	}
	return p.store(ctx, c)
}

func (p *Plane) store(ctx context.Context, c *link.Conn) error {
	var theirs hello
	r := backup.Receiver{Dir: p.cfg.Dir, Lazy: true}
	r.Accept = func(commit backup.Commit) error {
		theirs = hello{}
		if err := errors.Join(json.Unmarshal([]byte(commit.Note), &theirs), p.met(theirs)); err != nil {
			return err
		}
		if !p.snapshot().Follows(theirs.State) {
			return errNotFollowing
		}
		return nil
	}
	r.Stored = func(backup.Commit) error {
		if err := p.change(func(r *Record) {
			if r.State, p.broken = r.Stored(theirs.State), false; r.Role == failover.Standby {
				r.WitnessName = theirs.Named
			}
			if theirs.StepOut && r.Role == failover.Standby {
				r.State = r.StepOut()
			}
		}); err != nil {
			return err
		}
		c.Within(streamTimeout)
		return c.Send(p.hello())
	}
	return r.From(ctx, patient{c, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.hear(failover.Standby)
	}})
}
