package api

import (
	"reflect"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// If skimIngest accepts an input, decodeJSON also accepts it and decodes the same value.
func TestSkimIngest(t *testing.T) {
	const whole = `{"items":[{"a":"\n","a":[1]}, null ,"x"],"file":"f","lines":[1,2,3],"equal":[0,0,0],"wrong":["","","w"]}`
	texts := [][]byte{[]byte(whole), []byte(`{"items":[],"items":[1]}`), []byte(`{"items":null}`), []byte(`{"items":[]}`), []byte(`{}`)}
	for i := range len(whole) {
		for _, c := range []byte("\"\\,:{}[]0S \xff") {
			texts = append(texts, slices.Replace([]byte(whole), i, i+1, c))
		}
	}
	for i, text := range texts {
		var got, want analysis.IngestRequest
		if !skimIngest(text, &got) && i > 0 {
			continue
		}
		if err := decodeJSON(text, &want); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v, %v", text, got, want, err)
		}
	}
}
