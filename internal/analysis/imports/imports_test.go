package imports

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

func TestRows(t *testing.T) {
	set := func(bits int) (r Rows) {
		for row := int64(5); row >= 0; row-- {
			if bits>>row&1 == 1 {
				r.Add(row)
			}
		}
		return Union(r)
	}
	for n := range 1 << 12 {
		a, b := n>>6, n&63
		for row := range int64(7) {
			if set(a).Minus(set(b)).Has(row) != (a&^b>>row&1 == 1) || Union(set(a), set(b)).Has(row) != ((a|b)>>row&1 == 1) {
				t.Fatalf("row %d of %v and %v", row, set(a), set(b))
			}
		}
	}
}

func TestDifference(t *testing.T) {
	const stored = `{"ts":"2026-01-01T09:00:00Z","event_type":"jan.step","entity_id":"jan:all","source":{"system":"jan"},
		"tags":{"step":"sent"},"attrs":{"kafka":{"offset":41}}}`
	for _, c := range []struct {
		from, to  string
		anySource bool
		want      string
	}{
		{"T09", "T00", true, "ts"}, {"jan", "feb", true, ""}, {"jan", "feb", false, "source.system"}, {"jan:all", "order:7", true, "entity_id"},
		{`"step":"sent"`, "", true, "tags.step"}, {"sent", "other", false, ""}, {"41", "42", false, ""},
	} {
		got := Difference(Version{Body: []byte(stored)}, Version{Body: []byte(strings.ReplaceAll(stored, c.from, c.to))}, Tolerance{Source: c.anySource})
		if field, _, _ := strings.Cut(got, " "); field != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestWithdrawal(t *testing.T) {
	w, at := NewWithdrawal(), time.Unix(1e9, 0)
	w.Staying = map[string]bool{"host:live": true}
	w.Take(&entropy.Event{ID: "a", EntityID: "host:a", TS: at})
	w.Take(&entropy.Event{ID: "b", EntityID: "host:live", TS: at})
	for _, c := range []struct {
		typ, entity, cause string
		after              time.Duration
		want               bool
	}{
		{analysis.EntropyDeviation, "host:a", "an earlier import's", 0, false},
		{analysis.EntropyDeviation, "host:a", "", -time.Hour, false},
		{analysis.EntropyRecovered, "host:a", "", 0, false},
		{analysis.EntropyDeviation, "host:a", "", time.Hour, true},
		{analysis.EntropyDeviation, "host:other", "", time.Hour, false},
		{analysis.EntropyDeviation, "host:live", "", time.Hour, false},
		{analysis.EntropyDeviation, "host:live", "b", 0, true},
		{analysis.EntropyRecovered, "host:live", "", 0, true},
		{analysis.EntropyMuted, "host:a", "", 0, false},
	} {
		e := entropy.Event{Type: c.typ, EntityID: c.entity, CausationID: c.cause, TS: at.Add(c.after), Attrs: []byte(`{"channel":"missing"}`)}
		if w.Withdraws(&e) != c.want {
			t.Errorf("%+v", c)
		}
	}
	if ends := w.Ends(at); len(ends) != 1 || ends[0].EntityID != "host:a" {
		t.Errorf("ends: %+v", ends)
	}
}

func TestOnlyWithdrawnFindingsAreRepeats(t *testing.T) {
	now := time.Unix(1e9, 0)
	alarm := func(entity, cause string, age time.Duration) *entropy.Event {
		return &entropy.Event{Type: analysis.EntropyDeviation, EntityID: entity, CausationID: cause, TS: now.Add(-age),
			Tags: map[string]string{}, Attrs: []byte(`{"step":"done","channel":"outcome","bounded":true}`)}
	}
	w := NewWithdrawal()
	w.Note(alarm("job:told", "1", time.Minute), now)
	w.Note(alarm("job:stale", "2", 9*time.Hour), now)
	w.Note(alarm("job:weekly", "3", 168*time.Hour), now.Add(-168*time.Hour))
	audit := RemovedAttrs{Reanalyzed: []string{"job:*"}, Withdrawn: w.Reported()}
	for e, want := range map[*entropy.Event]bool{
		alarm("job:told", "other", time.Hour):    true,
		alarm("renamed:all", "1", 0):             true,
		alarm("job:told", "later", -time.Minute): false,
		alarm("job:new", "4", 0):                 false,
		alarm("job:stale", "2", 0):               false,
		alarm("job:weekly", "5", 0):              false,
	} {
		if audit.MarkRepeat(e, now); Repeats(e, time.Hour) != want {
			t.Errorf("%s, caused by %s: want repeat = %t, got the tags %v", e.EntityID, e.CausationID, want, e.Tags)
		}
	}
}

// proves P-4 (upgrades): a record is not different because this release reads more from it, but a replacement still overwrites it.
func TestDifferenceOfReadings(t *testing.T) {
	for _, c := range []struct {
		id, was, is string
		same        bool
	}{
		{"item-1", `{}`, `{"latency_sec":1,"duration_ms":2,"value":3}`, true},
		{"item-1", `{"value":"high","latency_ms":"none"}`, `{"value":3}`, true},
		{"item-1", `{"duration_ms":1}`, `{"duration_ms":2}`, false},
		{"item-1", `{}`, `{"value":3,"zone":"a"}`, false},
		{"key-1", `{}`, `{"value":3}`, false},
		{"change-1", `{"a":"BNI=","b":["/w==","AA=="],"c":{"scale":-2,"value":"AQ=="}}`, `{"a":12.34,"b":[-0.01,0.00],"c":100}`, true},
		{"change-1", `{"a":"BNI="}`, `{"a":12.35}`, false},
		{"change-1", `{"a":"BNI="}`, `{}`, false},
		{"own-1", `{"a":"BNI="}`, `{"a":12.34}`, false},
	} {
		version := func(attrs string) Version {
			return Version{Body: []byte(`{"id":"` + c.id + `","attrs":` + attrs + `}`)}
		}
		if got := Difference(version(c.was), version(c.is), Tolerance{Measures: true, Decimals: true}); (got == "") != c.same {
			t.Errorf("%+v: %q", c, got)
		}
		if Difference(version(c.was), version(c.is), Tolerance{}) == "" {
			t.Errorf("%+v: no difference without a tolerance", c)
		}
	}
}
