package ingest_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
)

// orders is a rule for the records of a change-data-capture source such as Debezium.
var orders = ingest.Rule{
	Name: "orders", Match: map[string]string{"source.table": "orders", "op": "c|u"},
	Type: "order.{after.status}", Entity: "order:{after.id}", TS: "ts_ms", Correlation: "batch:{after.batch}",
	Tags:      map[string]string{"step": "{after.status}", "tenant": "{source.db}"},
	Attrs:     map[string]string{"amount": "after.amount", "customer": "after.customer", "note": "after.note"},
	Durations: map[string]ingest.Span{"duration_ms": {From: "after.begun", To: "after.done"}},
	Hash:      []string{"customer"}, Drop: []string{"note"},
}

var came = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

const order = `{"op":"c","ts_ms":1755880920123,"source":{"table":"orders","db":"eu"},
	"after":{"id":7,"status":"packed","batch":"b1","amount":12.50,"customer":"ann@example.org","note":"secret","begun":"2025-08-22T16:00:00Z","done":1755878401.5}}`

func normalizer(t *testing.T, cfg ingest.Config) *ingest.Normalizer {
	t.Helper()
	n, err := ingest.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func asMap(t *testing.T, b []byte) map[string]any {
	t.Helper()
	var m map[string]any
	if err := json.Unmarshal(b, &m); err != nil {
		t.Fatalf("%v: %s", err, b)
	}
	return m
}

// proves E-1: a rule renames, tags, computes durations, drops and hashes.
func TestRule(t *testing.T) {
	n := normalizer(t, ingest.Config{Rules: []ingest.Rule{orders}, HashKey: []byte("k")})
	o, kept, err := n.Normalize([]byte(order), came)
	if err != nil || !kept {
		t.Fatal(kept, err)
	}
	e := o.Event
	if e.Type != "order.packed" || e.EntityID != "order:7" || e.CorrelationID != "batch:b1" || e.Tags["tenant"] != "eu" || e.Tags["step"] != "packed" ||
		!e.TS.Equal(time.UnixMilli(1755880920123)) || e.Source.System != "orders" || !strings.HasPrefix(e.ID, "item-") {
		t.Fatalf("%+v", e)
	}
	a := asMap(t, e.Attrs)
	if a["amount"] != 12.5 || a["duration_ms"] != 1500.0 || a["note"] != nil || !strings.HasPrefix(fmt.Sprint(a["customer"]), "hash:") {
		t.Fatalf("%v", a)
	}
	if strings.Contains(string(o.Body), "ann@") || strings.Contains(string(o.Body), "secret") {
		t.Fatalf("what was to be hashed or dropped is in the body: %s", o.Body)
	}
	again, _, _ := n.Normalize([]byte(order), came)
	other, _, _ := normalizer(t, ingest.Config{Rules: []ingest.Rule{orders}, HashKey: []byte("other")}).Normalize([]byte(order), came)
	if again.Event.ID != e.ID || string(again.Body) != string(o.Body) {
		t.Error("the same item did not become the same event")
	}
	if string(other.Event.Attrs) == string(e.Attrs) {
		t.Error("the hash does not depend on the key")
	}
}

// proves E-1: rules apply in order. The test covers a rule that does not match, one that discards items, and one that
// keeps the remaining fields.
func TestRulesInOrder(t *testing.T) {
	n := normalizer(t, ingest.Config{Rules: []ingest.Rule{
		{Name: "noise", Match: map[string]string{"kind": "ping*"}, Discard: true},
		{Name: "flat", Match: map[string]string{"kind": "*", "gone": ""}, Type: "{kind}", Entity: "thing:{name}", TS: "at", Keep: true,
			Rename: map[string]string{"ms": "duration_ms"}, Drop: []string{"kind", "name", "at"}},
	}})
	if _, kept, err := n.Normalize([]byte(`{"kind":"ping.1","name":"x","at":1}`), came); kept || err != nil {
		t.Error(kept, err)
	}
	o, kept, err := n.Normalize([]byte(`{"kind":"step","name":"x","at":"2025-08-22 16:00:00","ms":5,"deep":{"a":[1]}}`), came)
	if err != nil || !kept {
		t.Fatal(err)
	}
	if got := asMap(t, o.Event.Attrs); !reflect.DeepEqual(got, map[string]any{"duration_ms": 5.0, "deep": map[string]any{"a": []any{1.0}}}) {
		t.Errorf("%v", got)
	}
	if _, _, err := n.Normalize([]byte(`{"kind":"step","name":"x","at":1,"gone":2}`), came); err == nil || !strings.Contains(err.Error(), "no rule matches") {
		t.Errorf("a field that is there matched a rule for its absence: %v", err)
	}
	if _, _, err := n.Normalize([]byte(`{"kind":"step","at":1}`), came); err == nil || !strings.Contains(err.Error(), "rule flat: entity_id: the field name is missing") {
		t.Errorf("%v", err)
	}
}

// proves A-2, E-1: a hand-written event envelope needs no rule, and any extra fields are kept.
func TestEnvelopeAsItIs(t *testing.T) {
	n := normalizer(t, ingest.Config{})
	const in = `{"ts":"2025-08-10T16:42:00Z","event_type":"step.done","entity_id":"job:abc123","correlation_id":"slot:1","source":{"system":"karma","ns":{"component":"x"}},
		"tags":{"tenant":"foo"},"attrs":{"duration_ms":3820,"big":12345678901234567890},"surprise":{"a":1},"seq":99,"version":3}`
	o, kept, err := n.Normalize([]byte(in), came)
	if err != nil || !kept {
		t.Fatal(err)
	}
	m := asMap(t, o.Body)
	if m["surprise"] == nil || m["seq"] != nil || o.Event.Seq != 0 || o.Event.Version != 0 || !strings.Contains(string(o.Body), "12345678901234567890") {
		t.Errorf("%s", o.Body)
	}
}

// proves E-1, H-5: an invalid item is rejected with the reason.
func TestNotUnderstood(t *testing.T) {
	n := normalizer(t, ingest.Config{})
	env := func(edit string) string {
		return strings.Replace(`{"ts":"2025-08-10T16:42:00Z","event_type":"a","entity_id":"k:1","source":{"system":"x"},"tags":{},"attrs":{}}`,
			strings.SplitN(edit, "=>", 2)[0], strings.SplitN(edit, "=>", 2)[1], 1)
	}
	for in, want := range map[string]string{
		``: "not a JSON object", `[1]`: "not a JSON object", `null`: "null", `{"a":1} {"b":2}`: "after top-level value",
		`{"a":1}`: "no rule matches", env(`"k:1"=>"k"`): "KIND:ID", env(`"2025-08-10T16:42:00Z"=>"soon"`): "not a time in a known format",
		env(`"ts":"2025-08-10T16:42:00Z",=>`): "ts is missing", env(`"x"=>"entropy"`): "own events cannot be imported", env(`"attrs":{}=>"attrs":[]`): "attrs is not an object",
		env(`"tags":{}=>"tags":{"a":"` + strings.Repeat("x", 300) + `"}`): "the tag", env(`"tags":{}=>"id":"../x"`): "id",
		env(`"a"=>"` + strings.Repeat("x", 300) + `"`): "event_type", env(`2025=>0001`): "year",
		`{"x":"` + strings.Repeat("y", analysis.MaxObservation) + `"}`: "bytes", strings.Repeat("[", 20_000): "not a JSON object",
	} {
		if _, kept, err := n.Normalize([]byte(in), came); kept || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: %v, want %q", in, err, want)
		}
	}
}

