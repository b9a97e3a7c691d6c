package timeline

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

const (
	// intervals is the number of points that a track can have.
	intervals = 160
	// sequel sets how much is shown after an anomaly has ended: the time up to its end, divided by this.
	sequel = 5
)

// mark is one event, wait or case in a chart.
type mark struct {
	at      time.Time
	value   float64 // a duration or wait in ms, or a reading
	track   string
	unusual bool

	id    string   // its case
	steps []string // the steps of that case
	open  bool     // the wait has not ended
}

// covers reports whether an observation is of the anomaly's entity.
func (a *anomaly) covers(o *observation) bool {
	if a.Deviation.Channel == incident.Silent {
		system := o.Source
		if system == "" || system == "entropy" {
			system = "outside"
		}
		return a.entity == incident.SourcePrefix+system
	}
	if a.worker != "" && (cmp.Or(o.tenant, jobs.DefaultTenant) != a.tenant || o.worker == "") {
		return false
	}
	return o.Entity == a.entity || strings.HasSuffix(a.entity, ":*") && strings.HasPrefix(o.Entity, a.entity[:len(a.entity)-1])
}

// inSeries reports whether an observation is of the anomaly's entity and step.
func (a *anomaly) inSeries(o *observation) bool {
	return (o.Step == a.step || a.Deviation.Channel == incident.Silent) && a.covers(o)
}

// before returns the marks before the anomaly. They must be sorted by time.
func (a *anomaly) before(marks []mark) []mark {
	n, _ := slices.BinarySearchFunc(marks, a.Since, func(m mark, t time.Time) int { return m.at.Compare(t) })
	return marks[:n]
}

// during reports whether a time lies within the anomaly.
func (a *anomaly) during(t time.Time) bool { return !t.Before(a.Since) && !t.After(a.end) }

// summarize completes the timeline. cut is the time after which observations are lacking, or zero.
func (a *anomaly) summarize(all []observation, cut time.Time, sources []analysis.EntropySource) *analysis.Timeline {
	if !cut.IsZero() {
		all = slices.DeleteFunc(all, func(o observation) bool { return o.At.After(cut) })
		a.Cut = &cut
	}
	a.Shows, a.Tracks, a.Waits = a.shows, []analysis.TimelineTrack{}, []analysis.TimelineWait{}
	a.Gone = cut.IsZero() && !slices.ContainsFunc(all, func(o observation) bool { return a.covers(&o) && !o.At.After(a.Raised) })
	a.To = a.horizon(all, sources)
	marks := a.marks(a, all)
	a.frame(marks)
	a.finish(a, marks)
	return &a.Timeline
}

// horizon returns the time up to which the anomaly's events are known. An awaited event is known to be absent up to its
// source's clock, because an import of old events says nothing about the present.
func (a *anomaly) horizon(all []observation, sources []analysis.EntropySource) time.Time {
	if a.Cut != nil {
		return later(*a.Cut, a.Raised)
	}
	last, system := a.members[0].At, ""
	for i := range all {
		if o := &all[i]; a.covers(o) && (a.worker == "" || a.worker == o.worker) { // a quarantined worker's peers go on without it
			last, system = later(last, o.At), o.Source
		}
	}
	known := last
	if i := slices.IndexFunc(sources, func(s analysis.EntropySource) bool { return s.System == system }); i >= 0 {
		known = later(last, sources[i].Clock)
	}
	if c := a.Deviation.Channel; c == incident.Silent || c == analysis.ChannelStuck { // these are judged by the wall clock
		known = later(last, a.now)
	}
	switch {
	case a.Open && (a.Shows == "waits" || a.Shows == "events"):
		return known
	case a.Ended != nil && a.Deviation.Ended == analyzer.EndedAdopted: // an adoption is dated by the wall clock
		return later(last, earlier(known, *a.Ended))
	case a.Ended != nil:
		return later(last, *a.Ended)
	}
	return last
}

// frame sets the period of the chart. It shows enough earlier marks for a comparison, and at least as much time before
// the anomaly as during it, if there are marks that old.
func (a *anomaly) frame(marks []mark) {
	end := earlier(a.To, a.end)
	length := end.Sub(a.Since)
	a.From = a.Since.Add(-length / sequel)
	if past := a.before(marks); len(past) > 0 {
		if a.family == pauses {
			length = max(length, 3*a.Raised.Sub(a.Since))
		}
		a.From = later(past[0].at, earlier(a.Since.Add(-length), past[max(0, len(past)-a.history)].at))
	}
	if !a.From.Before(end) {
		a.From = end.Add(-time.Minute)
	}
	a.To = earlier(a.To, end.Add(end.Sub(a.From)/sequel))
}

// addTracks sorts the marks within the chart's period into tracks, in the order of their first marks.
func (a *anomaly) addTracks(marks []mark) {
	span := max(time.Millisecond, a.To.Sub(a.From)/intervals)
	a.Span = span.Seconds()
	byTrack, names := map[string][]mark{}, []string(nil)
	for _, m := range marks {
		if m.at.Before(a.From) || m.at.After(a.To) {
			continue
		}
		if byTrack[m.track] = append(byTrack[m.track], m); len(byTrack[m.track]) == 1 {
			names = append(names, m.track)
		}
	}
	interval := func(m mark) float64 { return math.Floor(float64(m.at.Sub(a.Since)) / float64(span)) }
	for _, name := range names {
		rest := byTrack[name]
		t := analysis.TimelineTrack{Name: name, Steps: rest[0].steps, Unusual: rest[0].unusual}
		for len(rest) > 0 {
			n := 1
			for n < len(rest) && interval(rest[n]) == interval(rest[0]) {
				n++
			}
			v := sorted(rest[:n], nil)
			t.Points, rest = append(t.Points, analysis.TimelinePoint{At: rest[0].at, N: n, Min: v[0], Median: v[n/2], Max: v[n-1]}), rest[n:]
		}
		a.Tracks = append(a.Tracks, t)
	}
}

// usualFirst puts the unusual tracks after the others.
func (a *anomaly) usualFirst() {
	slices.SortStableFunc(a.Tracks, func(x, y analysis.TimelineTrack) int { return cmp.Compare(rank(x.Unusual), rank(y.Unusual)) })
}

func rank(b bool) int {
	if b {
		return 1
	}
	return 0
}

// sorted returns the values of the marks that match, or of all if match is nil.
func sorted(marks []mark, match func(*mark) bool) (v []float64) {
	for i := range marks {
		if match == nil || match(&marks[i]) {
			v = append(v, marks[i].value)
		}
	}
	slices.Sort(v)
	return v
}

// rangeOf summarizes the values of the marks that match. It returns nil if there are none.
func rangeOf(marks []mark, match func(*mark) bool) *analysis.TimelineRange {
	v := sorted(marks, match)
	n := len(v)
	if n == 0 {
		return nil
	}
	return &analysis.TimelineRange{N: n, Low: v[n/40], Median: v[n/2], High: v[n-1-n/40]}
}

// commonest returns the keys of some counts, the most frequent first.
func commonest(counts map[string]int) (keys []string) {
	for k := range counts {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(x, y string) int { return cmp.Or(cmp.Compare(counts[y], counts[x]), cmp.Compare(x, y)) })
	return keys
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
