//go:build unix

package plane

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// aheadSize is the minimum size of a file that SendAhead sends in advance.
const aheadSize = 256 << 10

// SendAhead sends the standby a large file that is about to be renamed within the data directory, and waits for the
// transfer. Otherwise the whole file would go in one replication round and delay all API replies, which wait for that
// round. Small files go with the next round; SendAhead waits for it only once enough of them have accumulated.
func (p *Plane) SendAhead(from, to string) {
	p.mu.Lock()
	ship, paired := p.ship, p.current().Role == failover.Primary
	p.mu.Unlock()
	if ship == nil || !paired {
		return
	}
	rel, err := filepath.Rel(p.cfg.Dir, to)
	info, failed := os.Stat(from)
	if err != nil || failed != nil {
		return
	}
	if info.Size() < aheadSize {
		p.mu.Lock()
		p.unsent += info.Size()
		full := p.unsent > 2*aheadSize
		p.mu.Unlock()
		if full {
			ctx, cancel := context.WithTimeout(context.Background(), refuseAfter)
			defer cancel()
			_ = p.Barrier(ctx) // the caller's reply waits for the barrier again, and gets any error
		}
		return
	}
	if sent, err := ship.Ahead(from, rel); err == nil { // on error, a later round sends the file
		p.wantRound()
		<-sent
	}
}

// startStream adds a replication stream to the current term's wait group and returns the term. It returns nil if the
// partner may not replicate from this plane now.
func (p *Plane) startStream(theirs hello) *term {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.term
	if !theirs.Follow || t == nil || !t.leads || !t.ready || t.closed || !theirs.State.Hear(p.current().State).Follows(p.current().State) {
		return nil
	}
	if p.stream != nil {
		p.stream.Close() // the partner has abandoned the old stream
	}
	t.streams.Add(1)
	return t
}

// serveStream replicates to the partner until the link closes or this plane stops leading.
func (p *Plane) serveStream(t *term, c *link.Conn, theirs hello) error {
	defer context.AfterFunc(t.ctx, func() { c.Close() })()
	t.shipping.Lock()
	defer t.shipping.Unlock()
	c.Within(streamTimeout)
	lacks, refusal := p.admit(t, theirs)
	mine := p.hello()
	mine.Follow, mine.Lacks, mine.Refusal = refusal == "", lacks, refusal
	if err := c.Send(mine); err != nil || !mine.Follow {
		p.update(func() { p.trouble = refusal })
		return err
	}
	s, began := p.openStream(c), time.Now()
	defer s.close()
	err := p.sendRounds(t, s, !mine.State.Confirmed(theirs.State) || lacks)
	if err != nil && !s.failed && t.ctx.Err() == nil {
		p.fail(err)
		if t.retryAt = time.Now().Add(5 * time.Second); s.rounds == 0 { // back off, so that verification does not run constantly
			t.retryAt = t.retryAt.Add(4 * time.Since(began))
		}
	}
	return err
}

func (p *Plane) sendRounds(t *term, s *stream, replace bool) error {
	ctx := t.ctx
	var has holdings
	if err := s.wait(func() error { return s.conn.ReceiveLong(&has) }); err != nil {
		return err
	}
	ship := &backup.Ship{Dir: p.cfg.Dir, Journal: p.cfg.Journal, Without: p.cfg.Without, Have: has.Files, Pages: has.Pages, Checks: p.checks,
		Replace: replace, Position: func() string { return cmp.Or(p.host.Position(), replica.Position(p.hello().History).String()) }}
	ship.Open(s)
	defer t.streams.Go(func() {
		// Delay closing ship: its snapshots keep unsent commits in the write-ahead logs, so the next stream can skip
		// verification.
		_ = p.await(ctx, func() bool { return p.current().Role != failover.Primary || p.ship != nil && p.ship != ship })
		_ = ship.Close() // a Ship only reads, so nothing can be lost
	})
	p.update(func() { p.ship, ship.Suspect = ship, len(p.health.damaged) > 0 })
	answers := s.confirmations()
	for idle := time.NewTimer(0); ; idle.Reset(pollInterval) {
		select {
		case <-p.wake:
		case <-idle.C:
		case <-ctx.Done():
			return nil
		}
		if err := p.round(ctx, s, ship, answers); err != nil {
			return err
		}
	}
}

// admit compares the partner's history with this plane's. It reports whether the partner must keep
// a copy of its data before it follows, or why it must not follow.
func (p *Plane) admit(t *term, theirs hello) (lacks bool, refusal string) {
	mine, r := p.hello(), p.snapshot()
	if time.Now().Before(t.retryAt) {
		p.update(func() { p.health.faultAt = time.Now() })
		return false, "the primary is unhealthy: " + mine.Unhealthy
	}
	has := cmp.Or(theirs.History, replica.HistoryAt(theirs.Position))
	missing, err := p.cfg.Data.Lacks(t.ctx, has)
	lacks = has.Epoch == 0 && theirs.Position != "" // the partner's journal is unreadable, and may be newer
	if (missing != "" || lacks) && err == nil && r.MayDiscard(theirs.State, r.Base.Epoch != 0) {
		missing, err = p.cfg.Data.Lacks(t.ctx, r.Base)
		lacks = false
	}
	p.mu.Lock()
	starting := !t.serving && r.Confirmed(theirs.State)
	p.mu.Unlock()
	switch {
	case err != nil:
	case missing == "":
		return lacks, mismatch(mine, theirs)
	case starting:
		if err = fmt.Errorf("its %s is older than the standby's", missing); missing == p.cfg.Journal {
			err = errors.Join(err, p.change(func(r *Record) { r.State = r.StepOut() }))
		}
	default:
		return true, mismatch(mine, theirs)
	}
	if !errors.Is(err, context.Canceled) {
		p.fail(err)
	}
	return false, "the primary is unhealthy: " + p.hello().Unhealthy
}

// pairWithin decides when the standby has caught up: replication may become synchronous once sending and confirming one
// batch of changes takes less than this.
const pairWithin = time.Second

// round sends the standby all changes since the previous round and waits for its confirmation. If this plane is serving
// alone and the standby has caught up, it starts a new pairing.
func (p *Plane) round(ctx context.Context, s *stream, ship *backup.Ship, answers <-chan hello) error {
	began, mine := time.Now(), p.hello()
	p.mu.Lock()
	p.begun, p.unsent = p.begun+1, 0
	round := p.begun
	mine.StepOut, mine.Dialed = p.witnessChanged(), p.current().Address
	ship.Staged = p.current().Role == failover.Primary
	p.mu.Unlock()
	note, err := json.Marshal(mine)
	if err == nil {
		err = ship.Round(ctx, string(note))
	}
	var theirs hello
	if err == nil {
		err = s.wait(func() error {
			if theirs = <-answers; theirs.State.ID == "" {
				return io.ErrUnexpectedEOF
			}
			return nil
		})
	}
	if err == nil {
		err = p.applyHello(theirs)
	}
	if err != nil {
		return err
	}
	s.rounds++
	var pair bool
	p.update(func() {
		r := p.current()
		if r.Confirmed(theirs.State) {
			p.confirmed, p.replicated, p.acked = round, r.N, mine.History.In(r.N)
		}
		if pair = r.Role == failover.Alone && time.Since(began) < pairWithin; r.Role != failover.Primary || p.confirmed == round {
			p.recordContact(r.Role)
		}
		pair = pair && mine.History.Epoch != 0 && !theirs.Slow && p.partnerProblem() == ""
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
