package ingest

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

const envelope = `{"id":"e", "ts":"2026-01-05T08:16:00.5+01:00","event_type":"é","entity_id":"a:b","correlation_id":"c","causation_id":"d","idempotency_key":"k",
"source":{"system":"s","ns":{"a":"b"}},"tags":{"b":"x","a":"y"},"attrs":{"b":[1e3,null],"a":{"B":{}}},"schema":1,"tags_x":{"z":1, "a":true},"seq0":1}`

// sameAsDocument checks that the fast path and readDocument normalize an item identically. It first normalizes another
// item, to reach the limit on tag values.
func sameAsDocument(t *testing.T, item []byte) {
	t.Helper()
	cfg := Config{MaxTagValues: 1, Named: len(item)%2 == 0}
	quick, general := must(New(cfg)), must(New(cfg))
	var r skim.Reader
	for equal, item := range [][]byte{[]byte(envelope), item} {
		got, _, err := quick.normalize(&r, item, equal, time.Unix(1, 0))
		want, _, wantErr := general.readDocument(item, equal, time.Unix(1, 0))
		if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(got, want) {
			t.Fatalf("%s:\n%+v %s, %v; as a document\n%+v %s, %v", item, got.Event, got.Body, err, want.Event, want.Body, wantErr)
		}
	}
}

func TestPlain(t *testing.T) {
	t.Parallel()
	if !must(New(Config{})).readPlain(nil, new(analysis.Observation), []byte(envelope), 0) {
		t.Error("a plain item was declined")
	}
	for i := range len(envelope) {
		sameAsDocument(t, slices.Delete([]byte(envelope), i, i+1))
		for _, c := range []byte("\\,a0.S <\xff") {
			sameAsDocument(t, slices.Replace([]byte(envelope), i, i+1, c))
		}
	}
}

func FuzzPlain(f *testing.F) {
	f.Add([]byte(envelope))
	for _, more := range []string{``, ` `, `,"id":""`, `,"id":null`, `,"id":7`, `,"source":"s"`, `,"tags":{}`, `,"attrs":null`, `,"x":[{"b":1,"a":2}]`, ",\"x\":\"\u2028\"", `,"specversion":"1.0"`} {
		f.Add([]byte(`{"ts":"2026-01-05T08:16:00Z","event_type":"t","entity_id":"a:b"` + more + `}`))
	}
	f.Fuzz(sameAsDocument)
}