// proves E-1: max_tag_values bounds the distinct values of a tag.
func TestCardinality(t *testing.T) {
	n := normalizer(t, ingest.Config{MaxTagValues: 3})
	got := make(map[string]int)
	for i := range 10 {
		o, _, err := n.Normalize(fmt.Appendf(nil, `{"ts":"2025-08-10T16:42:00Z","event_type":"a","entity_id":"k:1","tags":{"user":"u%d"}}`, i%5), came)
		if err != nil {
			t.Fatal(err)
		}
		got[o.Event.Tags["user"]]++
		if asMap(t, o.Body)["tags"].(map[string]any)["user"] != o.Event.Tags["user"] {
			t.Fatal("the body says something else")
		}
	}
	if !reflect.DeepEqual(got, map[string]int{"u0": 2, "u1": 2, "u2": 2, ingest.Other: 4}) {
		t.Errorf("%v", got)
	}
}

// Without max_tag_values, every tag keeps its value, however many names and values there are.
func TestTagsAreKept(t *testing.T) {
	n := normalizer(t, ingest.Config{})
	for i := range 2200 {
		want := fmt.Sprint("c", i)
		for _, note := range []string{"plain", "<escaped>"} {
			item := fmt.Appendf(nil, `{"ts":"2025-08-10T16:42:00Z","event_type":"a","entity_id":"k:1","tags":{"customer":%q,%[1]q:%q}}`, want, note)
			if o, _, err := n.Normalize(item, came); err != nil || o.Event.Tags["customer"] != want || o.Event.Tags[want] != note {
				t.Fatalf("%s has the tags %v: %v", item, o.Event.Tags, err)
			}
		}
	}
}

