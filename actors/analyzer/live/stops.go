package live

import (
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/internal/lru"
)

// maxStoppedCases limits the cases that a replay remembers, because every job in a long queue is one.
const maxStoppedCases = 100_000

// stops holds, during a replay, the waits that were stopped on purpose and have had no event since.
type stops struct {
	cases    *lru.Map[string, bool]
	entities map[string]bool // those whose step recurs, such as schedules
}

func newStops() stops { return stops{lru.New[string, bool](maxStoppedCases, nil), map[string]bool{}} }

func (s stops) note(o *analyzer.Observation) {
	switch {
	case o.Case != "" && o.Hold:
		s.cases.Put(o.Case, true)
	case o.Case != "":
		s.cases.Remove(o.Case)
	case o.Hold:
		s.entities[o.Entity] = true
	default:
		delete(s.entities, o.Entity)
	}
}

// has reports whether a case was stopped, or the entity if id is empty.
func (s stops) has(entity, id string) bool {
	if id == "" {
		return s.entities[entity]
	}
	stopped, _ := s.cases.Peek(id)
	return stopped
}

// endStopped ends the alarms that an earlier release raised after a deliberate stop. Call it after the replay.
func (e *engine) endStopped() {
	for _, d := range e.book.all {
		if d.Open && awaited(d.Channel) && e.stops.has(d.EntityID, d.CaseID()) {
			e.emit(recoveredEvent(&analyzer.Ended{Entity: d.EntityID, Step: d.Step, Channel: d.Channel, Case: d.CaseID(),
				From: d.Window.From, At: later(d.At, e.received), How: analyzer.EndedGivenUp}))
		}
	}
	e.stops = newStops()
}
