//go:build unix

package plane

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// sighting is a witness's last answer.
type sighting struct {
	id, boot, problem string
	at                time.Time
}

// witnessFresh is how long a witness counts as reachable after an answer.
const witnessFresh = 3 * time.Second

// witnessID returns the ID of the witness with that name, or "" if it does not answer or cannot write.
func (p *Plane) witnessID(name string) string {
	if s := p.witnesses[name]; time.Since(s.at) < witnessFresh && s.problem == "" {
		return s.id
	}
	return ""
}

// wantedWitness returns the worker that the next pairing should have as its witness.
func (p *Plane) wantedWitness() string {
	if p.partner.State.ID == "" {
		return cmp.Or(p.cfg.Witness, p.current().WitnessName, p.inherited)
	}
	return cmp.Or(p.cfg.Witness, p.partner.Wants, p.inherited)
}

// witnessChanged reports whether the planes should pair again because the witness was added, replaced or removed.
func (p *Plane) witnessChanged() bool {
	r, name := p.current(), p.wantedWitness()
	id := p.witnessID(name)
	return r.Role == failover.Primary && id != r.Witness && (id != "" || name == "")
}

// WitnessOrder returns the addresses and keys that a worker needs to act as the witness, to be sent in its heartbeat
// reply. It returns nil if the worker is not the witness.
func (p *Plane) WitnessOrder(worker string) *core.WitnessOrder {
	p.mu.Lock()
	r, wanted := p.current(), p.wantedWitness()
	p.mu.Unlock()
	if r.Address == "" || r.Role == failover.Left || worker != wanted && worker != r.WitnessName {
		return nil
	}
	key := link.PlaneKey(r.secret()).Public().(ed25519.PublicKey)
	return &core.WitnessOrder{Planes: p.Addresses(), PlaneKey: key, Key: link.WitnessKey(r.secret(), worker).Seed()}
}

// askWitness polls a witness, and claims the right to continue alone when the partner is silent or unhealthy. Before it
// claims, it checks that this plane's data reaches the last acknowledged position that the witness has recorded.
func (p *Plane) askWitness(ctx context.Context, c *link.Conn, w link.WitnessHello) error {
	for compared := false; ; {
		p.mu.Lock()
		q, a := link.Question{Acked: p.acked}, link.Answer{}
		if compared && p.shouldClaim() {
			q.Claim = p.current().Claim()
		}
		p.mu.Unlock()
		c.Within(witnessFresh)
		if err := c.Send(q); err != nil {
			return err
		}
		if err := c.Receive(&a); err != nil {
			return err
		}
		err := p.change(func(r *Record) {
			p.witnesses[w.Witness] = sighting{a.Witness, w.Boot, a.Problem, time.Now()}
			if compared = p.history.Epoch != 0; w.Witness == r.WitnessName {
				p.applyAnswer(r, a)
			}
		})
		if err := errors.Join(err, retry.Sleep(ctx, pollInterval)); err != nil {
			return err
		}
	}
}

// applyAnswer applies a witness's answer to the record.
func (p *Plane) applyAnswer(r *Record, a link.Answer) {
	was := r.Role
	if r.State = r.Compare(p.history, a.Acked); r.Role != was {
		p.cfg.Logger.Error("this data directory lacks work that the pair has acknowledged, so this control plane will not lead; was it restored from a snapshot?",
			"event", p.history.Seq, "acknowledged", a.Acked.Seq)
	}
	if r.State = r.Granted(a.Grant); was == failover.Primary && r.Role == failover.Alone && p.stream != nil {
		p.stream.Close() // the stream may be stuck
	}
}
