// Package testenv tells a test how it is being run.
package testenv

import "testing"

// SkipUnderRace skips a slow test that has no concurrency when the race detector is on.
// The detector could find nothing in it, and make test runs it without the detector.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("nothing in it is concurrent: make test runs it without the race detector")
	}
}
