package fleet

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

// maxWarnings limits the number of warnings kept per worker.
const maxWarnings = 8

// setEvacuation copies an operator's evacuation order from the worker's state.
func (d *directives) setEvacuation(w *entropy.Worker) {
	var next entropy.EvacuationOrder
	if w.EvacuateBy != nil {
		next = entropy.EvacuationOrder{Deadline: *w.EvacuateBy, Reason: w.Reason}
	}
	if !next.Deadline.Equal(d.evacuation.Deadline) {
		d.evacuation = next
		d.changed()
	}
}

// order returns the evacuation to send now, or nil.
func (d *directives) order() *entropy.EvacuationOrder {
	o := d.evacuation
	if o.Deadline.IsZero() {
		return nil
	}
	o.Left = entropy.Duration(max(0, o.Deadline.Sub(d.clock())))
	return &o
}

// noteEvacuation records the start or end of an evacuation that the worker decided on itself,
// so that the scheduler stops counting on the worker.
func (s *Session) noteEvacuation(c *es.Context, report *entropy.Evacuation) {
	change := mark{event: entropy.WorkerEvacuationEnded}
	if report != nil && report.Local != "" {
		change = mark{entropy.WorkerEvacuating, report.Bounded().Local}
	}
	if change.reason != s.worker.Evacuating && s.worker.State == entropy.WorkerAlive {
		s.mutate(c, waiting{change, es.Reply{}})
	}
}

// eventReader is a [Journal] that can also read events.
type eventReader interface {
	Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error)
}

// markEvacuated returns the events for a change of mode while an operator's evacuation lasts. An evacuation is stored as
// a drain with a deadline, so only the events show whether the worker was also drained for another reason.
func (s *Session) markEvacuated(w *entropy.Worker, mode entropy.WorkerMode, op entropy.Operation, now time.Time) ([]entropy.WorkerEvent, error) {
	drain := func(reason string, deadline *time.Time) entropy.WorkerEvent {
		events := (&entropy.Worker{State: w.State}).Mark(entropy.WorkerDrained, reason, op, now)
		events[0].Attrs.EvacuateBy = deadline
		return events[0]
	}
	switch {
	case mode == entropy.WorkerDrain: // record the drain, and continue the evacuation
		return []entropy.WorkerEvent{drain(op.Reason, nil), drain(w.Reason, w.EvacuateBy)}, nil
	case mode == evacuation.End, mode == entropy.WorkerResume && w.Quarantined:
		if reason, aside, err := s.setAside(w); aside || err != nil {
			return []entropy.WorkerEvent{drain(reason, nil)}, err // end only the evacuation
		}
	}
	return w.Mark(modeEvents[mode], op.Reason, op, now), nil
}

// setAside reports whether a worker was drained or quarantined since it was last resumed, not counting evacuations. It
// also returns the latest reason.
func (s *Session) setAside(w *entropy.Worker) (reason string, aside bool, _ error) {
	journal, ok := s.cfg.Journal.(eventReader)
	if !ok {
		return w.Reason, w.Quarantined, nil
	}
	filter := entropy.EventFilter{Entity: entropy.Entity(entropy.KindWorker, string(w.ID))}
	for {
		page, err := journal.Events(context.Background(), filter)
		if err != nil || len(page.Events) == 0 {
			return reason, aside, err
		}
		for _, stored := range page.Events {
			switch e, err := entropy.DecodeWorkerEvent(stored); {
			case err != nil:
				return "", false, err
			case e.Type == entropy.WorkerResumed:
				reason, aside = "", false
			case e.Type == entropy.WorkerWasQuarantined, e.Type == entropy.WorkerDrained && e.Attrs.EvacuateBy == nil:
				reason, aside = e.Attrs.Reason, true
			}
		}
		filter.After = page.Next
	}
}
