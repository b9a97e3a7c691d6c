package retry

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

func TestBackoff(t *testing.T) {
	b := Backoff{First: 3, Max: 20}
	if got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next(), b.Next()}; !slices.Equal(got, []time.Duration{3, 6, 12, 20, 20}) {
		t.Errorf("delays: %v", got)
	}
	if b.Reset(); b.Next() != 3 {
		t.Error("Reset does not start again")
	}
	b = Backoff{First: time.Second, Max: time.Second, Jitter: true}
	seen := map[time.Duration]bool{}
	for range 100 {
		d := b.Next()
		if seen[d] = true; d < time.Second/2 || d > time.Second {
			t.Fatalf("a jittered delay of %v", d)
		}
	}
	if len(seen) == 1 {
		t.Error("no jitter")
	}
}

func TestErrorClasses(t *testing.T) {
	classes := func(err error) [5]bool {
		return [5]bool{Busy(err), Unrecorded(err), Unknown(err), Unanswered(err), Transient(err)}
	}
	for code, want := range map[core.Code][5]bool{
		core.CodeUnavailable: {true, true, false, true, true},
		core.CodeOverloaded:  {true, true, false, false, true},
		core.CodeDiskFull:    {false, true, false, false, true},
		core.CodeUnknown:     {false, false, true, true, true},
		core.CodeInvalid:     {},
	} {
		if got := classes(fmt.Errorf("wrapped: %w", core.Errorf(code, "x"))); got != want {
			t.Errorf("%s: got %v, want %v", code, got, want)
		}
	}
	if classes(nil) != [5]bool{} || classes(errors.New("plain")) != [5]bool{} {
		t.Error("nil or a plain error is retryable")
	}
}
