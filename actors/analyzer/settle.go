package analyzer

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// closeCase ends a case at a time, because its last event says so.
func (a *Analyzer) closeCase(c *openCase, at time.Time) {
	a.settle(c, at)
	a.settled--
	a.cases.Remove(c.id)
}

// settle lets a case end at a time: its order is compared with the others'. It is
// remembered, and when it goes on after all, resume takes back what that taught.
func (a *Analyzer) settle(c *openCase, at time.Time) {
	a.waits.disarm(&c.wait)
	c.settled = true
	a.settled++
	k := a.kinds[c.class]
	if k == nil {
		return
	}
	if c.open { // it is only waiting, so there is nothing to judge yet
		if !c.wait.sure {
			a.never(c, 1)
		}
		return
	}
	if !c.wait.sure { // what was an alarm does not teach that cases end there
		a.never(c, 1)
		before := c.surprise
		if !k.isComplete(c) {
			c.transition(k.model, c.context, k.model.Name(sequence.End), k.model.Surprisal(c.context, sequence.End))
		}
		k.end(c.set, 1)
		k.model.Learn(c.context, sequence.End)
		a.judge(k, c, at)
		c.surprise = before // if it goes on, this end is no part of it
		a.seldom(k, c, at)
	}
	if !c.counted {
		if !c.wait.sure && (c.overlapped || k.members[c.entity] != nil) {
			a.checkMembers(k, c, at)
		}
		c.counted = true
		k.cases++
	}
	switch {
	case c.place > 0:
		k.drift.Replace(c.place-1, c.steps)
		if k.ordered-c.place < len(k.refs) {
			k.refs[(c.place-1)%len(k.refs)] = c.ref()
		}
		return
	case c.wait.stage == certain: // what is late is no other order
		return
	}
	k.refs[k.ordered%len(k.refs)] = c.ref()
	k.ordered++
	c.place = k.ordered
	if change := k.drift.Observe(c.steps); change != nil && !c.fanned {
		a.changed(k, c, change)
	}
}

// resume takes back that a case has ended.
func (a *Analyzer) resume(k *kind, c *openCase, at time.Time) {
	c.settled = false
	a.settled--
	if c.lacking != nil { // it has what it lacked, or may get it
		e := *c.lacking
		e.At, e.How = at, EndedCame
		a.ended = append(a.ended, e)
		c.lacking, c.odd, c.retracted = nil, false, c.retracted+1
	}
	if k == nil || c.wait.sure {
		return
	}
	if a.never(c, -1); c.open {
		return
	}
	if c.fanned {
		k.reopened++
	}
	k.end(c.set, -1)
	k.model.Unlearn(c.context, sequence.End)
	k.counts.End(c.symbols, -1)
}

// never counts that nothing came after the last step of a case, or takes it back.
func (a *Analyzer) never(c *openCase, n int) {
	count := (*series).ceased
	if n < 0 {
		count = (*series).resumed
	}
	count(c.last)
	if all := a.parent(c.last); all != nil {
		count(all)
	}
}

func (s *series) ceased()  { s.next.Begin() }
func (s *series) resumed() { s.next.Forgive() }

// caseRef is what is remembered of a case that has ended.
type caseRef struct {
	id, entity string
	from       time.Time
	steps      []string
	since      []float32 // seconds, of each of the steps after the first one
}

func (c *openCase) ref() caseRef { return caseRef{c.id, c.entity, c.from, c.steps, c.since} }

// changed reports that the order of a kind's steps has changed, from the case on at
// which it did.
func (a *Analyzer) changed(k *kind, c *openCase, change *sequence.Change) {
	k.last = changed{c.at, change.Why}
	first := k.refs[change.Case%len(k.refs)]
	d := Deviation{
		Entity: c.class + ":*", Step: "*", Channel: Transition, Direction: "changed", At: c.at, From: first.from, To: c.at,
		Bits: change.Bits, P: exp2(-change.Bits), Limit: exp2(-driftBits), Bounded: true, N: float64(k.cases), Cases: []string{first.id},
	}
	for i, s := range change.Why {
		if i == 0 {
			d.Why = append(d.Why, fmt.Sprintf("the order of steps has changed since %s: %s → %s now in %.0f %% of the times, before in %.0f %%",
				a.stamp(first.from), s.After, s.Then, 100*s.Is, 100*s.Was))
			continue
		}
		d.Why = append(d.Why, fmt.Sprintf("%s → %s: %.0f %% → %.0f %%", s.After, s.Then, 100*s.Was, 100*s.Is))
	}
	a.found = append(a.found, d)
}

// driftBits is from how many bits on a sequence.Drift reports a change.
const driftBits = 20
