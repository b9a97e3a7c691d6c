package timeline

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// family is a group of channels whose anomalies are shown in the same way.
type family int

const (
	durations family = iota
	values
	times
	outcomes
	orders
	caseWaits // for the next step of a case
	runWaits  // for the end of an open row or a job
	pauses    // for a recurring event, or any event of a source
)

// method is how the timelines of a family are made.
type method struct {
	shows   string // see [analysis.Timeline]
	history int    // how many earlier marks make a good comparison
	marks   func(*anomaly, []observation) []mark
	finish  func(*anomaly, []mark) // sets the tracks, the ranges and the waits
}

var methods = map[family]method{
	durations: {"durations", 100, durationMarks, finishNumbers},
	values:    {"values", 600, valueMarks, finishNumbers},
	times:     {"times", 21, eventMarks, finishTimes},
	outcomes:  {"outcomes", 40, outcomeMarks, finishOutcomes},
	orders:    {"orders", 60, orderMarks, finishOrders},
	caseWaits: {"waits", 60, caseMarks, finishWaits},
	runWaits:  {"waits", 60, runMarks, finishWaits},
	pauses:    {"events", 14, eventMarks, finishPauses},
}

func familyOf(d *entropy.Deviation) family {
	switch d.Channel {
	case analyzer.Value:
		return values
	case analyzer.Schedule:
		return times
	case analyzer.Outcome, entropy.ChannelFailing:
		return outcomes
	case analyzer.Transition, analyzer.Unseen, analyzer.Sequence, analyzer.Skipped, analyzer.Absent:
		return orders
	case analyzer.Stalled:
		return caseWaits
	case analysis.ChannelStuck:
		return runWaits
	case incident.Silent:
		return pauses
	case analyzer.Late, analyzer.Missing:
		if d.CaseID() == "" {
			return pauses
		}
		if d.Expected == nil { // an open row of an import
			return runWaits
		}
		return caseWaits
	}
	return durations
}
