package live

import (
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/internal/lru"
)

// maxStops limits the stops that a replay remembers, because every job in a long queue is one.
const maxStops = 100_000

// stops holds, during a replay, the waits that were stopped on purpose and have had no event since.
type stops struct{ newest *lru.Map[stop, bool] }

func newStops() stops { return stops{lru.New[stop, bool](maxStops, nil)} }

// stop identifies a case, or else an entity whose step recurs.
type stop struct{ entity, id string }

func stopOf(entity, id string) stop {
	if id != "" {
		return stop{id: id}
	}
	return stop{entity: entity}
}

func (s stops) note(o *analyzer.Observation) {
	if o.Hold {
		s.newest.Put(stopOf(o.Entity, o.Case), true)
	} else {
		s.newest.Remove(stopOf(o.Entity, o.Case))
	}
}

func (s stops) has(entity, id string) bool {
	stopped, _ := s.newest.Peek(stopOf(entity, id))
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
