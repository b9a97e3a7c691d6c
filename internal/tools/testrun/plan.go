package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

const module = testenv.Module

// sequential lists the packages whose tests use one goroutine, or simulate many. They never run under the race
// detector, which would make them ten times slower. The same applies to every package that starts no goroutine.
var sequential = []string{
	"./api/...", "./actors/sim/...", "./actors/explore/...", "./actors/analyzer/...", "./actors/scheduler/planner/...",
	"./cmd/entropysim/...", "./deploy/...", "./internal/testing/repocheck/...",
}

// mixed lists the exceptions to both rules: packages that have a few concurrent tests.
var mixed = []string{"./api/core", "./actors/sim", "./actors/analyzer/live", "./actors/harness", "./actors/action", "./actors/worker/checkpoint"}

// endToEnd are the packages that drive the entropy binary, in thousands of short processes. The
// race detector makes each several times slower, so only make soak uses it for them. Package
// fabric runs the real servers under the detector in any case.
var endToEnd = []string{"./internal/testing/bank", "./internal/testing/hostcheck",
	"./cluster/dashboard", "./cmd/entropy", "./journeys", "./examples/...", "./clients/..."}

// peripheral lists the packages that are costly under the race detector and have little concurrency of their own. The
// integration check runs them without it.
var peripheral = []string{
	"./actors/sim", "./actors/harness", "./actors/analyzer/live", "./actors/action", "./actors/worker/checkpoint", "./cmd/...", "./entropytest",
	"./internal/testing/...", "./internal/tools/...", "./persistence/backup", "./persistence/graphdb", "./persistence/ledger/...",
}

// longest lists the packages whose tests take longest. They start first, so that the others can run while they wait.
var longest = []string{
	"journeys", "internal/testing/hostcheck", "fabric", "cluster/dashboard", "deploy", "cmd/entropy", "clients/python",
	"persistence/ledger/clickhouse", "actors/worker/supervisor",
}

// raceSubject is the subject of the release check that repeats the integration tier under the race detector.
const raceSubject = "race"

// journeyPrefix begins the test name of each journey.
const journeyPrefix = "TestJourneys/"

// test names a top-level test or a journey.
type test struct{ Package, Name string }

// batch is one go test command. The batches of a check run at the same time.
type batch struct {
	tier     testenv.Tier
	packages []string
	pattern  string // for -run; "" selects all tests
	race     bool
	at       int      // how many packages are built or tested at a time
	env      []string // added to the environment
	flags    []string // for go test; they override the usual ones
}

// plan returns the go test commands of a check.
func plan(ctx context.Context, check string, subjects []string) ([]batch, error) {
	all, err := list(ctx, "./...")
	if err != nil {
		return nil, err
	}
	switch check {
	case "quick":
		return []batch{{tier: testenv.TierQuick, packages: all, at: 4}}, nil
	case "integration":
		deferred, err := readDeferred(logDirectory("quick"))
		if err != nil {
			return nil, fmt.Errorf("run make test first: %w", err)
		}
		return []batch{batchOf(testenv.TierIntegration, deferred), raceBatch(testenv.TierQuick, all, slices.Concat(endToEnd, peripheral))}, nil
	case "release":
		return planRelease(all, subjects)
	case "race-all":
		return []batch{raceBatch(testenv.TierRelease, all, nil)}, nil
	}
	return nil, fmt.Errorf("unknown check %q; use quick, integration, release, race-all or coverage", check)
}

// planRelease returns the go test commands of some subjects of the release check.
func planRelease(all, subjects []string) (batches []batch, err error) {
	known := append(slices.Clone(testenv.Subjects), raceSubject)
	if len(subjects) == 0 || slices.Equal(subjects, []string{"all"}) {
		subjects = known
	}
	for _, subject := range subjects {
		if !slices.Contains(known, subject) {
			return nil, fmt.Errorf("unknown subject %q; use all, or some of: %s", subject, strings.Join(known, " "))
		}
	}
	tests, err := releaseTests(all, subjects)
	if err != nil {
		return nil, err
	}
	if len(tests) > 0 {
		batches = append(batches, batchOf(testenv.TierRelease, tests))
	}
	if !slices.Contains(subjects, raceSubject) {
		return batches, nil
	}
	race := raceBatch(testenv.TierIntegration, all, endToEnd)
	race.env = []string{"CI=true"} // as in the other subjects, a missing program is a failure
	return append(batches, race), nil
}

// batchOf returns a batch that runs the given tests, and any test of the same name in one of their packages.
func batchOf(tier testenv.Tier, tests []test) batch {
	var packages, names, journeys []string
	for _, t := range tests {
		packages = append(packages, t.Package)
		if name, ok := strings.CutPrefix(t.Name, journeyPrefix); ok {
			journeys = append(journeys, name)
		} else {
			names = append(names, t.Name)
		}
	}
	pattern := "^(" + strings.Join(unique(names), "|") + ")$"
	if len(journeys) > 0 {
		pattern += "|^" + journeyPrefix + "^(" + strings.Join(unique(journeys), "|") + ")$"
	}
	return batch{tier: tier, packages: unique(packages), pattern: pattern, at: 3}
}

func unique(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }

// raceBatch returns a batch that runs a tier under the race detector, in the concurrent packages that match no pattern
// of except. It runs few packages at a time, because the detector makes even mostly idle tests CPU-bound.
func raceBatch(tier testenv.Tier, all, except []string) batch {
	packages := slices.DeleteFunc(slices.Clone(all), func(p string) bool {
		concurrent := matches(p, mixed) || !matches(p, sequential) && startsGoroutines(p)
		return !concurrent || matches(p, except)
	})
	return batch{tier: tier, packages: packages, race: true, at: 2}
}

// matches reports whether a package matches one of the patterns, which have the form "./DIR" or "./DIR/...".
func matches(pkg string, patterns []string) bool {
	dir := "./" + directory(pkg)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		parent, recursive := strings.CutSuffix(pattern, "...")
		return dir == pattern || recursive && strings.HasPrefix(dir+"/", parent)
	})
}

// inOrder returns the batch's packages in the order in which they start.
func (b batch) inOrder() []string {
	rank := func(pkg string) int {
		if i := slices.Index(longest, directory(pkg)); i >= 0 {
			return i
		}
		return len(longest)
	}
	return slices.SortedStableFunc(slices.Values(b.packages), func(p, q string) int { return rank(p) - rank(q) })
}

// directory returns the directory of a package, relative to the module's root.
func directory(pkg string) string { return filepath.Join(".", strings.TrimPrefix(pkg, module)) }

var goStatement = regexp.MustCompile(`\bgo [\w.]+\(|\.Go\(|AfterFunc\(`)

// startsGoroutines reports whether a file of a package starts a goroutine, or cannot be read.
func startsGoroutines(pkg string) bool {
	files, err := filepath.Glob(filepath.Join(directory(pkg), "*.go"))
	return err != nil || slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		return err != nil || goStatement.Match(text)
	})
}

// list returns the packages that match patterns.
func list(ctx context.Context, patterns ...string) ([]string, error) {
	out, err := goOutput(ctx, append([]string{"list"}, patterns...)...)
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	return strings.Fields(out), nil
}
