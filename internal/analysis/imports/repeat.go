package imports

import (
	"encoding/json"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

const (
	maxReported = 1000           // the findings that one audit event lists
	maxShift    = 14 * time.Hour // how far a corrected time zone moves a finding
)

// Reported identifies a finding even if a correction changes its time, its source's name or its events' IDs.
type Reported struct {
	Cause  uint64        `json:"cause,omitempty,string"` // a hash of its channel and the event that it is about
	Series uint64        `json:"series,string"`          // a hash of its channel, entity, step and case
	At     time.Time     `json:"at"`
	Age    time.Duration `json:"age"` // how old it was when it was first recorded
	Alarm  bool          `json:"alarm,omitempty"`
}

func reported(e *entropy.Event, received time.Time) Reported {
	var d analysis.DeviationAttrs
	_ = json.Unmarshal(e.Attrs, &d) // the analyzer wrote it

	kind, name := entropy.SplitEntity(e.EntityID) // the kind, and the beginning of the step, may be the source's name
	inCase := e.CorrelationID
	if strings.HasPrefix(inCase, "win:") { // a time window, not a case
		inCase = ""
	}
	if d.Step = strings.TrimPrefix(d.Step, kind+"."); strings.HasSuffix(d.Step, ".event") {
		d.Step = "event"
	}
	r := Reported{Series: hash(d.Channel, name, d.Step, inCase), At: e.TS, Age: max(0, received.Sub(Known(e, e.TS))), Alarm: d.Bounded}
	if e.CausationID != "" && d.Channel != "late" && d.Channel != "missing" { // any event can reveal that another is overdue
		r.Cause = hash(d.Channel, e.CausationID)
	}
	if first, err := time.ParseDuration(e.Tags[ReanalyzedTag]); err == nil {
		r.Age = min(r.Age, first)
	}
	return r
}

func hash(parts ...string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(strings.Join(parts, "\x00")))
	return h.Sum64()
}

// MarkRepeat sets [ReanalyzedTag] on a deviation if it repeats one that was withdrawn at the given time. Deviations that are
// older than a full list count as repeats.
func (a *RemovedAttrs) MarkRepeat(e *entropy.Event, withdrawn time.Time) {
	if len(a.Withdrawn) == 0 || e.TS.After(withdrawn) {
		return
	}
	inScope := slices.Contains(a.Reanalyzed, e.EntityID) || slices.Contains(a.Reanalyzed, KindOf(e.EntityID))
	is := reported(e, withdrawn)
	mark := func(age time.Duration) {
		if first, err := time.ParseDuration(e.Tags[ReanalyzedTag]); err != nil || age < first {
			e.Tags[ReanalyzedTag] = age.Truncate(time.Second).String()
		}
	}
	for _, was := range a.Withdrawn {
		same := is.Cause != 0 && is.Cause == was.Cause || inScope && is.Series == was.Series && is.At.Sub(was.At).Abs() <= maxShift
		if same && (was.Alarm || !is.Alarm) {
			mark(was.Age)
		}
	}
	if inScope && len(a.Withdrawn) == maxReported && !is.At.After(a.Withdrawn[maxReported-1].At) {
		mark(0)
	}
}

// Known returns the time from which a finding's age counts: when its export arrived if it has [ArrivedTag], and otherwise at.
func Known(e *entropy.Event, at time.Time) time.Time {
	if arrived, err := time.Parse(time.RFC3339, e.Tags[ArrivedTag]); err == nil {
		return arrived
	}
	return at
}

// Repeats reports whether a reader that ignores findings older than maxAge has seen this one before. 0 means no limit.
func Repeats(e *entropy.Event, maxAge time.Duration) bool {
	age, err := time.ParseDuration(e.Tags[ReanalyzedTag])
	return err == nil && (maxAge == 0 || age <= maxAge)
}

// Note remembers a withdrawn event, and when the ledger had received it.
func (w *Withdrawal) Note(e *entropy.Event, received time.Time) {
	if e.Type == analysis.EntropyDeviation {
		w.reported = append(w.reported, reported(e, received))
	}
}

// Reported returns the value of [RemovedAttrs.Withdrawn].
func (w *Withdrawal) Reported() []Reported {
	slices.SortStableFunc(w.reported, func(a, b Reported) int { return b.At.Compare(a.At) })
	return w.reported[:min(len(w.reported), maxReported)]
}
