package cron

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
)

// round holds one step for each schedule that is due. A step submits one firing or skips missed ones; any
// remaining work is left to the next round.
type round struct{ steps []*step }

// step is the work done for one schedule in a round.
type step struct {
	schedule   *schedules.Schedule
	missed     schedules.Missed // firings to skip, unless the first already has a job
	nominal    time.Time        // scheduled time of the firing to submit if none was missed
	catchingUp bool             // a catch-up firing, which waits for an unfinished job instead of being skipped

	// The step has one of the following outcomes.
	rewind   bool
	wait     bool      // wait for an unfinished job
	fired    time.Time // scheduled time of the firing that was submitted
	job      entropy.JobID
	skip     schedules.Missed // the skipped firings
	why      string
	overlaps bool  // the firing is skipped because an earlier run has not finished
	err      error // the step failed and will be retried
}

// parallel is the number of firings submitted concurrently, so that they share journal commits.
const parallel = 64

// begin starts a round when any schedule is due.
func (a *Actor) begin(c *es.Context) {
	if a.working || a.paused || !a.cfg.Settled() {
		return
	}
	now := a.cfg.Now()
	r := new(round)
	for _, e := range a.all {
		if s := e.step(now, a.outage); s != nil {
			r.steps = append(r.steps, s)
		}
	}
	if len(r.steps) == 0 {
		return
	}
	slices.SortFunc(r.steps, func(x, y *step) int { return strings.Compare(x.schedule.EntityName(), y.schedule.EntityName()) })
	a.working = true
	cfg := a.cfg
	c.Go(func() any {
		r.run(&cfg)
		return r
	})
}

// step returns the schedule's next step, or nil if it is not due. Firings that were due up to the outage argument count
// as missed.
func (e *entry) step(now, outage time.Time) *step {
	switch {
	case e.next.IsZero():
		return nil
	case e.Mark.Sub(now) > rewindThreshold:
		return &step{schedule: e.Schedule, rewind: true}
	case e.next.After(now):
		return nil
	}
	s := &step{schedule: e.Schedule}
	if e.Overlap == schedules.OverlapSkip && cmp.Or(e.CatchUp, schedules.CatchUpNone) != schedules.CatchUpNone &&
		!outage.After(now) && !e.table.Next(e.Mark).After(outage) {
		// Run the firings that were missed during the outage one at a time. Ignore later firings until that is done, so
		// that the backlog cannot grow; they are skipped afterwards as overlaps.
		s.catchingUp, now = true, outage
	}
	var fire []time.Time
	if fire, s.missed = e.Due(e.table, now); s.missed.Count == 0 {
		s.nominal = fire[0] // e.next is due, so fire is not empty
	}
	return s
}

// run executes the steps concurrently.
func (r *round) run(cfg *Config) {
	var wg sync.WaitGroup
	room := make(chan struct{}, parallel)
	for _, s := range r.steps {
		room <- struct{}{}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), submitTimeout)
			defer cancel()
			s.run(ctx, cfg)
			<-room
		})
	}
	wg.Wait()
}

func (s *step) run(ctx context.Context, cfg *Config) {
	if s.rewind {
		return
	}
	jobs := cfg.Jobs
	nominal := s.nominal
	if s.missed.Count > 0 {
		nominal = s.missed.First
	}
	id := jobs.FiringID(s.schedule, nominal)
	there := false
	if s.missed.Count > 0 || s.schedule.Overlap == schedules.OverlapSkip {
		there, _, s.err = jobs.Stands(ctx, s.schedule, id)
	}
	switch {
	case s.err != nil:
	case there: // submitted before a crash, and not recorded
		s.fired, s.job = nominal, id
	case s.missed.Count > 0:
		s.skip, s.why = s.missed, "missed: the job could not be submitted in time"
	default:
		var other entropy.JobID
		switch other, s.err = overlap(ctx, cfg, s.schedule); {
		case s.err != nil:
		case other == "":
			s.submit(ctx, jobs, id)
		case s.catchingUp:
			s.wait = true
		default:
			s.skip, s.why, s.overlaps = one(nominal), "overlap: "+string(other)+" from an earlier run has not finished", true
		}
	}
}

