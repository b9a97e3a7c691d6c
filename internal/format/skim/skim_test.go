package skim

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

const whole = `{"id":"e\n1","seq":7,"ts":"2026-01-05T08:16:00.5Z","event_type":"é","entity_id":"a:b","version":2,"correlation_id":"c","causation_id":"d",
 "idempotency_key":"k", "source":{"system":"s","ns":{"a":"b"}},"tags":{"step":"x"},"attrs":{"A":[0,-1.5e+3,true,false,null,{},[],"\u00e9"]},"schema":1}`

func agree(t *testing.T, text []byte) {
	t.Helper()
	var r Reader
	for _, text := range [][]byte{[]byte(whole), text, text, []byte(whole)} { // decoding one event must not modify values shared with others
		agreeOnce(t, &r, text)
	}
	agreeOnce(t, nil, text)
	if Valid(text) != json.Valid(text) {
		t.Fatalf("%q is valid: %v", text, Valid(text))
	}
}

func agreeOnce(t *testing.T, r *Reader, text []byte) {
	t.Helper()
	var got, want entropy.Event
	err, wantErr := r.Event(text, &got), json.Unmarshal(text, &want)
	if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
		t.Fatalf("%q:\n%+v, %v; encoding/json gives\n%+v, %v", text, got, err, want, wantErr)
	}
}

// The fast path decodes an event that has every field set, and agrees with encoding/json after any one byte is corrupted.
func TestEvent(t *testing.T) {
	var e entropy.Event
	if !Object([]byte(whole), func(name, value []byte) bool { return eventMember(&e, name, value) }) {
		t.Error("a plain event was declined")
	}
	for i := range len(whole) {
		agree(t, []byte(whole[:i]))
		agree(t, slices.Delete([]byte(whole), i, i+1))
		for _, c := range []byte("\"\\,:{}[]0-.S \x00\xff") {
			agree(t, slices.Replace([]byte(whole), i, i+1, c))
		}
	}
}

func FuzzEvent(f *testing.F) {
	for _, text := range []string{whole, `null`, `{"tags":{"step":"x"},"tags":{"a":"b"}}`, `{"entity_id":"\\n","entity_id":"\n"}`,
		`{"id":"a","id":null,"attrs":null}`, `{"tags":{"a":"b"},"tags":{}}`, `{"attrs":` + strings.Repeat("[", 99)} {
		f.Add([]byte(text))
	}
	f.Fuzz(agree)
}
