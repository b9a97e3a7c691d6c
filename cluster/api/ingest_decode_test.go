package api

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// A bad item does not fail a request, but a bad field does.
func TestDecodeIngest(t *testing.T) {
	whole := `{"items":[{"a":"\ud800","a":[1]}, null ,` + strings.Repeat("[", 99) + strings.Repeat("]", 99) + `],"file":"f","lines":[1,2,3]}`
	for text, want := range map[string]string{
		whole: "", `{}`: "", `{"items":null}`: "", `{"items":[]}`: "",
		`{"items":[],"items":[1]}`: "items: it is given twice", `{"items":[1],"fil":""}`: "fil: there is no such field (offset 13)",
		`{"items":[1,]}`: "invalid character", "{\"items\":[\"\xff\"]}": "invalid UTF-8", `["items",[1]]`: "does not fit",
	} {
		if err := decodeJSON([]byte(text), new(analysis.IngestRequest)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
	for i := range len(whole) {
		for _, c := range []byte("\"\\,:{}[]0S \xff") {
			var got, want analysis.IngestRequest
			text := slices.Replace([]byte(whole), i, i+1, c)
			if decodeJSON(text, &got) == nil && (json.Unmarshal(text, &want) != nil || !reflect.DeepEqual(got, want)) {
				t.Errorf("%s: %+v, want %+v", text, got, want)
			}
		}
	}
}
