package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// Missing skips a test that lacks a prerequisite. Under .ci/run, make release-check and make soak, it fails the test.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if Selected() == TierRelease || Selected() == TierSoak || Selected() == TierIntegration && os.Getenv("CI") != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// Program marks an integration test that needs an external program. It returns the path of the first named program that
// is installed.
func Program(t testing.TB, names ...string) string {
	t.Helper()
	Integration(t)
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	Missing(t, "%s is not installed; scripts/install-test-tools all installs it", names[0])
	return ""
}

// Root marks an integration test that needs root for a purpose, such as "mount a file system".
func Root(t testing.TB, purpose string) {
	t.Helper()
	Integration(t)
	if os.Geteuid() != 0 {
		Missing(t, "it needs root to %s", purpose)
	}
}
