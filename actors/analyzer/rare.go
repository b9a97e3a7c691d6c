package analyzer

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// rareShare is the share of the cases that had come so far below which it is rare to go on in
// a way: one in 32, or 5 bits. rareCases is how many must have been seen for that.
const (
	rareShare = 1.0 / 32
	rareCases = 100
	// usualShare is the share from which a way that was rare is how things go.
	usualShare = 3 * rareShare
)

// wayID is a way in which cases differ from most: a step that came at least so often, or
// only so often.
type wayID struct {
	step  sequence.Symbol
	times int
	fewer bool
}

// way holds what was said of the cases that are that way, until that is usual.
type way struct {
	said  []Ended
	crowd crowd
}

// maxWays bounds the ways of a kind that are remembered; maxSaid, the cases of each.
const (
	maxWays = 1024
	maxSaid = 4096
)

// came counts a step of a case, and reports it when few others have had it so often.
func (a *Analyzer) came(k *kind, c *openCase, s sequence.Symbol, at time.Time) {
	n := 1
	for _, x := range c.symbols {
		if x == s {
			n++
		}
	}
	share := k.counts.Came(s, n)
	if len(c.symbols) < maxSteps {
		c.symbols = append(c.symbols, s)
	}
	switch id := (wayID{step: s, times: n}); {
	case share >= usualShare:
		a.usual(k, id, at)
	case share < rareShare && k.counts.Begun() > rareCases && !c.odd:
		a.rare(k, c, id, share, at)
	}
}

// seldom counts a case that has ended, and reports it when few others had one of its steps
// so seldom.
func (a *Analyzer) seldom(k *kind, c *openCase, at time.Time) {
	if k.counts.Ended() > rareCases {
		least, rarest := 1.0, wayID{}
		k.counts.Seldom(c.symbols, func(s sequence.Symbol, n int, share float64) {
			id := wayID{step: s, times: n, fewer: true}
			if share >= usualShare {
				a.usual(k, id, at)
			} else if share < min(least, rareShare) {
				least, rarest = share, id
			}
		})
		if least < 1 && !c.odd {
			a.rare(k, c, rarest, least, at)
		}
	}
	k.counts.End(c.symbols, 1)
}

// usual ends what was said of cases that are in a way that is not rare any more.
func (a *Analyzer) usual(k *kind, id wayID, at time.Time) {
	w := k.ways[id]
	if w == nil {
		return
	}
	for _, e := range w.said {
		e.At, e.How = at, EndedAdopted
		a.ended = append(a.ended, e)
	}
	delete(k.ways, id)
}

// rare reports a case that is in a rare way, once.
func (a *Analyzer) rare(k *kind, c *openCase, id wayID, share float64, at time.Time) {
	if k.normal[id.step] {
		return
	}
	c.odd = true
	w := k.way(id)
	if w.crowd.tells(at, true); w.crowd.alarms > smallCrowd {
		return // so many at once have one cause, which the first ones have shown
	}
	step := k.model.Name(id.step)
	d := Deviation{Entity: c.entity, Step: step, Channel: Sequence, Direction: "more", At: at, From: c.from, To: at,
		Bits: surprisal(share), P: share, Limit: rareShare, Sensitive: true, N: k.counts.Begun(), Cases: []string{c.id}, Repeats: c.retracted}
	usual, most := k.counts.Most(id.step)
	switch {
	case id.fewer:
		d.Direction = "fewer"
		d.Why = []string{fmt.Sprintf("%s came %s in the case of %s, as in %.2g %% of the cases; it usually comes %s",
			step, times(id.times), a.stamp(c.from), 100*share, times(usual))}
	case most < 0.5:
		d.Why = []string{fmt.Sprintf("%s came %s in the case of %s, as in %.2g %% of the cases; most have none", step, times(id.times), a.stamp(c.from), 100*share)}
	default:
		d.Why = []string{fmt.Sprintf("%s came %s in the case of %s, as in %.2g %% of the cases; it usually comes %s",
			step, times(id.times), a.stamp(c.from), 100*share, times(usual))}
	}
	a.found = append(a.found, d)
	said := Ended{Entity: d.Entity, Step: step, Channel: Sequence, Case: c.id, From: d.From, Repeats: d.Repeats}
	if id.fewer {
		c.lacking = &said
	}
	if len(w.said) < maxSaid {
		w.said = append(w.said, said)
	}
}

// way returns what is remembered of a way; if there is no room, a record that is not kept.
func (k *kind) way(id wayID) *way {
	w := k.ways[id]
	if w != nil {
		return w
	}
	if k.ways == nil {
		k.ways = make(map[wayID]*way)
	}
	if w = new(way); len(k.ways) < maxWays {
		k.ways[id] = w
	}
	return w
}

func times(n int) string {
	switch n {
	case 0:
		return "not at all"
	case 1:
		return "once"
	case 2:
		return "twice"
	}
	return fmt.Sprintf("%d times", n)
}