// proves E-1: the unit of a numeric timestamp is inferred from its magnitude.
func TestTimes(t *testing.T) {
	n := normalizer(t, ingest.Config{Rules: []ingest.Rule{{Name: "r", Match: map[string]string{"at": "*"}, Type: "a", Entity: "k:1", TS: "at"}}})
	for in, want := range map[string]string{
		`1755880920`: "2025-08-22T16:42:00Z", `1755880920.25`: "2025-08-22T16:42:00.25Z", `1755880920123`: "2025-08-22T16:42:00.123Z",
		`1755880920123456`: "2025-08-22T16:42:00.123456Z", `1755880920123456789`: "2025-08-22T16:42:00.123456789Z",
		`"1755880920"`: "2025-08-22T16:42:00Z", `"2025-08-22T18:42:00+02:00"`: "2025-08-22T16:42:00Z", `"2025-08-22"`: "2025-08-22T00:00:00Z",
	} {
		o, _, err := n.Normalize([]byte(`{"at":`+in+`}`), came)
		if err != nil || o.Event.TS.Format(time.RFC3339Nano) != want {
			t.Errorf("%s: %s, want %s: %v", in, o.Event.TS.Format(time.RFC3339Nano), want, err)
		}
	}
	for _, in := range []string{`"soon"`, `true`, `"NaN"`, `1e300`, `"inf"`} {
		if o, _, err := n.Normalize([]byte(`{"at":`+in+`}`), came); err == nil {
			t.Errorf("%s: %s", in, o.Event.TS)
		}
	}
}

// proves E-1: an invalid rules file is rejected with a list of all its errors.
func TestBadRules(t *testing.T) {
	_, err := ingest.New(ingest.Config{MaxTagValues: -1, Rules: []ingest.Rule{{Name: "a", Type: "{", Tags: map[string]string{"x": "{}"}, Durations: map[string]ingest.Span{"d": {From: "x"}}},
		{Name: "a", Match: map[string]string{"x": ""}, Discard: true}, {Name: "../", Match: map[string]string{"x": ""}}}})
	if entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Fatal(err)
	}
	for _, want := range []string{"max_tag_values", "match is empty", "entity_id is missing", "ts is missing", "empty {}", "unmatched brace", "durations.d", "two rules", "rule 3"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not named in: %v", want, err)
		}
	}
}

// proves E-1, I: any input is either rejected or becomes an event that can be parsed again.
func FuzzNormalize(f *testing.F) {
	f.Add([]byte(order))
	f.Add([]byte(`{"ts":"2025-08-10T16:42:00Z","event_type":"a","entity_id":"k:1"}`))
	f.Add([]byte(`{"op":"c","ts_ms":-1e18,"source":{"table":"orders"},"after":[]}`))
	n, err := ingest.New(ingest.Config{Rules: []ingest.Rule{orders}, HashKey: []byte("k")})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		o, kept, err := n.Normalize(in, came)
		if err != nil || !kept {
			return
		}
		var e entropy.Event
		if err := json.Unmarshal(o.Body, &e); err != nil {
			t.Fatalf("%v: %s", err, o.Body)
		}
		if e.ID != o.Event.ID || e.EntityID != o.Event.EntityID || e.ID == "" || !e.TS.Equal(o.Event.TS) {
			t.Fatalf("%+v is not %+v", e, o.Event)
		}
		again, kept, err := n.Normalize(o.Body, came)
		if err != nil || !kept || again.Event.ID != e.ID {
			t.Fatalf("normalized once more it is %v, %v: %s", again.Event.ID, err, o.Body)
		}
	})
}

