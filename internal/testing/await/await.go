// Package await lets tests wait for other goroutines and processes. A wait ends as soon as its condition holds. The
// timeouts only stop tests that hang, and they scale with the machine's speed so that no result depends on it.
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

// Limit is the default timeout, before [Within] scales it.
const Limit = time.Minute

// SlownessVariable is the environment variable that passes [Slowness] to the test binaries of a run, so that it is
// measured once, while nothing else is running.
const SlownessVariable = "ENTROPY_TEST_SLOWNESS"

// The number of iterations in measure, and their duration on a fast machine.
const (
	steps     = 8 << 20
	reference = 10 * time.Millisecond
)

// Slowness returns how many times slower this machine is than a fast one, from 1 to 20. It is measured once per process,
// unless SlownessVariable is set.
var Slowness = sync.OnceValue(func() float64 {
	if f, err := strconv.ParseFloat(os.Getenv(SlownessVariable), 64); err == nil && f >= 1 {
		return min(f, 20)
	}
	return measure()
})

// measure times a chain of dependent multiplications, which neither the race detector nor CPU extensions affect. It uses
// the median of five runs, in case another process interrupts one.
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
		return 1 // use x, so that the compiler keeps the loop
	}
	return min(max(float64(times[2])/float64(reference), 1), 20)
}

// timeoutFactor is an extra safety factor for timeouts, because the load may change after Slowness is measured.
const timeoutFactor = 5

// Within returns a timeout for an operation that takes at most d on a fast, idle machine. Use it only for timeouts.
func Within(d time.Duration) time.Duration { return timeoutFactor * Scaled(d) }

// Scaled adjusts a duration that a test depends on, such as a lease TTL, to this machine's speed.
func Scaled(d time.Duration) time.Duration { return time.Duration(float64(d) * Slowness()) }

// Until polls a condition. If it does not hold within Limit, the test fails with the given message.
func Until(t testing.TB, what string, is func() bool) {
	t.Helper()
	UntilWithin(t, Limit, func() string { return what }, is)
}

// UntilWithin is like [Until], with a custom limit. It calls the message function only on a timeout, so the message
// can describe the final state.
func UntilWithin(t testing.TB, limit time.Duration, what func() string, is func() bool) {
	t.Helper()
	end := time.NewTimer(Within(limit))
	defer end.Stop()
	for began, checked := time.Now(), time.Now(); !is(); checked = time.Now() {
		select {
		case <-time.After(Pause(began, checked)):
		case <-end.C:
			if is() { // check once more: the machine may have been paused
				return
			}
			t.Fatalf("waited %v in vain: %s", Within(limit), what())
		}
	}
}

// Pause returns how long a polling loop should pause after a failed check. The arguments are the start times of the
// loop and of that check. The pause grows with both the duration of the check and the time waited so far. Tests with
// costly checks, such as starting a process, thus do not starve other tests.
func Pause(began, checked time.Time) time.Duration {
	return max(5*time.Millisecond, min(10*time.Since(checked), time.Since(began)/4, time.Second))
}

// Value receives from c. If nothing arrives within Limit, the test fails with the given message. A closed channel
// yields the zero value.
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

// Context returns a context that ends with the test, or after Within(limit).
func Context(t testing.TB, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Within(limit))
	t.Cleanup(cancel)
	return ctx
}

// Elapse lets d pass where time itself is the test's input: the length of an outage, the delay of
// a slow link, or the window of a measurement. It is never a way to wait for something to happen.
func Elapse(d time.Duration) { time.Sleep(d) }
