package strictjson_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/strictjson"
)

type item struct {
	Queue string `json:"queue,omitempty"`
}

type request struct {
	Name     string           `json:"name"`
	Items    []item           `json:"items"`
	ByName   map[string]*item `json:"by_name"`
	Timeout  entropy.Duration `json:"timeout"`
	At       *time.Time       `json:"at"`
	Payload  json.RawMessage  `json:"payload"`
	Hidden   string           `json:"-"`
	Untagged int
}

// wantError checks an error's text; "" means no error.
func wantError(t *testing.T, text string, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("%s: %v, want %q", text, err, want)
	}
}

func TestCheck(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat("[", depth) + "1" + strings.Repeat("]", depth) }
	for text, want := range map[string]string{
		` {"a": [1, -2.5e+3, true, false, null, {}, []], "A": "\"\ud83d\ude00"} `: "",
		nested(strictjson.MaxDepth):     "",
		nested(strictjson.MaxDepth + 1): "it is nested too deeply (offset 64)",
		`"\"` + nested(99) + `"`:        "",
		`{"a":1,"\u0061":2}`:            "a: it is given twice (offset 7)",
		`{"a":[0,{"b":1,"b":1}]}`:       "a[1].b: it is given twice (offset 15)",
		`{} {}`:                         "after top-level value (offset 3)",
		"\"é\xff\"":                     "invalid UTF-8 (offset 3)",
		`"\ud83d\u0041"`:                "surrogate pair",
		``:                              "the JSON ends too early (offset 0)",
		`[1,`:                           "the JSON ends too early",
		`{"a":nil}`:                     "a: invalid character",
	} {
		wantError(t, text, strictjson.Check([]byte(text)), want)
	}
}

func TestUnmarshal(t *testing.T) {
	for text, want := range map[string]string{
		`{"name":"a","items":[{"queue":"q"}],"by_name":{"x":{},"X":null},"Untagged":1}`: "",
		`{"timeout":"5s","at":"2026-01-31T16:42:00Z","payload":{"any":1}}`:              "",
		`{"Name":"a"}`:                  "Name: there is no such field (offset 1)",
		`{"Hidden":"a"}`:                "Hidden: there is no such field",
		`{"name":"a","name":"a"}`:       "name: it is given twice (offset 12)",
		`{"items":[{},{"queu":"q"}]}`:   "items[1].queu: there is no such field (offset 14)",
		`{"payload":{"any":1,"any":2}}`: "payload.any: it is given twice",
		`{"items":"a"}`:                 "items: a string does not fit a list",
		`{"name":1}`:                    "name: a number does not fit a string",
		`{"Untagged":1.5}`:              "Untagged: a number 1.5 does not fit a whole number",
		`{"timeout":"soon"}`:            `timeout: "soon" is not a duration`,
		`{"at":"yesterday"}`:            "at: parsing time",
	} {
		wantError(t, text, strictjson.Unmarshal([]byte(text), new(request)), want)
	}
}
