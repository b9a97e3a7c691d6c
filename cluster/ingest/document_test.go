package ingest

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
)

// Documents are decoded and encoded exactly as encoding/json would do it.
func FuzzDocument(f *testing.F) {
	for _, seed := range []string{`{}`, `null`, `[1]`, `{"b":1.50e3,"a":{"z":"<é>\n","Y":-0}}`, ` {"a":[1,{"b":null}],"t":true,"\u0061b":""} `, `{"a":01}`, `{"a":"\x"}`, `{"a":1,"a":2}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := decodeDocument(text)
		want, wantErr := decodeSlowly[map[string]any](text)
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("read %v, %v; want %v, %v", got, err, want, wantErr)
		}
		wrote, err := appendValue(nil, got)
		if same, _ := json.Marshal(want); err != nil || !bytes.Equal(wrote, same) {
			t.Fatalf("wrote %s, %v; want %s", wrote, err, same)
		}
	})
}
