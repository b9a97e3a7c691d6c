// Package trial measures the analyzer on streams with known faults: its false alarm rate, how soon it detects a change,
// and how accurately it reports late and missing events.
package trial

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/generate"
)

// Result holds the measurements of a trial.
type Result struct {
	Seed        uint64  `json:"seed"`
	Sigma       float64 `json:"sigma"`
	Events      int     `json:"events"`
	KeyDays     float64 `json:"keyDays"`     // number of series times the number of fault-free days after the warm-up
	FalseAlarms int     `json:"falseAlarms"` // alarms during those days, except those for late or missing events
	PerThousand float64 `json:"falseAlarmsPer1000KeyDays"`

	Doubled   int `json:"doubled"`            // entities that had one step's median duration doubled
	Found     int `json:"doubledFound"`       // doubled entities that were detected
	InTime    int `json:"doubledFoundInTime"` // those detected within 100 events of the change; see inTime
	MostAfter int `json:"doubledMostEvents"`  // longest detection delay, in events of the doubled step

	Late          int     `json:"late"`        // cases that were made late
	LateFlagged   int     `json:"lateFlagged"` // cases that raised a late or missing alarm
	LateTrue      int     `json:"lateTrue"`    // flagged cases that had an injected fault
	LatePrecision float64 `json:"latePrecision"`
	LateRecall    float64 `json:"lateRecall"`

	Missing        int     `json:"missing"` // cases whose last step was removed
	MissingFound   int     `json:"missingFound"`
	MissingRecall  float64 `json:"missingRecall"`
	MissingMost    float64 `json:"missingMostP99"`          // longest detection delay, in multiples of the learned 99th-percentile gap
	FalselyMissing float64 `json:"falselyMissingPer1000"`   // normal waits reported missing, per 1,000
	PerDay         float64 `json:"expectedFalseAlarmsADay"` // the analyzer's own final estimate of false alarms per day
}

// A trial has two weeks of warm-up, two fault-free weeks, and then the faults, each on different entities.
const (
	entities = 50
	warm     = 14
	quiet    = 28
	days     = 32
	day      = 24 * time.Hour
)

// Stream returns the trial's stream for a seed. On day 29, the "process" step of ten entities starts taking twice as
// long. On day 30, 20% of the deliveries of ten others are late. On day 31, 5% of the deliveries of ten more never
// arrive. sigma is the standard deviation of a step's log duration.
func Stream(seed uint64, sigma float64) generate.Config {
	c := generate.Config{Seed: seed, Days: days, Entities: entities, Every: 15 * time.Minute, Sigma: sigma}
	for e := range 10 {
		c.Overlays = append(c.Overlays,
			generate.Overlay{Kind: generate.Drift, Entity: e, Step: "process", From: quiet * day, For: 3 * day},
			generate.Overlay{Kind: generate.Late, Entity: 10 + e, Step: "deliver", From: (quiet + 1) * day, For: day},
			generate.Overlay{Kind: generate.Missing, Entity: 20 + e, Step: "deliver", From: (quiet + 2) * day, For: day})
	}
	return c
}

// run is a trial under way.
type run struct {
	analyzer *analyzer.Analyzer
	start    time.Time
	truth    map[string]string  // by case: whether it was made late or missing
	doubled  map[string]int     // by entity: events of the doubled step since the change; negative once detected
	late     map[string]bool    // cases that raised an alarm
	missing  map[string]float64 // cases reported missing, with the delay in multiples of the 99th-percentile gap
	waits    int
	result   Result
}

// Run measures the analyzer with its default settings on one stream.
func Run(seed uint64, sigma float64) Result {
	r := &run{analyzer: analyzer.New(analyzer.Config{}), truth: map[string]string{},
		doubled: map[string]int{}, missing: map[string]float64{}, late: map[string]bool{}}
	r.result.Seed, r.result.Sigma = seed, sigma
	for e := range Stream(seed, sigma).Events() {
		if r.start.IsZero() {
			r.start = e.At.Truncate(day)
		}
		r.event(e)
	}
	r.judge(r.analyzer.Advance(r.start.Add((days + 1) * day)))
	return r.finish()
}

