package analyzer

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// A case takes a rare path if one of its steps occurs unusually often or seldom. The path is rare if less than rareShare (a
// surprisal of 5 bits) of the cases that reached the same point took it. The test needs more than rareCases cases.
const (
	rareShare = 1.0 / 32
	rareCases = 100
	// usualShare is the fraction at which a formerly rare path becomes normal.
	usualShare = 3 * rareShare
)

// wayID identifies a rare path through a process by how often one step occurs in a case. If fewer is false, the step
// occurred at least as often as the times field says. If fewer is true, the case ended with exactly that count.
type wayID struct {
	step  sequence.Symbol
	times int
	fewer bool
}

// way holds the reports about one rare path, so that they can be ended if it becomes normal.
type way struct {
	reports []Ended
	crowd   crowd
}

// maxWays limits the rare paths tracked per kind, and maxSaid the reports kept per path.
const (
	maxWays = 1024
	maxSaid = 4096
)

// countStep counts a step of a case, and reports the case if few others had that step as many times.
func (a *Analyzer) countStep(k *kind, c *openCase, o *Observation, own *series, s sequence.Symbol) {
	n, at := 1, o.At
	for _, x := range c.symbols {
		if x == s {
			n++
		}
	}
	a.checkNovel(k, c, o, own, s, n)
	share := k.counts.Came(s, n)
	if len(c.symbols) < maxSteps {
		c.symbols = append(c.symbols, s)
	}
	switch id := (wayID{step: s, times: n}); {
	case share >= usualShare:
		a.endRareReports(k, id, at)
	case share < rareShare && k.counts.Begun() > rareCases && !c.odd:
		a.reportRare(k, c, id, share, at)
	}
}

// checkLowCounts counts an ended case, and reports it if a step occurred unusually few times.
func (a *Analyzer) checkLowCounts(k *kind, c *openCase, at time.Time) {
	if k.counts.Ended() > rareCases {
		least, rarest := 1.0, wayID{}
		k.counts.Seldom(c.symbols, func(s sequence.Symbol, n int, share float64) {
			id := wayID{step: s, times: n, fewer: true}
			if share >= usualShare {
				a.endRareReports(k, id, at)
			} else if share < min(least, rareShare) {
				least, rarest = share, id
			}
		})
		if least < 1 && !c.odd {
			a.reportRare(k, c, rarest, least, at)
		}
	}
	k.counts.End(c.symbols, 1)
}

// endRareReports ends the reports about a path that is no longer rare.
func (a *Analyzer) endRareReports(k *kind, id wayID, at time.Time) {
	w := k.ways[id]
	if w == nil {
		return
	}
	for _, e := range w.reports {
		e.At, e.How = at, EndedAdopted
		a.ended = append(a.ended, e)
	}
	delete(k.ways, id)
}

// reportRare reports a case that took a rare path, and marks it so that it is reported only once.
func (a *Analyzer) reportRare(k *kind, c *openCase, id wayID, share float64, at time.Time) {
	if k.normal[id.step] {
		return
	}
	c.odd = true
	w := k.way(id)
	if w.crowd.shouldReport(at, true); w.crowd.alarms > smallCrowd {
		return // a burst has one cause, which the first reports already show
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
	if len(w.reports) < maxSaid {
		w.reports = append(w.reports, said)
	}
}

// way returns the record for a rare path, creating it if necessary. At the limit, the new record is not stored.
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
