package timeline

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// The numbers of normal and of overdue waits that a timeline lists.
const (
	someNormal  = 4
	someOverdue = 8
)

// caseMarks returns each case's wait after the anomaly's step. The track of a mark is the step that ended the wait.
func caseMarks(a *anomaly, all []observation) (marks []mark) {
	for _, c := range casesOf(a, all) {
		for i, o := range c {
			if !a.inSeries(o) || o.Last {
				continue
			}
			m := mark{at: o.At, id: o.Case, open: i == len(c)-1}
			if !m.open {
				m.value, m.track = milliseconds(c[i+1].At.Sub(o.At)), c[i+1].Step
			}
			marks = append(marks, m)
		}
	}
	slices.SortStableFunc(marks, func(x, y mark) int { return x.at.Compare(y.at) })
	return marks
}

// runMarks returns the runs that have ended, as waits from their start to their end.
func runMarks(a *anomaly, all []observation) (marks []mark) {
	for i := range all {
		if o := &all[i]; o.Timed && a.inSeries(o) && (o.job == "" || incident.WellEnded[o.Outcome]) {
			marks = append(marks, mark{at: o.At.Add(-o.Latency), value: milliseconds(o.Latency), id: cmp.Or(o.job, o.Case)})
		}
	}
	slices.SortStableFunc(marks, func(x, y mark) int { return x.at.Compare(y.at) })
	return marks
}

// wait returns a mark as a wait. One that has not ended is known to last until the given time.
func (m *mark) wait(until time.Time) analysis.TimelineWait {
	if m.open {
		return analysis.TimelineWait{Case: m.id, From: m.at, To: until}
	}
	return analysis.TimelineWait{Case: m.id, From: m.at, To: m.at.Add(time.Duration(m.value * float64(time.Millisecond))), Came: true}
}

// reported returns the waits that the anomaly's deviations report. They need no events, which an open row does not have.
func (a *anomaly) reported() (waits []analysis.TimelineWait) {
	for i := range a.members { // newest first, so the last report of a wait counts
		d := &a.members[i]
		w := analysis.TimelineWait{Case: d.CaseID(), From: d.Window.From, To: later(d.At, a.To), Came: d.Ended == analyzer.EndedCame, Overdue: true}
		if d.Channel == analysis.ChannelStuck {
			w.Case, w.From = d.EntityID, cmp.Or(a.started, w.From)
		}
		if d.EndedAt != nil && d.Ended != "worse" {
			w.To = earlier(w.To, *d.EndedAt)
		}
		if d.Channel != analyzer.Stalled && !slices.ContainsFunc(waits, func(x analysis.TimelineWait) bool { return x.Case == w.Case && x.From.Equal(w.From) }) {
			waits = append(waits, w)
		}
	}
	return waits
}

// finishWaits lists the overdue waits: those that were reported, and in a stall all that took half as long again as the
// longest earlier one.
func finishWaits(a *anomaly, marks []mark) {
	overdue, known := a.reported(), map[string]int{}
	for i, w := range overdue {
		known[w.Case] = i
	}
	isNormal := func(m *mark) bool {
		_, late := known[m.id]
		return !m.open && !late && (m.at.Before(a.Since) || a.family == runWaits)
	}
	a.Normal = rangeOf(marks, isNormal)
	until, next := *cmp.Or(a.Cut, &a.To), map[string]int{}
	limit := a.Raised.Sub(a.Since)
	if v := sorted(marks, isNormal); len(v) > 0 {
		limit = min(limit, time.Duration(1.5*v[len(v)-1]*float64(time.Millisecond)))
	}
	stalled := slices.ContainsFunc(a.members, func(d entropy.Deviation) bool { return d.Channel == analyzer.Stalled })
	var normal []analysis.TimelineWait
	for i := range marks {
		m := &marks[i]
		w := m.wait(until)
		k, late := known[m.id]
		switch {
		case late && w.Came && w.From.Equal(overdue[k].From): // it may have come after the analyzer gave up
			overdue[k].To, overdue[k].Came = w.To, true
		case late:
		case stalled && a.during(m.at) && w.To.Sub(w.From) > limit:
			w.Overdue = true
			overdue = append(overdue, w)
		case w.Came:
			normal = append(normal, w)
			next[m.track]++
		}
	}
	if a.family == caseWaits && len(next) > 0 {
		a.Subject = commonest(next)[0]
	}
	slices.SortStableFunc(overdue, func(x, y analysis.TimelineWait) int { return x.From.Compare(y.From) })
	a.listWaits(normal, overdue)
}

// listWaits picks the waits to list, narrows the chart to them, and counts all waits by their start. Both lists are sorted.
func (a *anomaly) listWaits(normal, overdue []analysis.TimelineWait) {
	first := a.Since
	if len(overdue) > 0 {
		first = earlier(first, overdue[0].From)
	}
	n, _ := slices.BinarySearchFunc(normal, first, func(w analysis.TimelineWait, t time.Time) int { return w.From.Compare(t) })
	a.Waits = append(a.Waits, normal[max(0, n-someNormal):min(len(normal), max(n, someNormal))]...)
	a.From = first.Add(-a.To.Sub(first) / sequel)
	if len(a.Waits) > 0 {
		a.From = earlier(a.From, a.Waits[0].From)
	}
	if a.Overdue = len(overdue); a.Overdue > someOverdue {
		a.Waits = slices.Concat(a.Waits, overdue[:someOverdue/2], overdue[a.Overdue-someOverdue/2:])
	} else {
		a.Waits = append(a.Waits, overdue...)
	}
	var marks []mark
	for _, w := range normal {
		marks = append(marks, mark{at: w.From, track: "on time"})
	}
	for _, w := range overdue {
		marks = append(marks, mark{at: w.From, track: "overdue", unusual: true})
	}
	a.addTracks(marks)
}

// finishPauses counts the events of a recurring step or of a source, and lists the pauses that were reported.
func finishPauses(a *anomaly, marks []mark) {
	var gaps []mark
	for i := 1; i < len(marks) && !marks[i].at.After(a.Since); i++ {
		if gap := marks[i].at.Sub(marks[i-1].at); gap > 0 {
			gaps = append(gaps, mark{value: milliseconds(gap)})
		}
	}
	waits := a.reported()
	slices.Reverse(waits)
	a.Normal, a.Overdue, a.Waits = rangeOf(gaps, nil), len(waits), append(a.Waits, waits[max(0, len(waits)-someOverdue):]...)
	a.addTracks(marks)
}
