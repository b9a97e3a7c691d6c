package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// Two traces with the same name in an XES event log get different correlation IDs. Their events are returned in time
// order, even if the log is truncated and ends in an error.
func TestInterleave(t *testing.T) {
	const event = `<event><string key="concept:name" value="%s"/><date key="time:timestamp" value="2026-01-05T0%d:00:00Z"/></event>`
	const trace = `<trace><string key="concept:name" value="7"/>` + event + event + `</trace>`
	r, err := NewReader(strings.NewReader(fmt.Sprintf("<log>"+trace+trace+"<trace>", "a", 2, "b", 4, "c", 1, "d", 2)), Options{})
	if err != nil {
		t.Fatal(err)
	}
	r.Interleave()
	var got []string
	rec, err := r.Next()
	for ; err == nil; rec, err = r.Next() {
		var e entropy.Event
		if err := json.Unmarshal(rec.Data, &e); err != nil {
			t.Fatal(err)
		}
		got = append(got, e.Step()+e.CorrelationID)
	}
	if strings.Join(got, " ") != "c7#2 a7 d7#2 b7" || errors.Is(err, io.EOF) {
		t.Errorf("%v, %v", got, err)
	}
}
