//go:build unix

package plane

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// lead runs the control plane until ctx or the term ends.
func (p *Plane) lead(ctx context.Context, t *term) error {
	t.streams.Go(func() { p.pollPartner(t.ctx) })
	p.update(func() { t.ready = true })
	serving, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(t.ctx, stop)()
	// An orderly stop still commits. It must not wait long for a standby that is gone.
	defer context.AfterFunc(ctx, func() { time.AfterFunc(refuseAfter, func() { p.update(func() { t.closed = true }) }) })()
	if p.snapshot().Forced != 0 { // the partner may have been promoted since
		if c, _, err := p.greet(serving, p.hello()); err == nil {
			c.Close()
		}
	}
	if p.Barrier(serving) != nil { // the partner may have taken over while this host was down
		return nil
	}
	api := p.listener.API()
	defer api.Close()
	err := p.host.Serve(serving, api)
	switch {
	case serving.Err() != nil:
		return nil
	case errors.Is(err, ErrSuperseded) && p.snapshot().Role == failover.Primary:
		return p.change(func(r *Record) { r.State = r.StepOut() })
	}
	return err
}

// ErrSuperseded marks an error of [Host.Serve]: a client has seen a newer history.
var ErrSuperseded = errors.New("superseded")

// pollPartner exchanges hellos while there is no stream, to learn whether the partner has taken over.
func (p *Plane) pollPartner(ctx context.Context) {
	for pause := time.Duration(0); retry.Sleep(ctx, pause) == nil; pause = 2 * pollInterval {
		if p.await(ctx, func() bool { return p.current().Address != "" && (p.stream == nil || p.overdue(overdueAfter)) }) != nil {
			return
		}
		if c, _, err := p.greet(ctx, p.hello()); err == nil {
			c.Close()
		}
	}
}

// Barrier returns once the standby has everything that this plane had written before the call,
// and has confirmed that it has not taken over. A plane that is alone returns at once.
func (p *Plane) Barrier(ctx context.Context) error {
	p.mu.Lock()
	t, round, waits := p.term, p.begun+1, p.current().Role == failover.Primary
	p.mu.Unlock()
	if waits {
		p.wantRound()
	}
	var err error
	if failed := p.await(ctx, func() bool {
		if t.closed || !t.leads {
			err = errReplaced
		}
		return err != nil || p.current().Role != failover.Primary || p.confirmed >= round
	}); failed != nil {
		return failed
	}
	return err
}

func (p *Plane) wantRound() { retry.Wake(p.wake) }

func (p *Plane) overdue(d time.Duration) bool {
	return p.current().Role == failover.Primary && time.Since(p.heard) > d
}

// Overdue reports whether answers are held up by a standby that does not confirm.
func (p *Plane) Overdue() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.overdue(overdueAfter)
}

// Blocked returns an error if answers have been held up for so long that requests should be refused.
func (p *Plane) Blocked() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.overdue(refuseAfter) {
		return nil
	}
	return entropy.Errorf(entropy.CodeUnavailable, "this control plane cannot acknowledge anything: %s", p.problem()).
		WithHint("start the missing host; if it is gone for good, run on this control plane's host: entropy promote --old-is-dead --data %s", p.cfg.Dir)
}

// aheadSize is the size from which a file is sent ahead.
const aheadSize = 1 << 20

// SendAhead returns when the standby has a large file that is about to be renamed within the
// data directory. Other answers do not wait for the file.
func (p *Plane) SendAhead(from, to string) {
	p.mu.Lock()
	ship, paired := p.ship, p.current().Role == failover.Primary
	p.mu.Unlock()
	if ship == nil || !paired {
		return
	}
	rel, err := filepath.Rel(p.cfg.Dir, to)
	if info, failed := os.Stat(from); err != nil || failed != nil || info.Size() < aheadSize {
		return
	}
	if sent, err := ship.Ahead(from, rel); err == nil { // otherwise a round carries it
		p.wantRound()
		<-sent
	}
}

// startStream returns the term in which the partner may get rounds, or nil.
func (p *Plane) startStream(theirs hello) *term {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.term
	if !theirs.Follow || t == nil || !t.leads || !t.ready || t.closed || !theirs.State.Hear(p.current().State).Follows(p.current().State) {
		return nil
	}
	if p.stream != nil {
		p.stream.Close() // the partner has given it up
	}
	t.streams.Add(1)
	return t
}

