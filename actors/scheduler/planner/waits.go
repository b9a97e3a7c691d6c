package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// longWait is how long a job must have been queued for the reason to be recorded with its assignment.
	longWait = 5 * time.Second
	// noteEvery is how often Note records why jobs are waiting.
	noteEvery = 10.0 // seconds
	// maxReasons limits the number of groups explained at once, because each explanation scans all workers. The
	// largest groups go first.
	maxReasons = 100
)

// Note periodically records why the first job of each group is waiting. The reason is gone by the time the job
// starts, but is still of interest to its owner.
func (p *Planner) Note(now time.Time) {
	at := p.tick(now)
	if p.now-p.noted < noteEvery {
		return
	}
	p.noted = p.now
	for _, g := range p.largest() {
		e := g.first()
		if !e.exists() || at.UnixNano()-e.at < int64(longWait) {
			continue
		}
		if hurdles, _ := p.Explain(e.id(), now); len(hurdles) > 0 && hurdles[0].Code != Unclaimed {
			g.why = hurdles[0].Text
		}
	}
}

// largest returns up to maxReasons groups with the most queued jobs.
func (p *Planner) largest() []*group {
	all := make([]*group, 0, len(p.groups)-min(len(p.groups), p.idle))
	for _, g := range p.groups {
		if g.waiting > 0 {
			all = append(all, g)
		}
	}
	slices.SortFunc(all, func(a, b *group) int { return cmp.Or(cmp.Compare(b.waiting, a.waiting), a.name.compare(&b.name)) })
	return all[:min(len(all), maxReasons)]
}

// first returns a group's next job, or the zero entry if all its jobs are blocked by concurrency keys.
func (g *group) first() entry {
	if g.jobs.Len() > 0 {
		return g.jobs.first()
	}
	return entry{}
}

// Waits summarizes why jobs are queued, the most common reason first. Each group's first job represents the
// whole group.
func (p *Planner) Waits(now time.Time) []jobs.Waiting {
	p.tick(now)
	var out []jobs.Waiting
	rest := p.queued.n
	for _, g := range p.largest() {
		e := g.first()
		if !e.exists() {
			continue
		}
		rest -= g.waiting
		w := jobs.Waiting{State: entropy.Pending, Jobs: int64(g.waiting), Oldest: time.Unix(0, e.at).UTC(), Job: e.id()}
		hurdles, never := p.Explain(e.id(), now)
		if len(hurdles) > 0 {
			w.Hurdle = hurdles[0]
		}
		w.Never = never
		i := slices.IndexFunc(out, func(o jobs.Waiting) bool { return o.Code == w.Code && o.Text == w.Text })
		if i < 0 {
			out = append(out, w)
			continue
		}
		out[i].Jobs += w.Jobs
		if w.Oldest.Before(out[i].Oldest) {
			out[i].Oldest, out[i].Job = w.Oldest, w.Job
		}
	}
	if rest > 0 {
		out = append(out, jobs.Waiting{State: entropy.Pending, Jobs: int64(rest), Code: Turn, Text: "queued behind other jobs"})
	}
	slices.SortStableFunc(out, func(a, b jobs.Waiting) int { return cmp.Compare(b.Jobs, a.Jobs) })
	return out
}
