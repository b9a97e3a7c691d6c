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

// sequential lists the packages whose tests use one goroutine, or simulate many in virtual time. They run without the
// race detector, which would make them ten times slower. The same applies to every package that starts no goroutine.
var sequential = []string{
	"./api/...", "./actors/sim/...", "./actors/explore/...", "./actors/harness/...", "./actors/analyzer/...",
	"./actors/action", "./actors/worker/checkpoint", "./actors/scheduler/planner/...",
	"./cmd/entropysim/...", "./deploy/...", "./internal/tools/compat/...", "./internal/testing/repocheck/...",
}

// mixed lists the packages of the list above that have a few concurrent tests. They run both with and without the race detector.
var mixed = []string{
	module + "/api/core", module + "/actors/harness", module + "/actors/sim", module + "/actors/analyzer/live",
	module + "/actors/action", module + "/actors/worker/checkpoint",
}

// endToEnd are the packages that drive the entropy binary, in thousands of short processes. The
// race detector makes each several times slower, so only -race-all uses it for them. Package
// fabric runs the real servers under the detector in any case.
var endToEnd = []string{"./internal/testing/hostcheck", "./cluster/dashboard", "./cmd/entropy", "./journeys", "./examples/...", "./clients/..."}

// waiting lists the packages whose tests mostly wait rather than compute. They start first, and the others use the
// processors meanwhile.
var waiting = []string{module + "/fabric", module + "/journeys", module + "/cmd/entropy", module + "/cluster/executor"}

// batch is one go test command. The batches of a tier run at the same time.
type batch struct {
	packages []string // in the order in which they start
	race     bool
	at       int      // how many packages are built or tested at a time
	env      []string // added to the environment
}

// plan returns the go test commands to run. It chooses only packages; package testenv selects the tests in them and
// their sizes. The argument race selects the integration tier. There, concurrent packages run under the race detector,
// and a sequential package runs only if it has tests that "make test" skips. With raceAll, the packages in endToEnd use
// the race detector too.
func plan(ctx context.Context, race, raceAll bool) ([]batch, error) {
	all, err := list(ctx, "./...")
	if err != nil {
		return nil, err
	}
	plain, err := list(ctx, sequential...)
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		if !slices.Contains(plain, p) && !contains(p, "*.go", startsGoroutine) {
			plain = append(plain, p)
		}
	}
	rest := slices.DeleteFunc(all, func(p string) bool {
		return slices.Contains(waiting, p) || slices.Contains(plain, p) && (!race || !slices.Contains(mixed, p))
	})
	at, plainAt := 4, 2
	if race { // run fewer packages at once: the race detector makes even mostly idle tests CPU-bound
		at, plainAt = 3, 1
		plain = slices.DeleteFunc(plain, func(p string) bool { return !contains(p, "*_test.go", tierCall) })
	}
	rest = slices.Concat(waiting, rest)
	if race && !raceAll {
		driving, err := list(ctx, endToEnd...)
		if err != nil {
			return nil, err
		}
		isDriving := func(p string) bool { return slices.Contains(driving, p) }
		rest = slices.DeleteFunc(rest, isDriving)
		plain, at, plainAt = slices.Concat(driving, slices.DeleteFunc(plain, isDriving)), 2, 2
	}
	return []batch{
		{packages: rest, race: race, at: at},
		{packages: plain, at: plainAt, env: []string{"GOGC=400"}}, // simulations and short processes make much garbage and keep little
	}, nil
}

// tierCall matches the calls that make a test differ between the tiers, and the imports of
// the helper packages that make such calls.
var tierCall = regexp.MustCompile(`testenv\.(Integration|Program|Root|Tier)\(|/(program|leftovers|testbed|containertest|chdbtest|seaweedtest)"`)

var startsGoroutine = regexp.MustCompile(`\bgo [\w.]+\(|\.Go\(|AfterFunc\(`)

// contains reports whether a file of a package that matches glob contains pattern, or cannot be read.
func contains(pkg, glob string, pattern *regexp.Regexp) bool {
	files, err := filepath.Glob(filepath.Join(".", strings.TrimPrefix(pkg, module), glob))
	return err != nil || slices.ContainsFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		return err != nil || pattern.Match(text)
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