// holdings is what a standby has.
type holdings struct {
	Files []backup.Stamp    `json:"files"`
	Pages map[string][]byte `json:"pages"`
}

// serveStream sends rounds until the link or the term ends.
func (p *Plane) serveStream(t *term, c *link.Conn, theirs hello) (err error) {
	defer context.AfterFunc(t.ctx, func() { c.Close() })()
	t.shipping.Lock()
	defer t.shipping.Unlock()
	c.Within(streamTimeout)
	position, refusal, err := p.admit(t.ctx, theirs)
	mine := p.hello()
	if mine.Follow, mine.Refusal = refusal == "" && err == nil, refusal; err != nil {
		mine.Refusal = "it cannot read its journal: " + err.Error()
	}
	if err := c.Send(mine); err != nil || !mine.Follow {
		p.update(func() { p.trouble = mine.Refusal })
		return err
	}
	p.update(func() { p.stream, p.trouble = c, "" })
	defer p.update(func() {
		if p.stream, p.ship = nil, nil; !isLinkError(err) && err != nil {
			p.trouble = "replication failed: " + err.Error()
		}
	})
	var has holdings
	if err := c.ReceiveLong(&has); err != nil {
		return err
	}
	ship := &backup.Ship{Dir: p.cfg.Dir, Journal: p.cfg.Journal, Without: p.cfg.Without, Have: has.Files, Pages: has.Pages, Position: func() string {
		if now := p.host.Position(); now != "" {
			position = now
		}
		return position
	}}
	ship.Open(patient{c, nil})
	defer ship.Close() //nolint:errcheck // it only reads
	p.update(func() { p.ship = ship })
	for idle := time.NewTimer(0); ; idle.Reset(pollInterval) {
		select {
		case <-p.wake:
		case <-idle.C:
		case <-t.ctx.Done():
			return nil
		}
		if err := p.round(t.ctx, c, ship); err != nil {
			return err
		}
	}
}

// admit returns the journal's position, and why the partner must not follow it, if so.
func (p *Plane) admit(ctx context.Context, theirs hello) (position, refusal string, err error) {
	position, covers, err := p.host.Covers(ctx, theirs.Position)
	if err != nil || covers {
		return position, p.mismatch(theirs), err
	}
	p.cfg.Logger.Error("this data directory is older than the partner's copy, so this control plane stops serving", "at", position, "partner_at", theirs.Position)
	return position, "its data directory is older than this copy", p.change(func(r *Record) { r.State = r.StepOut() })
}

// pairWithin is how long a round may take for the standby to count as nearly current.
const pairWithin = time.Second

// round sends one round and waits for its confirmation.
func (p *Plane) round(ctx context.Context, c *link.Conn, ship *backup.Ship) error {
	began, mine := time.Now(), p.hello()
	p.mu.Lock()
	p.begun++
	round := p.begun
	mine.StepOut = p.witnessChanged()
	p.mu.Unlock()
	note, err := json.Marshal(mine)
	if err == nil {
		err = ship.Round(ctx, string(note))
	}
	var theirs hello
	if c.Within(streamTimeout); err == nil {
		err = c.Receive(&theirs)
	}
	if err == nil {
		err = p.met(theirs)
	}
	if err != nil {
		return err
	}
	var pair bool
	p.update(func() {
		r := p.current()
		if r.Confirmed(theirs.State) {
			p.confirmed = round
		}
		if pair = r.Role == failover.Alone && time.Since(began) < pairWithin; r.Role != failover.Primary || p.confirmed == round {
			p.hear(r.Role)
		}
	})
	if pair {
		err = p.change(func(r *Record) {
			if name := p.wantedWitness(); (name == "" || p.witnessID(name) != "") && theirs.State.Role == failover.Behind {
				r.State, r.WitnessName = r.Pair(p.witnessID(name)), name
				p.wantRound()
			}
		})
	}
	if ship.Busy() {
		p.wantRound()
	}
	return err
}

// patient renews a link's deadline with each read and write.
type patient struct {
	*link.Conn
	read func() // is told of each read; nil for a writer
}

func (c patient) Write(b []byte) (int, error) {
	c.Within(streamTimeout)
	return c.Conn.Write(b)
}

func (c patient) Read(b []byte) (int, error) {
	c.Within(streamTimeout)
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.read()
	}
	return n, err
}
