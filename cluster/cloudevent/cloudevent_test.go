package cloudevent

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/entropy-fabric/entropy"
)

// parse decodes a message the way a receiver does.
func parse(header map[string][]string, data []byte) (e entropy.Event, err error) {
	envelope, err := Envelope(header, data)
	if err == nil {
		err = json.Unmarshal(envelope, &e)
	}
	return e, err
}

// proves A-2: an event survives a round trip through a CloudEvent, in binary mode (attributes in headers) and in
// structured mode, whatever characters its strings contain.
func TestCloudEventRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`[ -~äöü€\n\r\t"%\\]{0,20}`)
		e := entropy.Event{
			ID: rapid.StringMatching(`[a-z0-9-]{1,20}`).Draw(t, "id"), Type: rapid.StringMatching(`[a-z]{1,8}\.[a-z_]{1,8}`).Draw(t, "type"),
			TS:       time.Unix(0, rapid.Int64Range(0, 1<<61).Draw(t, "ts")).UTC(),
			EntityID: "job:" + text.Draw(t, "entity"), CorrelationID: text.Draw(t, "correlation"), CausationID: text.Draw(t, "causation"),
			IdempotencyKey: text.Draw(t, "key"), Seq: rapid.Uint64().Draw(t, "seq"), Version: rapid.Uint64().Draw(t, "version"), Schema: 1,
			Source: entropy.Source{System: rapid.StringMatching(`[a-z0-9 /äö?#:-]{0,12}`).Draw(t, "system")},
		}
		if rapid.Bool().Draw(t, "ns") {
			e.Source.NS = map[string]string{text.Draw(t, "ns key"): text.Draw(t, "ns value")}
			e.Tags = map[string]string{text.Draw(t, "tag"): text.Draw(t, "value"), "tenant": "foo"}
		}
		if rapid.Bool().Draw(t, "attrs") {
			b, _ := json.Marshal(map[string]string{"a": text.Draw(t, "attr")})
			e.Attrs = b
		}
		binary := map[string][]string{}
		structured := map[string]any{}
		for k, v := range attributesOf(&e) {
			binary["ce-"+k] = []string{escapeHeader(v)}
			structured[k] = v
		}
		if e.Attrs != nil {
			structured["data"] = e.Attrs
		}
		whole, err := json.Marshal(structured)
		if err != nil {
			t.Fatal(err)
		}
		envelope, err := json.Marshal(&e)
		if err != nil {
			t.Fatal(err)
		}
		for mode, in := range map[string]struct {
			header map[string][]string
			data   []byte
		}{
			"binary": {binary, e.Attrs}, "structured": {map[string][]string{"Content-Type": {"application/cloudevents+json; charset=utf-8"}}, whole},
			"envelope with headers": {Headers(&e), envelope}, "bare envelope": {nil, envelope},
		} {
			got, err := parse(in.header, in.data)
			if err != nil {
				t.Fatalf("%s: %v", mode, err)
			}
			if !reflect.DeepEqual(got, e) {
				t.Fatalf("%s: got %+v\nwant %+v", mode, got, e)
			}
		}
	})
}

// proves A-2: a hand-written event envelope is accepted verbatim.
func TestMissionEnvelope(t *testing.T) {
	const envelope = `{
"ts": "2025-08-10T16:42:00Z",
"event_type": "action.requested",
"entity_id": "job:abc123",
"correlation_id": "slot:2025-08-10T16:30Z",
"idempotency_key": "act:restart:job:abc123:1691685720",
"source": {"system":"karma","ns":{"component":"rules-fsm"}},
"tags": {"action":"restart_job","priority":"high","tenant":"foo"},
"attrs": {"command": "restart_job", "args": {"job_id":"abc123","force":true}, "ttl_sec": 600}
}`
	e, err := parse(nil, []byte(envelope))
	if err != nil {
		t.Fatal(err)
	}
	if e.Type != "action.requested" || e.Source.NS["component"] != "rules-fsm" || e.Tags["tenant"] != "foo" || e.IdempotencyKey == "" {
		t.Errorf("read as %+v", e)
	}
}