// overlap returns a job that the schedule's next firing must not overlap, or "".
func overlap(ctx context.Context, cfg *Config, s *schedules.Schedule) (entropy.JobID, error) {
	if s.Overlap != schedules.OverlapSkip {
		return "", nil
	}
	if s.LastJob != "" { // check the last job first: it is the likeliest to be unfinished, and cheap to find
		if there, ended, err := cfg.Jobs.Stands(ctx, s, s.LastJob); err != nil || there && !ended {
			return s.LastJob, err
		}
	}
	if cfg.Unfinished == nil {
		return "", nil
	}
	return cfg.Unfinished(ctx, s)
}

func (s *step) submit(ctx context.Context, jobs Jobs, id entropy.JobID) {
	err := jobs.Submit(ctx, s.schedule, id, s.nominal)
	switch entropy.ErrorCode(err) {
	case "":
		s.fired, s.job = s.nominal, id
	case entropy.CodeInvalid, entropy.CodeNotFound, entropy.CodeConflict, entropy.CodeTooLarge, entropy.CodeForbidden: // retrying would not help
		s.skip, s.why = one(s.nominal), "refused: "+err.Error()
	default:
		s.err = err
	}
}

func one(nominal time.Time) schedules.Missed {
	return schedules.Missed{Count: 1, First: nominal, Last: nominal}
}

// events returns the events that record the step's outcome.
func (s *step) events(now *schedules.Schedule, at time.Time) ([]entropy.Event, error) {
	switch {
	case s.rewind:
		return now.Rewind(at)
	case s.job != "":
		return now.Fire(s.fired, s.job, at)
	case s.skip.Count > 0:
		return now.Skip(s.skip, s.why, at)
	}
	return nil, nil
}

// finish records the outcomes of a round in one append.
func (a *Actor) finish(r *round) {
	a.working = false
	if a.all == nil {
		return // the schedules will be reloaded, and unrecorded steps repeated
	}
	var changes []core.Change
	var failed error
	at := a.cfg.Now()
	for _, s := range r.steps {
		e := a.all[s.schedule.EntityName()]
		if e == nil || e.Deleted || e.Born != s.schedule.Born || !e.Mark.Equal(s.schedule.Mark) {
			continue // it was deleted meanwhile, or paused and resumed
		}
		if s.wait && !e.next.IsZero() {
			e.next = at.Add(recheck)
		}
		failed = cmp.Or(failed, s.err)
		events, err := s.events(e.Schedule, at)
		if err != nil || len(events) == 0 {
			failed = cmp.Or(failed, err)
			continue
		}
		next, err := e.Next(events)
		if err != nil {
			panic(err) // decided events must always apply
		}
		if !s.rewind && !s.overlaps { // the user asked for overlapping firings to be skipped
			a.lapsed(next, s.why)
		}
		changes = append(changes, a.change(s.schedule.EntityName(), e.Schedule, next, events))
	}
	if len(changes) > 0 {
		if err := a.append(changes); err != nil {
			failed = err
		} else {
			a.applyCommitted(changes)
		}
	}
	if failed != nil {
		a.cfg.Logger.Warn("cannot fire schedules; retrying later", "error", failed)
		a.paused = true
	}
}

// applyCommitted applies committed changes to the in-memory schedules.
func (a *Actor) applyCommitted(changes []core.Change) {
	for i := range changes {
		s := changes[i].State.(*schedules.Schedule)
		a.all[s.EntityName()].follow(s)
		if s.Skipped > changes[i].Before.(*schedules.Schedule).Skipped {
			a.cfg.Logger.Info("firings skipped", "schedule", s.EntityName(), "skipped", s.Skipped)
		}
	}
}
