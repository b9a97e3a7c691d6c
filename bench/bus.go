package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
)

// busPeer runs no jobs. It only publishes their events on the message bus, as a control plane does. No control plane
// that publishes every event can sustain a higher rate.
type busPeer struct {
	bus  *bus.Bus
	sink *bus.Sink
	life []entropy.Event // the events of one job
	seq  uint64
}

// Epoch implements bus.History.
func (*busPeer) Epoch() uint64 { return 1 }

// Contains implements bus.History.
func (*busPeer) Contains(entropy.Position) bool { return true }

func (p *busPeer) start(ctx context.Context, dir string) (err error) {
	if p.life, err = lifeOfAJob(ctx, filepath.Join(dir, "fabric")); err != nil {
		return err
	}
	p.bus, err = bus.Start(ctx, bus.Config{Name: "bench", Dir: filepath.Join(dir, "bus")})
	p.sink = bus.NewSink(p.bus, p)
	return err
}

// lifeOfAJob runs one job, and returns its events.
func lifeOfAJob(ctx context.Context, dir string) (life []entropy.Event, err error) {
	var f fabricPeer
	defer f.stop()
	if err := f.start(ctx, dir); err != nil {
		return nil, err
	}
	if err := f.run(ctx, 1); err != nil {
		return nil, err
	}
	page, err := f.control.Service().Events(ctx, entropy.EventFilter{})
	for _, e := range page.Events {
		if strings.HasPrefix(e.EntityID, entropy.KindJob+":") {
			life = append(life, e)
		}
	}
	if len(life) != 4 {
		err = errors.Join(err, fmt.Errorf("a job has %d events, not four", len(life)))
	}
	return life, err
}

func (p *busPeer) run(ctx context.Context, n int) error {
	const together = 512
	var events []entropy.Event
	for ; n > 0; n -= together {
		events = events[:0]
		for range min(n, together) {
			job := core.Entity(entropy.KindJob, entropy.NewID())
			for _, e := range p.life {
				p.seq++
				e.ID, e.EntityID, e.Seq = entropy.NewID(), job, p.seq
				events = append(events, e)
			}
		}
		if err := p.sink.Deliver(ctx, events); err != nil {
			return err
		}
	}
	return nil
}

func (p *busPeer) settle(context.Context) error { return nil }

func (p *busPeer) stop() {
	if p.bus != nil {
		p.bus.Close()
	}
}
