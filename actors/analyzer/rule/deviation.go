package rule

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// The types of the analyzer's events that the engine reads.
const (
	DeviationType = analysis.EntropyDeviation
	RecoveredType = analysis.EntropyRecovered
	PhiType       = analysis.EntropyPhi
)

// fabric is the source system of Entropy's own events. External events that claim it are rejected, so a deviation
// cannot be forged.
const fabric = "entropy"

// Row is an event from the ledger.
type Row struct {
	At    time.Time // when the ledger received it; the engine uses this as its clock
	Event entropy.Event
}

// deviation is a decoded entropy.deviation or entropy.recovered event.
type deviation struct {
	event *entropy.Event

	kind, id string // the two parts of the entity ID

	analysis.DeviationAttrs
}

// maxCases limits the example cases considered per deviation.
const maxCases = 100

// readDeviation decodes an event. It returns false if the event is malformed or not from the analyzer.
func readDeviation(e *entropy.Event) (*deviation, bool) {
	d := &deviation{event: e}
	if e.Source.System != fabric || e.ID == "" || e.EntityID == "" || json.Unmarshal(e.Attrs, &d.DeviationAttrs) != nil {
		return nil, false
	}
	d.kind, d.id = entropy.SplitEntity(e.EntityID)
	if d.At.IsZero() {
		d.At = e.TS
	}
	d.Examples = d.Examples[:min(len(d.Examples), maxCases)]
	d.Step = cmp.Or(d.Step, e.Tags["step"])
	d.Channel = cmp.Or(d.Channel, e.Tags["channel"])
	return d, true
}

// ofCase returns the case that the deviation is about, or "" if it is about a window.
func (d *deviation) ofCase() string { return caseOf(d.event.CorrelationID) }

// jobCase is the prefix of the case IDs of jobs.
const jobCase = "job/"

// job returns the ID of the first job among the deviation's case and examples, or "" if there is none.
func (d *deviation) job() string {
	for _, c := range append([]string{d.ofCase()}, d.Examples...) {
		if id, ok := strings.CutPrefix(c, jobCase); ok {
			return id
		}
	}
	return ""
}

func caseOf(correlation string) string {
	if strings.HasPrefix(correlation, "win:") {
		return ""
	}
	return correlation
}

// subject identifies a deviation regardless of its time. item is the case ID, if it is about one case.
type subject struct{ entity, step, channel, item string }

func (d *deviation) subject() subject {
	return subject{d.event.EntityID, d.Step, d.Channel, d.ofCase()}
}

// spell is the period from a deviation's first report to its recovery.
type spell struct {
	subject
	began, last, ended time.Time
	treated            []*act   // the first action of each command that was requested to fix it
	causes             []string // IDs of the deviation events whose suggestions expire when the spell ends
}

// mark is the time and surprisal of one deviation.
type mark struct {
	at   time.Time
	bits float64
	of   anomaly
}

// trail holds the most recent deviations of an entity, oldest first.
type trail struct {
	entity, kind string
	marks        []mark
}

const maxMarks = 200 // per entity

func (t *trail) add(m mark) {
	if len(t.marks) >= maxMarks {
		t.marks = slices.Delete(t.marks, 0, maxMarks/4)
	}
	t.marks = append(t.marks, m)
}

// within returns how many deviations lie in [from, to), and their bits. It leaves out the siblings of an anomaly.
func (t *trail) within(from, to time.Time, of anomaly) (n int, bits float64) {
	for _, m := range t.marks {
		if !m.at.Before(from) && m.at.Before(to) && !m.of.sibling(of) {
			n++
			bits += m.bits
		}
	}
	return n, bits
}

// environment returns the variables that rule expressions see for a deviation at t.
func (e *Engine) environment(d *deviation, t time.Time) *env {
	at := t.In(e.set.Zone)
	v := &env{Entity: d.event.EntityID, Kind: d.kind, ID: d.id, Step: d.Step, Channel: d.Channel, Direction: d.Direction, Bits: d.Bits, P: d.P, N: d.N,
		Bounded: d.Bounded, Repeats: d.Repeats, Why: strings.Join(d.Why, "; "), CaseID: d.ofCase(), Job: d.job(), Cases: d.Examples,
		Hour: at.Hour(), Weekday: strings.ToLower(at.Weekday().String()), Phi: e.phi, LastAction: lastAction{Ago: 1e9}}
	v.Tags = make(map[string]string)
	maps.Copy(v.Tags, d.Tags)
	maps.Copy(v.Tags, d.event.Tags) // Entropy's own take precedence
	if v.Cases == nil {
		v.Cases = []string{}
	}
	v.Channels = []string{}
	for channel, n := range e.openOf[d.event.EntityID] {
		v.Open += n
		v.Channels = append(v.Channels, channel)
	}
	if !incident.Lasts(d.Channel, true) { // an instantaneous deviation counts only while it is evaluated
		v.Open++
		v.Channels = append(v.Channels, d.Channel)
	}
	slices.Sort(v.Channels)
	for _, a := range e.touched["e:"+d.event.EntityID] {
		if a.since.Before(t) && t.Sub(a.since).Seconds() < v.LastAction.Ago {
			v.LastAction = lastAction{a.command, string(a.state), t.Sub(a.since).Seconds()}
		}
	}
	v.Count = func(s string) (int, error) {
		within, err := core.ParseDuration(s)
		if err != nil {
			return 0, err
		}
		tr, ok := e.trails.Peek(d.event.EntityID)
		if !ok {
			return 0, nil
		}
		n, _ := tr.within(t.Add(-within), t.Add(1), anomaly{})
		return n, nil
	}
	return v
}
