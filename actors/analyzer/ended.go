package analyzer

import (
	"slices"
	"time"
)

// Ended records the end of a deviation, identified by its entity, step, channel and start time. The late and missing
// deviations of one wait end together, under the channel that was reported last.
type Ended struct {
	Entity  string    `json:"entity"`
	Step    string    `json:"step"`
	Channel string    `json:"channel"`
	Case    string    `json:"case,omitempty"`
	From    time.Time `json:"from"` // Deviation.From
	At      time.Time `json:"at"`
	How     string    `json:"how"`
	Repeats int       `json:"repeats,omitempty"` // Deviation.Repeats of the report that ends; set for unusual cases and lasting faults
	Why     string    `json:"why,omitempty"`     // for consecutive faults, the explanation with their final count
}

// How a deviation ends.
const (
	EndedNormal    = "normal"    // the series recovered, for example with three normal windows in a row
	EndedAdopted   = "adopted"   // it was accepted as the new normal
	EndedCame      = "came"      // the late or missing event arrived
	EndedGivenUp   = "given_up"  // tracking stopped without a recovery, as when a case ends without the missing event
	EndedForgotten = "forgotten" // its state was evicted
)

// Ended returns the deviations that ended since the last call, in order.
func (a *Analyzer) Ended() []Ended {
	ended := a.ended
	a.ended = nil
	return ended
}

// absentEnded ends the late or missing deviation of a wait, if one was reported.
func (a *Analyzer) absentEnded(w *wait, at time.Time, how string) {
	if w.reported == idle {
		return
	}
	e := Ended{Channel: Missing, From: w.since, At: at, How: how}
	if w.reported == late {
		e.Channel = Late
	}
	w.reported = idle
	e.Entity, e.Step = w.series.name(), w.series.step
	if w.of != nil {
		e.Case = w.of.id
	}
	a.ended = append(a.ended, e)
}

// windowEnded ends the series' open deviation that was found by testing a window (a batch) of its durations.
func (a *Analyzer) windowEnded(s *series, at time.Time, how string) {
	if s.runs != nil && s.deviating() {
		s.runs.log.dropSince(s.from)
	}
	a.ended = append(a.ended, Ended{Entity: s.name(), Step: s.step, Channel: s.channel, From: s.from, At: at, How: how})
	s.opened, s.channel, s.from, s.withRun = time.Time{}, "", time.Time{}, false
	a.open--
}

// latestWindow returns the end time of the series' newest window.
func (s *series) latestWindow() time.Time {
	latest := slices.MaxFunc([]time.Time{s.now.to, s.opened}, time.Time.Compare)
	if s.shown != nil && s.shown.to.After(latest) {
		return s.shown.to
	}
	return latest
}