// proves I-1: a CloudEvent needs no rule, but a rule can match its original fields.
func TestCloudEvent(t *testing.T) {
	n := normalizer(t, ingest.Config{Rules: []ingest.Rule{{Name: "paid", Match: map[string]string{"type": "com.example.paid"}, Type: "order.paid", Entity: "order:{data.id}", TS: "time"}}})
	event := func(fields string) string { return `{"specversion":"1.0","source":"/shop/eu",` + fields + `}` }
	for name, c := range map[string]struct{ item, id, kind, entity, ts string }{
		"a rule":      {event(`"id":"1","type":"com.example.paid","time":"2025-08-22T16:00:00Z","data":{"id":7}`), "", "order.paid", "order:7", "2025-08-22T16:00:00Z"},
		"no rule":     {event(`"id":"1","type":"com.example.sent","subject":"order:7","time":"2025-08-22T16:00:00Z","data":{"id":7}`), "1.40d88b9e", "com.example.sent", "order:7", "2025-08-22T16:00:00Z"},
		"a UUID":      {event(`"id":"0199a1f0-6c1e-7a52-b1a4-3f0f3a4b5c6d","type":"a"`), "0199a1f0-6c1e-7a52-b1a4-3f0f3a4b5c6d", "a", "source:/shop/eu", "2026-01-02T03:04:05Z"},
		"any subject": {event(`"id":"a/b","type":"a","subject":"x.png"`), "c14cddc033f64b9dea80ea675cf280a0.40d88b9e", "a", "source:/shop/eu#x.png", "2026-01-02T03:04:05Z"},
	} {
		o, kept, err := n.Normalize([]byte(c.item), came)
		if err != nil || !kept {
			t.Errorf("%s: %v", name, err)
			continue
		}
		e := o.Event
		if c.id != "" && e.ID != c.id || e.Type != c.kind || e.EntityID != c.entity || e.TS.Format(time.RFC3339) != c.ts {
			t.Errorf("%s: %+v", name, e)
		}
	}
	if _, _, err := n.Normalize([]byte(event(`"type":"a"`)), came); err == nil || !strings.Contains(err.Error(), "it has no id") {
		t.Errorf("without an id: %v", err)
	}
}

// proves I-5: identical items get distinct event IDs, as do items that differ only in a field that the rule drops.
// Field names are case-sensitive.
func TestIdentity(t *testing.T) {
	scan := ingest.Rule{Name: "scans", Match: map[string]string{"parcel": "*"}, Type: "scanned", Entity: "hub:{hub}", TS: "day"}
	n := normalizer(t, ingest.Config{Rules: []ingest.Rule{scan}, Named: true})
	ids, formerly := map[string]bool{}, map[string]bool{}
	for i, item := range []string{`{"parcel":101,"hub":"north","day":"2026-01-31"}`, `{"parcel":102,"hub":"north","day":"2026-01-31"}`, `{"parcel":102,"hub":"north","day":"2026-01-31"}`} {
		o, _, err := n.NormalizeNext([]byte(item), i/2, came)
		if err != nil {
			t.Fatal(err)
		}
		ids[o.Event.ID], formerly[o.Formerly] = true, true
	}
	if len(ids) != 3 || len(formerly) != 1 {
		t.Errorf("%v %v", ids, formerly)
	}
	o, _, err := n.Normalize([]byte(`{"ts":"2026-01-31 17:00:00","event_type":"a","entity_id":"k:1","ID":"A7","correlation_id":1001,"source":"shop","tags.step":3,"attrs.ms":5,"attrs.none":null}`), came)
	if err != nil || o.Event.ID == "A7" || o.Event.CorrelationID != "1001" || o.Event.Source.System != "shop" || o.Event.Tags["step"] != "3" || string(o.Event.Attrs) != `{"ms":5}` || o.Formerly != "A7" {
		t.Errorf("%+v %v", o, err)
	}
}

