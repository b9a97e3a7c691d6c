package generate

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// Kind is the kind of the generated entities, as in "supplier:7".
const Kind = "supplier"

// Steps lists the steps of a case in order. The check step is occasionally repeated.
var Steps = []string{"receive", "check", "process", "deliver"}

// Config describes a stream. The zero value is a quiet month of 50 entities.
type Config struct {
	Seed     uint64
	Start    time.Time     // start of the first day, in the time zone of the daily pattern; zero means 2026-01-05, a Monday, UTC
	Days     int           // 0 means 30
	Entities int           // 0 means 50
	Every    time.Duration // mean daytime interval between an entity's cases; 0 means 20 minutes
	Sigma    float64       // standard deviation of a step's log duration; 0 means 0.5
	Flat     bool          // treat nights and weekends like working hours
	Overlays []Overlay
}

func (c Config) withDefaults() Config {
	if c.Start.IsZero() {
		c.Start = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	}
	if c.Days <= 0 {
		c.Days = 30
	}
	if c.Entities <= 0 {
		c.Entities = 50
	}
	if c.Every <= 0 {
		c.Every = 20 * time.Minute
	}
	if c.Sigma <= 0 {
		c.Sigma = 0.5
	}
	return c
}

// The values of Overlay.Kind.
const (
	Drift    = "drift"    // the step takes Factor times as long
	Chaos    = "chaos"    // Sigma is multiplied by Factor
	Stuck    = "stuck"    // Sigma is divided by Factor
	Tail     = "tail"     // a fraction Share of the cases takes Factor times as long
	Late     = "late"     // same effect as Tail, but the events are labeled "late"
	Missing  = "missing"  // a fraction Share of the cases stops before the step
	Skip     = "skip"     // the case skips the step and continues
	Incident = "incident" // all steps slow down, peaking at Factor midway, and a fraction Share of the cases ends early
)

// Kinds are all kinds of overlays.
var Kinds = []string{Drift, Chaos, Stuck, Tail, Late, Missing, Skip, Incident}

// Overlay is a fault that lasts for a while.
type Overlay struct {
	Kind   string        `json:"kind"`
	Entity int           `json:"entity"` // the entity's number; -1 means all
	Step   string        `json:"step"`   // the affected step; empty means all but the first
	From   time.Duration `json:"from"`   // when the fault begins, as an offset from Config.Start
	For    time.Duration `json:"for"`
	Factor float64       `json:"factor"` // 0 means the default for Kind
	Share  float64       `json:"share"`  // fraction of cases affected; 0 means the default for Kind, or all if it has none
}

// Validate returns an error if the overlay is invalid.
func (o Overlay) Validate() error {
	switch {
	case !slices.Contains(Kinds, o.Kind):
		return fmt.Errorf("overlay: %q is not one of %v", o.Kind, Kinds)
	case o.Step != "" && !slices.Contains(Steps, o.Step):
		return fmt.Errorf("overlay: %q is not one of the steps %v", o.Step, Steps)
	case o.For <= 0 || o.From < 0:
		return fmt.Errorf("overlay: it lasts %v from %v", o.For, o.From)
	case o.Factor < 0 || o.Share < 0 || o.Share > 1:
		return fmt.Errorf("overlay: factor %v, share %v", o.Factor, o.Share)
	}
	return nil
}

func (o Overlay) withDefaults() Overlay {
	factors := map[string]float64{Drift: 2, Chaos: 2, Stuck: 4, Tail: 8, Late: 10, Incident: 4}
	shares := map[string]float64{Tail: 0.1, Late: 0.2, Missing: 0.05, Incident: 0.12}
	if o.Factor == 0 {
		o.Factor = factors[o.Kind]
	}
	if o.Share == 0 {
		if o.Share = shares[o.Kind]; o.Share == 0 {
			o.Share = 1
		}
	}
	return o
}

// Event is a generated event. If Absent is set, an overlay removed it from the stream.
type Event struct {
	Entity string        `json:"entity_id"`
	Step   string        `json:"step"`
	Case   string        `json:"case"`
	At     time.Time     `json:"ts"`
	Took   time.Duration `json:"-"` // time since the previous step or the start of the case; 0 for a Firm event without a duration
	Value  float64       `json:"-"` // a Firm's sensor reading, if Valued
	Valued bool          `json:"-"`
	Label  string        `json:"label,omitempty"` // the kind of the overlay that touched it
	Absent bool          `json:"absent,omitempty"`
}

