//go:build unix

package plane

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// sighting is a witness's last answer.
type sighting struct {
	id string
	at time.Time
}

// witnessFresh is how long a witness counts as reachable after an answer.
const witnessFresh = 3 * time.Second

// witnessID returns the ID of the witness with that name, or "" if it does not answer.
func (p *Plane) witnessID(name string) string {
	if s := p.witnesses[name]; time.Since(s.at) < witnessFresh {
		return s.id
	}
	return ""
}

// wantedWitness returns the worker that the next pairing should have as its witness.
func (p *Plane) wantedWitness() string {
	if p.partner.State.ID == "" {
		return cmp.Or(p.cfg.Witness, p.current().WitnessName)
	}
	return cmp.Or(p.cfg.Witness, p.partner.Wants)
}

// witnessChanged reports whether the planes should pair again, for another witness or none.
func (p *Plane) witnessChanged() bool {
	r, name := p.current(), p.wantedWitness()
	id := p.witnessID(name)
	return r.Role == failover.Primary && id != r.Witness && (id != "" || name == "")
}

// WitnessOrder returns what a worker is told in the reply to its heartbeat; nil for all but the witness.
func (p *Plane) WitnessOrder(worker string) *entropy.WitnessOrder {
	p.mu.Lock()
	r, wanted := p.current(), p.wantedWitness()
	p.mu.Unlock()
	if r.Address == "" || r.Role == failover.Left || worker != wanted && worker != r.WitnessName {
		return nil
	}
	key := link.PlaneKey(r.secret()).Public().(ed25519.PublicKey)
	return &entropy.WitnessOrder{Planes: p.Addresses(), PlaneKey: key, Key: link.WitnessKey(r.secret(), worker).Seed()}
}

// Addresses returns the known addresses of both control planes, as HOST:PORT.
func (p *Plane) Addresses() []string {
	r := p.snapshot()
	if r.Role == failover.Left {
		return nil
	}
	return slices.DeleteFunc([]string{min(r.Address, r.Self), max(r.Address, r.Self)}, func(a string) bool { return a == "" })
}

// askWitness polls a witness, and claims when the partner has been silent for too long.
func (p *Plane) askWitness(ctx context.Context, c *link.Conn, name string) error {
	for {
		var claim failover.Claim
		var grant failover.Grant
		p.mu.Lock()
		if p.forcing || time.Now().After(p.claimAt) && !p.broken && !p.stopping {
			claim = p.current().Claim()
		}
		p.mu.Unlock()
		c.Within(witnessFresh)
		if err := c.Send(claim); err != nil {
			return err
		}
		if err := c.Receive(&grant); err != nil {
			return err
		}
		err := p.change(func(r *Record) {
			p.witnesses[name] = sighting{grant.Witness, time.Now()}
			if name != r.WitnessName {
				return
			}
			was := r.Role
			if r.State = r.Granted(grant); was == failover.Primary && r.Role == failover.Alone && p.stream != nil {
				p.stream.Close() // it may be stuck
			}
		})
		if err := errors.Join(err, retry.Sleep(ctx, pollInterval)); err != nil {
			return err
		}
	}
}
