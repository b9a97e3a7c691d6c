// Package await lets tests wait for what other goroutines and processes do. A
// test ends when it is told or sees what it waits for; the limits here only end
// a test that hangs, and they grow with the slowness of the machine, so that no
// verdict depends on its speed.
package await

import (
	"context"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"
)

// Limit ends a wait for which nothing longer is asked, on a quick machine.
const Limit = time.Minute

// SlownessVariable hands the factor on to the test binaries of one run, so that
// it is measured once, while nothing else runs.
const SlownessVariable = "ENTROPY_TEST_SLOWNESS"

// How many steps measure takes, and how long they take on a quick machine.
const (
	steps     = 8 << 20
	reference = 10 * time.Millisecond
)

// Slowness returns how many times slower this machine is than a quick one: from
// 1 to 20. It is measured once in a process, or given by SlownessVariable.
var Slowness = sync.OnceValue(func() float64 {
	if f, err := strconv.ParseFloat(os.Getenv(SlownessVariable), 64); err == nil && f >= 1 {
		return min(f, 20)
	}
	return measure()
})

// measure times a chain of multiplications, which the race detector and the
// processor's extras leave alone. It takes the median of five runs, since a
// neighbor may have had the processor in one of them.
func measure() float64 {
	times := make([]time.Duration, 5)
	x := uint64(len(times))
	for i := range times {
		began := time.Now()
		for range steps {
			x = x*6364136223846793005 + 1442695040888963407
		}
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	if x == 0 {
		return 1 // the compiler must not leave the loop out
	}
	return min(max(float64(times[2])/float64(reference), 1), 20)
}

// patience is how many times longer a wait may take than on a machine that has nothing
// else to do: the factor was measured at one moment, and neighbors come and go.
const patience = 5

// Within returns when to give up what takes at most d on a quick and idle machine. It is
// for limits alone.
func Within(d time.Duration) time.Duration { return patience * Scaled(d) }

// Scaled returns a time that a test lives by, as that of a lease, as this machine needs it.
func Scaled(d time.Duration) time.Duration { return time.Duration(float64(d) * Slowness()) }

// Until looks every few milliseconds whether is holds, and fails the test with
// what it waited for when it does not within Limit.
func Until(t testing.TB, what string, is func() bool) {
	t.Helper()
	UntilWithin(t, Limit, func() string { return what }, is)
}

// UntilWithin is [Until] with a limit of its own, and with a text that is made
// when the wait was in vain, to say how things stand.
func UntilWithin(t testing.TB, limit time.Duration, what func() string, is func() bool) {
	t.Helper()
	end := time.NewTimer(Within(limit))
	defer end.Stop()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !is() {
		select {
		case <-tick.C:
		case <-end.C:
			if is() { // the machine may have stood still
				return
			}
			t.Fatalf("waited %v in vain: %s", Within(limit), what())
		}
	}
}

// Value returns what c delivers, and fails the test with what it waited for when
// nothing comes within Limit. A closed channel delivers its zero value.
func Value[T any](t testing.TB, what string, c <-chan T) T {
	t.Helper()
	end := time.NewTimer(Within(Limit))
	defer end.Stop()
	select {
	case v := <-c:
		return v
	case <-end.C:
		t.Fatalf("waited %v in vain: %s", Within(Limit), what)
		panic("unreachable")
	}
}

// Context returns a context that ends with the test, or after limit on a quick machine.
func Context(t testing.TB, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Within(limit))
	t.Cleanup(cancel)
	return ctx
}

// Elapse lets d pass where time itself is the test's input: the length of an outage, the delay of
// a slow link, or the window of a measurement. It is never a way to wait for something to happen.
func Elapse(d time.Duration) { time.Sleep(d) }
