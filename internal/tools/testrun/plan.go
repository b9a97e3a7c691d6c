package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/entropy-fabric/entropy"

// sequential are the packages whose tests are one goroutine, or simulate many in virtual
// time. They run without the race detector, which would make them ten times slower.
var sequential = []string{
	"./api/...", "./actors/sim/...", "./actors/explore/...", "./actors/harness/...", "./actors/analyzer/...",
	"./actors/action", "./actors/worker/checkpoint", "./actors/scheduler/planner/...",
	"./cmd/entropysim/...", "./deploy/...", "./internal/tools/compat/...", "./internal/testing/repocheck/...",
	"./cmd/entropy/jobfile", "./internal/format/calendar", "./cmd/entropy/internal/records", "./internal/format/redact", "./internal/format/yamlfile",
	"./internal/analysis/peers", "./internal/analysis/recall", "./internal/files/recipe",
}

// mixed are the sequential packages that also have concurrent tests, and so also run under the race detector.
var mixed = []string{
	module + "/api/core", module + "/actors/harness", module + "/actors/sim", module + "/actors/analyzer/live",
	module + "/actors/action", module + "/actors/worker/checkpoint",
}

// endToEnd are the packages that drive the entropy binary, in thousands of short processes. The
// race detector makes each several times slower, so only -race-all uses it for them. Package
// fabric runs the real servers under the detector in any case.
var endToEnd = []string{"./internal/testing/hostcheck", "./cluster/dashboard", "./cmd/entropy", "./journeys", "./examples/...", "./clients/..."}

// waiting are the packages that wait more than they compute. They start first, and the
// others use the processors meanwhile.
var waiting = []string{module + "/fabric", module + "/journeys", module + "/cmd/entropy", module + "/cluster/executor"}

// batch is one go test command. The batches of a tier run at the same time.
type batch struct {
	packages []string // in the order in which they start
	race     bool
	at       int      // how many packages are built or tested at a time
	env      []string // added to the environment
}

// plan returns the batches of a tier; testenv selects the tests and their sizes. With race,
// the packages that are not sequential run under the race detector, and a sequential package
// runs only if it has tests that the quick tier skips. See endToEnd for raceAll.
func plan(ctx context.Context, race, raceAll bool) ([]batch, error) {
	all, err := list(ctx, "./...")
	if err != nil {
		return nil, err
	}
	plain, err := list(ctx, sequential...)
	if err != nil {
		return nil, err
	}
	rest := slices.DeleteFunc(all, func(p string) bool {
		return slices.Contains(waiting, p) || slices.Contains(plain, p) && (!race || !slices.Contains(mixed, p))
	})
	at, plainAt := 4, 2
	if race { // the detector makes the waiting tests busy, and more of them would starve each other
		at, plainAt = 3, 1
		plain = slices.DeleteFunc(plain, func(p string) bool { return !dependsOnTier(strings.TrimPrefix(p, module+"/")) })
	}
	rest = slices.Concat(waiting, rest)
	if race && !raceAll {
		driving, err := list(ctx, endToEnd...)
		if err != nil {
			return nil, err
		}
		rest = slices.DeleteFunc(rest, func(p string) bool { return slices.Contains(driving, p) })
		plain, at, plainAt = slices.Concat(driving, plain), 2, 2
	}
	return []batch{
		{packages: rest, race: race, at: at},
		{packages: plain, at: plainAt, env: []string{"GOGC=400"}}, // simulations and short processes make much garbage and keep little
	}, nil
}

// tierCall matches the calls that make a test differ between the tiers, and the imports of
// the helper packages that make such calls.
var tierCall = regexp.MustCompile(`testenv\.(Integration|Program|Root|Tier)\(|/(program|leftovers|containertest|chdbtest)"`)

// dependsOnTier reports whether the tests in dir differ between the tiers, or cannot be read.
func dependsOnTier(dir string) bool {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	return err != nil || slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		return err != nil || tierCall.Match(text)
	})
}

// list returns the packages that match patterns.
func list(ctx context.Context, patterns ...string) ([]string, error) {
	c := exec.CommandContext(ctx, "go", append([]string{"list"}, patterns...)...)
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	return strings.Fields(string(out)), nil
}
