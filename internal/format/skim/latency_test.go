package skim_test

import (
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

func FuzzLatency(f *testing.F) {
	for _, attrs := range []string{``, `{"a":[1],"latency_ms":1.5}`, `{"latency_ms":-1}`, `{"latency_ms":1e30}`, `{"latency_ms":2,"duration_ms":"x"}`, `{"latency_ms":2,"LATENCY_MS":null}`} {
		f.Add([]byte(attrs))
	}
	f.Fuzz(func(t *testing.T, attrs []byte) {
		e := &entropy.Event{Attrs: attrs}
		got, stated := skim.Latency(e)
		if want, wantStated := e.Latency(); got != want || stated != wantStated {
			t.Fatalf("%v, %t; want %v, %t", got, stated, want, wantStated)
		}
	})
}