// proves A-2: CloudEvents from other systems keep attributes that have no field in the envelope, and data that is not a
// JSON object.
func TestForeign(t *testing.T) {
	binary := func(more ...string) map[string][]string {
		h := map[string][]string{"Ce-Specversion": {"1.0"}, "Ce-Id": {"A234-1234-1234"}, "Ce-Source": {"https://example.com/shop"}, "Ce-Type": {"com.example.paid"}, "Ce-Subject": {"order:7"}}
		for i := 0; i < len(more); i += 2 {
			h[more[i]] = []string{more[i+1]}
		}
		return h
	}
	const head = `{"specversion":"1.0","id":"A234-1234-1234","source":"https://example.com/shop","type":"com.example.paid","subject":"order:7"`
	for name, c := range map[string]struct {
		header map[string][]string
		data   string
		attrs  string
		tags   map[string]string
	}{
		"binary":                 {binary(), `{"sum":1}`, `{"sum":1}`, nil},
		"binary, an extension":   {binary("ce-region", `"a \"b\""`), `{}`, `{}`, map[string]string{"region": `a "b"`}},
		"binary, percent":        {binary("ce-region", `Euro%20%E2%82%AC 5%`), `{}`, `{}`, map[string]string{"region": "Euro%20%E2%82%AC 5%"}},
		"binary, euro":           {binary("ce-region", `Euro%20%E2%82%AC`), `{}`, `{}`, map[string]string{"region": "Euro €"}},
		"binary, no UTF-8":       {binary("ce-region", "%C0%A0"), `{}`, `{}`, map[string]string{"region": "%C0%A0"}},
		"binary, broken":         {binary(), `{`, `{"data":"{"}`, nil},
		"binary, text":           {binary("ce-datacontenttype", "text/plain"), `hello`, `{"data":"hello"}`, nil},
		"binary, bytes":          {binary("Content-Type", "image/png"), "\xff\x00", `{"data_base64":"/wA="}`, nil},
		"binary, nothing":        {binary(), ``, ``, nil},
		"structured":             {map[string][]string{"Content-Type": {"application/cloudevents+json"}}, head + `,"region":"eu","urgent":true,"data":{"sum":1}}`, `{"sum":1}`, map[string]string{"region": "eu", "urgent": "true"}},
		"structured, no headers": {nil, head + `,"data":[1,2]}`, `{"data":[1,2]}`, nil},
		"structured, base64":     {nil, head + `,"datacontenttype":"application/json","data_base64":"eyJzdW0iOjF9"}`, `{"sum":1}`, nil},
	} {
		e, err := parse(c.header, []byte(c.data))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if e.ID != "A234-1234-1234" || e.Type != "com.example.paid" || e.EntityID != "order:7" || e.Source.System != "https://example.com/shop" ||
			string(e.Attrs) != c.attrs || !reflect.DeepEqual(e.Tags, c.tags) {
			t.Errorf("%s: read as %+v with %s", name, e, e.Attrs)
		}
	}
	for want, c := range map[string]struct {
		header map[string][]string
		data   string
	}{
		"version is": {nil, `{"specversion":"0.3"}`},
		"has no id":  {nil, `{"specversion":"1.0","type":"a","source":"b"}`}, "its time": {binary("ce-time", "yesterday"), ``},
	} {
		if _, err := parse(c.header, []byte(c.data)); entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", c, err, want)
		}
	}
}

// proves E-1: invalid input is rejected with a reason and never causes a panic.
func FuzzParse(f *testing.F) {
	f.Add("application/json", "", `{"id":"x"}`)
	f.Add("application/cloudevents+json", "", `{"specversion":"1.0","id":"x","source":"/a?b=c","type":"t","data":{}}`)
	f.Add("", "1.0", `{}`)
	f.Add("", "0.3", `\xff`)
	f.Fuzz(func(t *testing.T, content, version, data string) {
		h := map[string][]string{"content-type": {content}, "ce-specversion": {version}, "ce-source": {data}, "ce-time": {content}, "ce-tags": {data}, "ce-empty": {}}
		if _, err := Envelope(h, []byte(data)); err != nil && entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%v has the code %s", err, entropy.ErrorCode(err))
		}
	})
}

// attributesOf returns the CloudEvents attributes of e, by name. e.Attrs is the CloudEvent's data and is not included.
func attributesOf(e *entropy.Event) map[string]string {
	a := map[string]string{"datacontenttype": "application/json"}
	for _, x := range list(e) {
		if x.value != "" {
			a[x.name] = x.value
		}
	}
	return a
}
