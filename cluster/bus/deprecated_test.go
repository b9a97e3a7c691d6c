package bus

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/cloudevent"
)

// ParseEvent decodes an event from Entropy's own JSON envelope, and from a CloudEvent in binary or structured mode.
func TestParseEvent(t *testing.T) {
	want := entropy.Event{
		ID: "e1", Type: "job.submitted", EntityID: "job:j1", Schema: 1, Seq: 7, Source: entropy.Source{System: "lab"},
		TS: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Attrs: json.RawMessage(`{"queue":"gpu"}`),
	}
	binary, fields := map[string][]string{}, map[string]any{"data": want.Attrs}
	for name, value := range CloudAttributes(&want) {
		binary["ce-"+name], fields[name] = []string{value}, value
	}
	envelope, _ := json.Marshal(&want)
	structured, _ := json.Marshal(fields)
	for name, m := range map[string]struct {
		header map[string][]string
		data   []byte
	}{
		"envelope":   {nil, envelope},
		"published":  {cloudevent.Headers(&want), envelope},
		"binary":     {binary, want.Attrs},
		"structured": {map[string][]string{"Content-Type": {"application/cloudevents+json"}}, structured},
	} {
		if got, err := ParseEvent(m.header, m.data); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, want)
		}
	}
	for _, bad := range []string{"", "text", `{"specversion":"0.3"}`} {
		if _, err := ParseEvent(nil, []byte(bad)); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("ParseEvent(%q): %v", bad, err)
		}
	}
}
