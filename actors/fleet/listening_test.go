package fleet

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestListeningCountsOnlyWhileItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		l := NewListening(0, 100*ms, 2500*ms, time.Now())
		after := func(what string, d, want time.Duration) {
			<-time.After(d)
			if got := l.Now(); got != want {
				t.Errorf("%s: %s, want %s", what, got, want)
			}
		}
		after("while it recovers", 2000*ms, 0)
		after("while it still recovers", 2000*ms, 0)
		l.Tick(time.Now())
		after("between two ticks", 30*ms, 130*ms)
		l.Tick(time.Now().Add(-20 * ms))
		after("after an overtaken tick", 0, 130*ms)
		after("after a stop", time.Hour, 230*ms)
	})
}