// proves I-5: a rule can specify its time format, and a template can fall back from one field to another.
func TestTimesOfARule(t *testing.T) {
	r := ingest.Rule{Name: "r", Match: map[string]string{"day": "*"}, Type: "a", Entity: "k:{after.id|before.id|'none'}", TS: "{day} {clock}", Times: ingest.Times{First: "day", Zone: "Europe/Berlin"}}
	n := normalizer(t, ingest.Config{Rules: []ingest.Rule{r}})
	for item, want := range map[string]string{`{"day":"03/04/2026","clock":"14:05","after":null,"before":{"id":7}}`: "k:7 2026-04-03T12:05:00Z", `{"day":"03.04.2026","clock":"14:05"}`: "k:none 2026-04-03T12:05:00Z"} {
		o, _, err := n.Normalize([]byte(item), came)
		if got := o.Event.EntityID + " " + o.Event.TS.Format(time.RFC3339); err != nil || got != want {
			t.Errorf("%s: %s, %v", item, got, err)
		}
	}
	r.Times = ingest.Times{First: "year", Zone: "Mars"}
	if _, err := ingest.New(ingest.Config{Rules: []ingest.Rule{r}}); err == nil || !strings.Contains(err.Error(), "times.zone") {
		t.Error(err)
	}
	if _, _, err := n.Normalize([]byte("null"), came); err == nil {
		t.Error("null is an event")
	}
	n = normalizer(t, ingest.Config{Rules: []ingest.Rule{{Name: "tombstones", Match: map[string]string{"op": ""}, Discard: true}}})
	if _, kept, err := n.Normalize([]byte("null"), came); kept || err != nil {
		t.Error("a rule does not discard null", err)
	}
}

// proves I-5: the built-in rules parse the output of the sources that they are written for.
func TestReady(t *testing.T) {
	for name, c := range map[string]struct{ item, want string }{
		"debezium":      {`{"payload":{"op":"d","before":{"id":7},"after":null,"source":{"table":"orders","ts_ms":1767189906000,"name":"shop"}}}`, "orders:7 orders.d"},
		"journald":      {`{"__REALTIME_TIMESTAMP":"1767189906000000","_HOSTNAME":"lab-1","SYSLOG_IDENTIFIER":"cron","MESSAGE":"hi"}`, "host:lab-1 log.cron"},
		"syslog":        {`{"ts":"2025-12-31 14:05:06","host":"lab-1","app":"cron","message":"hi"}`, "host:lab-1 log.cron"},
		"cloudtrail":    {`{"eventTime":"2025-12-31T14:05:06Z","eventName":"RunInstances","eventSource":"ec2.amazonaws.com","eventID":"x-1"}`, "aws:ec2.amazonaws.com ec2.amazonaws.com.RunInstances"},
		"github":        {`{"id":1,"run_id":2,"name":"build","workflow_name":"CI","started_at":"2025-12-31T14:05:06Z","completed_at":null,"conclusion":null}`, "workflow:CI ci.job"},
		"gitlab":        {`{"id":1,"name":"build","stage":"test","status":"success","created_at":"2025-12-31T14:05:06Z","finished_at":null,"pipeline":{"id":2,"project_id":3}}`, "project:3 ci.job"},
		"opentelemetry": {`{"timeUnixNano":"1767189906000000000","severityText":"INFO","resource":{"service.name":"shop"},"body":"hi"}`, "service:shop log.INFO"},
	} {
		cfg, ok := ingest.Ready(name)
		if !ok {
			t.Errorf("there is no %s", name)
			continue
		}
		o, kept, err := normalizer(t, cfg).Normalize([]byte(c.item), came)
		if got := o.Event.EntityID + " " + o.Event.Type; err != nil || !kept || got != c.want || o.Event.TS.Year() != 2025 {
			t.Errorf("%s: %s at %s, %v", name, got, o.Event.TS, err)
		}
	}
	if len(ingest.ReadyNames()) != 7 {
		t.Error("rules without a test", ingest.ReadyNames())
	}
}