func (r *run) event(e generate.Event) {
	switch {
	case e.Label == generate.Late || e.Label == generate.Missing && e.Absent:
		r.truth[e.Case] = e.Label
	case e.Label == generate.Drift:
		r.truth[e.Case] = e.Label // reporting this case as late is not a false alarm
		if r.doubled[e.Entity] >= 0 {
			r.doubled[e.Entity]++
		}
	}
	if e.Absent {
		return
	}
	r.result.Events++
	if e.Step != generate.Steps[0] && e.At.Sub(r.start) >= quiet*day {
		r.waits++
	}
	r.judge(r.analyzer.Advance(e.At))
	r.analyzer.Observe(analyzer.Observation{Entity: e.Entity, Step: e.Step, Case: e.Case, At: e.At,
		Timed: true, Latency: e.Took, Last: e.Step == "deliver"}, e.At)
	r.judge(r.analyzer.Advance(e.At))
}

func (r *run) judge(found []analyzer.Deviation) {
	for _, d := range found {
		since := d.At.Sub(r.start)
		n, doubled := r.doubled[d.Entity]
		switch {
		case d.Channel == analyzer.Missing && since >= quiet*day:
			if d.Bounded {
				r.late[d.Cases[0]] = true
			}
			after := float64(d.To.Sub(d.From)) / float64(d.Expected.P99)
			if before, ok := r.missing[d.Cases[0]]; ok {
				after = min(after, before) // a case can be reported twice; keep the first delay
			}
			r.missing[d.Cases[0]] = after
		case d.Channel == analyzer.Late || d.Channel == analyzer.Missing:
		case doubled && d.Step == "process" && n >= 0:
			r.result.Found++
			r.result.MostAfter = max(r.result.MostAfter, n)
			if n <= inTime {
				r.result.InTime++
			}
			r.doubled[d.Entity] = -1
		case since >= warm*day && since < quiet*day && d.Bounded:
			r.result.FalseAlarms++
		}
	}
}

// Together combines the results of several trials.
func Together(all []Result) Result {
	var t Result
	var late float64
	for _, r := range all {
		t.Sigma = r.Sigma
		t.Events, t.KeyDays, t.FalseAlarms = t.Events+r.Events, t.KeyDays+r.KeyDays, t.FalseAlarms+r.FalseAlarms
		t.Doubled, t.Found, t.InTime, t.MostAfter = t.Doubled+r.Doubled, t.Found+r.Found, t.InTime+r.InTime, max(t.MostAfter, r.MostAfter)
		t.Late, t.LateFlagged, t.LateTrue = t.Late+r.Late, t.LateFlagged+r.LateFlagged, t.LateTrue+r.LateTrue
		late += r.LateRecall * float64(r.Late)
		t.Missing, t.MissingFound, t.MissingMost = t.Missing+r.Missing, t.MissingFound+r.MissingFound, max(t.MissingMost, r.MissingMost)
		t.FalselyMissing += r.FalselyMissing / float64(len(all))
		t.PerDay += r.PerDay / float64(len(all))
	}
	t.PerThousand = 1000 * float64(t.FalseAlarms) / max(1, t.KeyDays)
	t.LatePrecision = float64(t.LateTrue) / float64(max(1, t.LateFlagged))
	t.LateRecall = late / float64(max(1, t.Late))
	t.MissingRecall = float64(t.MissingFound) / float64(max(1, t.Missing))
	return t
}

// inTime is the number of events within which a change must be detected. By then, a window that lies entirely after the
// change has closed: up to 50 events finish the open window, and 50 more fill the next.
const inTime = 100

func (r *run) finish() Result {
	x := &r.result
	x.KeyDays = entities * float64(len(generate.Steps)) * (quiet - warm)
	x.PerThousand = 1000 * float64(x.FalseAlarms) / x.KeyDays
	x.Doubled = len(r.doubled)
	x.LateFlagged = len(r.late)
	for id := range r.late {
		if r.truth[id] != "" {
			x.LateTrue++
		}
	}
	falsely := len(r.missing)
	for id, label := range r.truth {
		if label == generate.Late {
			x.Late++
			if r.late[id] {
				x.LateRecall++
			}
		}
		after, found := r.missing[id]
		if found {
			falsely--
		}
		if label == generate.Missing {
			x.Missing++
			if found {
				x.MissingFound++
				x.MissingMost = max(x.MissingMost, after)
			}
		}
	}
	x.FalselyMissing = 1000 * float64(falsely) / float64(max(1, r.waits))
	if x.LateFlagged > 0 {
		x.LatePrecision = float64(x.LateTrue) / float64(x.LateFlagged)
	}
	if x.Late > 0 {
		x.LateRecall /= float64(x.Late)
	}
	if x.Missing > 0 {
		x.MissingRecall = float64(x.MissingFound) / float64(x.Missing)
	}
	x.PerDay = r.analyzer.Health().Expected
	return *x
}
