package lossless

import (
	"encoding/json/jsontext"
	"math/big"
	"testing"
)

type appender struct{ text string }

func (a appender) AppendText(b []byte) ([]byte, error) { return append(b, a.text...), nil }

type streamer struct{ n int64 }

func (s streamer) MarshalJSONTo(e *jsontext.Encoder) error { return e.WriteToken(jsontext.Int(s.n)) }

func TestTypesThatEncodeThemselves(t *testing.T) {
	for want, value := range map[string]any{`"a"`: appender{"a"}, `7`: streamer{7}, `{"N":5}`: struct{ N big.Int }{*big.NewInt(5)}} {
		if got, err := Marshal("value", value); string(got) != want || err != nil {
			t.Errorf("%T is encoded as %s, want %s: %v", value, got, want, err)
		}
	}
}