// Events returns the stream in order of time. Absent events are at the time
// at which they would have come.
func (c Config) Events() iter.Seq[Event] {
	c = c.withDefaults()
	overlays := make([]Overlay, len(c.Overlays))
	for i, o := range c.Overlays {
		overlays[i] = o.withDefaults()
	}
	entities := make([]entity, c.Entities)
	for i := range entities {
		entities[i] = newEntity(c, overlays, i)
	}
	return func(yield func(Event) bool) {
		var held []Event
		for day := range c.Days {
			end := c.Start.AddDate(0, 0, day+1)
			for i := range entities {
				held = entities[i].until(end, held)
			}
			slices.SortStableFunc(held, func(a, b Event) int {
				if c := a.At.Compare(b.At); c != 0 {
					return c
				}
				return cmp.Compare(a.Case, b.Case)
			})
			n := 0
			for ; n < len(held) && (held[n].At.Before(end) || day == c.Days-1); n++ {
				if !yield(held[n]) {
					return
				}
			}
			held = slices.Delete(held, 0, n)
		}
	}
}

// entity makes the cases of one entity.
type entity struct {
	config   Config
	overlays []Overlay
	number   int
	name     string
	rand     *stat.Rand
	medians  []float64 // seconds, by step
	next     time.Time // when its next case begins
	cases    int
}

func newEntity(c Config, overlays []Overlay, number int) entity {
	e := entity{config: c, overlays: overlays, number: number, name: fmt.Sprintf("%s:%d", Kind, number),
		rand: stat.NewRand(c.Seed*1_000_003 + uint64(number) + 1)}
	for range Steps {
		e.medians = append(e.medians, 30*math.Exp(0.7*e.rand.Normal()))
	}
	e.next = c.Start
	e.pause()
	return e
}

// rhythm returns the factors by which step durations and the case arrival rate are multiplied at the given time.
func (c Config) rhythm(at time.Time) (slower, busier float64) {
	slower, busier = 1, 1
	if c.Flat {
		return slower, busier
	}
	if h := at.Hour(); h < 6 {
		slower, busier = 1.6, 0.5
	}
	if d := at.Weekday(); d == time.Saturday || d == time.Sunday {
		busier *= 0.6
	}
	return slower, busier
}

func (e *entity) pause() {
	_, busier := e.config.rhythm(e.next)
	e.next = e.next.Add(time.Duration(e.rand.Exponential() * float64(e.config.Every) / busier))
}

// until appends the events of the cases that begin before end.
func (e *entity) until(end time.Time, to []Event) []Event {
	for e.next.Before(end) {
		to = e.runCase(to)
		e.pause()
	}
	return to
}

// retries is the fraction of checks that are repeated.
const retries = 0.03

func (e *entity) runCase(to []Event) []Event {
	id := fmt.Sprintf("%d-%d", e.number, e.cases)
	e.cases++
	at, gone := e.next, ""
	for i, step := range Steps {
		for again := true; again; {
			// Draw every random number even if it is unused, so that an overlay does not change unrelated events.
			z, u := e.rand.Normal(), e.rand.Float64()
			again = step == "check" && e.rand.Float64() < retries
			f := e.fault(step, at, u, i > 0)
			if f.skip {
				to = append(to, Event{Entity: e.name, Step: step, Case: id, At: at, Label: f.label, Absent: true})
				again = false
				continue
			}
			slower, _ := e.config.rhythm(at)
			took := time.Duration(float64(time.Second) * e.medians[i] * slower * f.factor * math.Exp(e.config.Sigma*f.spread*z))
			at = at.Add(took)
			if f.ends && gone == "" {
				gone = f.label
			}
			to = append(to, Event{Entity: e.name, Step: step, Case: id, At: at, Took: took, Label: cmp.Or(gone, f.label), Absent: gone != ""})
		}
	}
	return to
}

// fault is the combined effect of the overlays on one step.
type fault struct {
	label          string
	factor, spread float64
	skip, ends     bool
}

func (e *entity) fault(step string, at time.Time, u float64, later bool) fault {
	f := fault{factor: 1, spread: 1}
	since := at.Sub(e.config.Start)
	for _, o := range e.overlays {
		if o.Entity >= 0 && o.Entity != e.number || o.Step != "" && o.Step != step || o.Step == "" && !later ||
			since < o.From || since >= o.From+o.For {
			continue
		}
		if u >= o.Share && o.Kind != Incident {
			continue
		}
		f.label = o.Kind
		switch o.Kind {
		case Drift, Tail, Late:
			f.factor *= o.Factor
		case Chaos:
			f.spread *= o.Factor
		case Stuck:
			f.spread /= o.Factor
		case Missing:
			f.ends = true
		case Skip:
			f.skip = true
		case Incident:
			f.factor *= 1 + (o.Factor-1)*math.Sin(math.Pi*float64(since-o.From)/float64(o.For))
			f.ends = u < o.Share/float64(len(Steps))
		}
	}
	return f
}
