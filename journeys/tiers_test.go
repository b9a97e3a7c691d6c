package journeys

import (
	"flag"
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The lines that move a script out of the integration tier.
var (
	quickLine   = regexp.MustCompile(`(?m)^quick$`)
	subjectLine = regexp.MustCompile(`(?m)^subject (\w+)$`)
)

func tierOf(script []byte) testenv.Tier {
	switch {
	case subjectLine.Match(script):
		return testenv.TierRelease
	case quickLine.Match(script):
		return testenv.TierQuick
	}
	return testenv.TierIntegration
}

// markTier skips a script whose tier is not part of this run.
func markTier(t testing.TB, script []byte) {
	switch tierOf(script) {
	case testenv.TierRelease:
		testenv.Release(t, string(subjectLine.FindSubmatch(script)[1]))
	case testenv.TierIntegration:
		testenv.Integration(t)
	}
}

// mayRun reports whether the tier and the -run pattern select a script. It errs on the side of true.
func mayRun(name string, script []byte) bool {
	tests, scripts, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	matches := func(pattern, name string) bool {
		matched, err := regexp.MatchString(pattern, name)
		return matched || err != nil
	}
	return tierOf(script).Runs() && (strings.Contains(scripts, "/") || matches(tests, "TestJourneys") && matches(scripts, name))
}
