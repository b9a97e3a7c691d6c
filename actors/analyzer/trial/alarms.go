package trial

import (
	"encoding/json"
	"iter"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/generate"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/analyzer/score"
)

// The sensitivity settings.
const (
	Quiet     = iota // the default of "entropy surprise"
	Sensitive        // with --sensitive
	settings
)

// Settings holds the name of each sensitivity setting.
var Settings = [settings]string{"quiet", "sensitive"}

// Alarms holds a stream's alarms at each sensitivity setting.
type Alarms [settings][]entropy.Deviation

// imported is the receipt time of all events. It is later than any event time.
var imported = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

// Raised analyzes events as a control plane would on import, and returns every alarm that was raised, oldest first, including those that
// were withdrawn later. The alarm scores in this file are based on this list.
func Raised(events iter.Seq[entropy.Event]) (alarms Alarms) {
	var all []entropy.Deviation
	o := live.NewOffline(live.Config{}, imported)
	o.KeepRaised(&all)
	analyze(o, events)
	for _, d := range all {
		if d.Bounded {
			alarms[Quiet] = append(alarms[Quiet], d)
		}
		if d.Bounded || d.Sensitive {
			alarms[Sensitive] = append(alarms[Sensitive], d)
		}
	}
	return alarms
}

func analyze(o *live.Offline, events iter.Seq[entropy.Event]) {
	for e := range events {
		b, err := json.Marshal(&e)
		if err != nil {
			panic(err) // the caller passed a number that JSON cannot encode
		}
		o.Take(b)
	}
	o.Finish()
}

// Event builds an event for an entity's step. id is the case ID and may be empty.
func Event(entity, step, id string, at time.Time, attrs any) entropy.Event {
	b, _ := json.Marshal(attrs) // callers pass maps of numbers, which encode without error
	return entropy.Event{ID: entropy.NewID(), TS: at, Type: "trial", EntityID: entity, CorrelationID: id,
		Source: entropy.Source{System: "trial"}, Tags: map[string]string{"step": step}, Attrs: b}
}

// ValueAlarms scores the alarms about numeric series by the rules of the Numenta Anomaly Benchmark (NAB). A row counts
// as flagged if an alarm was raised at its time.
func ValueAlarms(set []score.Series, p score.Profile) (r [settings]score.NABResult) {
	var scored [settings][]score.Series
	for _, s := range set {
		alarms := Raised(func(yield func(entropy.Event) bool) {
			for i, x := range s.Values {
				if !yield(Event("series:"+s.Name, "value", "", s.Times[i], map[string]any{"value": x})) {
					return
				}
			}
		})
		for k, found := range alarms {
			s := s
			s.Scores = make([]float64, len(s.Values))
			for _, d := range found {
				if row := s.Row(d.At); row >= 0 {
					s.Scores[row] = 1
				}
			}
			scored[k] = append(scored[k], s)
		}
	}
	for k := range scored {
		r[k] = score.NAB(scored[k], p, 1)
	}
	return r
}

// CaseAlarms scores the analyzer's alarms against labeled cases. A case counts as flagged if any alarm refers to it.
func CaseAlarms(events iter.Seq[entropy.Event], abnormal map[string]bool) (r [settings]score.Rates) {
	for k, found := range Raised(events) {
		named := map[string]bool{}
		for _, d := range found {
			if _, ok := abnormal[d.CorrelationID]; ok {
				named[d.CorrelationID] = true
			}
		}
		var tp, all float64
		for id, bad := range abnormal {
			if bad {
				all++
				if named[id] {
					tp++
				}
			}
		}
		r[k] = score.NewRates(tp, float64(len(named))-tp, all-tp)
	}
	return r
}

// ByTime sorts the events of a log by their times, as an import does.
func ByTime(events []entropy.Event) {
	slices.SortStableFunc(events, func(a, b entropy.Event) int { return a.TS.Compare(b.TS) })
}

// InTurn rewrites the timestamps of a log so that its cases run one after another. The published comparison of drift
// detectors (see [score.Tolerance]) assumes that they do.
func InTurn(events []entropy.Event) {
	at := time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	for i := range events {
		if at = at.Add(time.Minute); i > 0 && events[i].CorrelationID != events[i-1].CorrelationID {
			at = at.Truncate(time.Hour).Add(time.Hour)
		}
		events[i].TS = at
	}
}

// DriftAlarms matches order-change alarms with a log's true change points. It returns the number of alarms and of
// matches. Cases are numbered in the order in which they start.
func DriftAlarms(events []entropy.Event, truth []int) (found, matched [settings]int) {
	index := map[string]int{}
	for i := range events {
		if _, ok := index[events[i].CorrelationID]; !ok {
			index[events[i].CorrelationID] = len(index)
		}
	}
	alarms := Raised(slices.Values(events))
	for k, list := range alarms {
		var at []int
		for _, d := range list {
			if d.Step == "*" && len(d.Examples) > 0 {
				at = append(at, index[d.Examples[0]])
			}
		}
		slices.Sort(at)
		found[k] = len(at)
		matched[k], _ = score.Drift(at, truth, score.Tolerance)
	}
	return found, matched
}

// firmWarm is the warm-up, in days, before false alarms count.
const firmWarm = 28

// FalseAlarms returns the number of alarms on a fault-free [generate.Firm], and the number of series-days observed.
func FalseAlarms(seed uint64) (alarms [settings]int, days float64) {
	firm := generate.Firm{Seed: seed}
	var first, last time.Time
	series := map[[2]string]bool{}
	found := Raised(func(yield func(entropy.Event) bool) {
		for e := range firm.Events() {
			if first.IsZero() {
				first = e.At
			}
			last = e.At
			if e.Case == "" {
				series[[2]string{e.Entity, e.Step}] = true
			} else {
				series[[2]string{"", e.Step}] = true // each case has its own entity, so count one series per step
			}
			attrs := map[string]any{}
			if e.Took > 0 {
				attrs["duration_ms"] = e.Took.Milliseconds()
			}
			if e.Valued {
				attrs["value"] = e.Value
			}
			if !yield(Event(e.Entity, e.Step, e.Case, e.At, attrs)) {
				return
			}
		}
	})
	for k, list := range found {
		for _, d := range list {
			if d.At.Sub(first) >= firmWarm*day {
				alarms[k]++
			}
		}
	}
	return alarms, float64(len(series)) * (last.Sub(first).Hours()/24 - firmWarm)
}
