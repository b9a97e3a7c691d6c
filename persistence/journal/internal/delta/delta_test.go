package delta

import (
	"fmt"
	"strings"
	"testing"
)

func TestRoundTrip(t *testing.T) {
	var similar strings.Builder
	for i := range 100 {
		fmt.Fprintf(&similar, `"PATH_%d":"%s",`, i, strings.Repeat("/opt/größe/bin:", 12))
	}
	for _, base := range []string{"", "short", similar.String()} {
		e := NewEncoder(base)
		for at := 0; at <= len(base); at += 97 {
			text := "{" + base[:at] + `"INDEX":"7",` + base[min(at+2, len(base)):] + "}"
			delta := string(e.Append(nil, []byte(text)))
			if got, ok := Apply(base, delta); !ok || got != text || len(delta) > 20+len(base)/20 {
				t.Fatalf("a change at %d of %d bytes: the delta %q is wrong or long", at, len(base), delta)
			}
		}
	}
}

func TestMalformed(t *testing.T) {
	for _, delta := range []string{"\x01", "\x010,1", "\x010,5;", "\x015,0;", "\x01-1,1;", "\x011,-1;", "\x01x,1;"} {
		if got, ok := Apply("base", delta); ok {
			t.Errorf("%q gives %q", delta, got)
		}
	}
}
