package fleet

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

// maxWarnings limits the number of warnings kept per worker.
const maxWarnings = 8

// setEvacuation copies an operator's evacuation order from the worker's state.
func (d *directives) setEvacuation(w *jobs.Worker) {
	var next jobs.EvacuationOrder
	if w.EvacuateBy != nil {
		next = jobs.EvacuationOrder{Deadline: *w.EvacuateBy, Reason: w.Reason}
	}
	if !next.Deadline.Equal(d.evacuation.Deadline) {
		d.evacuation = next
		d.changed()
	}
}

// order returns the evacuation to send now, or nil.
func (d *directives) order() *jobs.EvacuationOrder {
	o := d.evacuation
	if o.Deadline.IsZero() {
		return nil
	}
	o.Left = entropy.Duration(max(0, o.Deadline.Sub(d.clock())))
	return &o
}

// noteEvacuation records the start or end of an evacuation that the worker decided on itself,
// so that the scheduler stops counting on the worker.
func (s *Session) noteEvacuation(c *es.Context, report *jobs.Evacuation) {
	change := mark{event: jobs.WorkerEvacuationEnded}
	if report != nil && report.Local != "" {
		change = mark{jobs.WorkerEvacuating, report.Bounded().Local}
	}
	if change.reason != s.worker.Evacuating && s.worker.State == jobs.WorkerAlive {
		s.mutate(c, waiting{change, es.Reply{}})
	}
}

// eventReader is a [Journal] that can also read events.
type eventReader interface {
	Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error)
}

// markEvacuated returns the events for a change of mode while an operator's evacuation lasts. An evacuation is stored as
// a drain with a deadline, so only the events show whether the worker was also drained for another reason.
func (s *Session) markEvacuated(w *jobs.Worker, mode entropy.WorkerMode, op entropy.Operation, now time.Time) ([]jobs.WorkerEvent, error) {
	drain := func(reason string, deadline *time.Time) jobs.WorkerEvent {
		events := (&jobs.Worker{State: w.State}).Mark(jobs.WorkerDrained, reason, op, now)
		events[0].Attrs.EvacuateBy = deadline
		return events[0]
	}
	switch {
	case mode == jobs.WorkerDrain: // record the drain, and continue the evacuation
		return []jobs.WorkerEvent{drain(op.Reason, nil), drain(w.Reason, w.EvacuateBy)}, nil
	case mode == evacuation.End, mode == jobs.WorkerResume && w.Quarantined:
		if reason, aside, err := s.setAside(w); aside || err != nil {
			return []jobs.WorkerEvent{drain(reason, nil)}, err // end only the evacuation
		}
	}
	return w.Mark(modeEvents[mode], op.Reason, op, now), nil
}

// setAside reports whether a worker was drained or quarantined since it was last resumed, not counting evacuations. It
// also returns the latest reason.
func (s *Session) setAside(w *jobs.Worker) (reason string, aside bool, _ error) {
	journal, ok := s.cfg.Journal.(eventReader)
	if !ok {
		return w.Reason, w.Quarantined, nil
	}
	filter := entropy.EventFilter{Entity: core.Entity(core.KindWorker, string(w.ID))}
	for {
		page, err := journal.Events(context.Background(), filter)
		if err != nil || len(page.Events) == 0 {
			return reason, aside, err
		}
		for _, stored := range page.Events {
			switch e, err := jobs.DecodeWorkerEvent(stored); {
			case err != nil:
				return "", false, err
			case e.Type == jobs.WorkerResumed:
				reason, aside = "", false
			case e.Type == jobs.WorkerWasQuarantined, e.Type == jobs.WorkerDrained && e.Attrs.EvacuateBy == nil:
				reason, aside = e.Attrs.Reason, true
			}
		}
		filter.After = page.Next
	}
}
