package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// event is one line of go test -json; see go doc test2json.
type event struct {
	Action  string
	Package string
	Test    string
	Elapsed float64 // seconds
	Output  string

	ImportPath  string // the package that build output is about
	FailedBuild string // the ImportPath whose build made the test fail
}

// name returns "package Test", or the package alone for an event of a whole package.
func (e event) name() string {
	return strings.TrimSpace(strings.TrimPrefix(strings.TrimPrefix(e.Package, module), "/") + " " + e.Test)
}

// report collects the results of tests. Several go commands may write to it at once.
type report struct {
	mu       sync.Mutex
	out      io.Writer
	logs     string             // the directory for results and logs
	passed   map[string]float64 // seconds, by name; subtests too
	skipped  map[string]string  // the reason, by name
	deferred []test             // the tests that were skipped, in whole or in part, as integration tests
	failed   []failure
}

// failure is a failed test, package or command.
type failure struct {
	name    string
	details []string // an excerpt of its output, and the path of its log
}

func newReport(out io.Writer, logs string) *report {
	return &report{out: out, logs: logs, passed: map[string]float64{}, skipped: map[string]string{}}
}

// follow runs a go test command and records its results.
func (r *report) follow(c *exec.Cmd) {
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		r.fail("go test: "+err.Error(), "")
		return
	}
	explained := r.read(out)
	if err := c.Wait(); err != nil && !explained {
		r.fail("go test: "+err.Error(), "")
	}
}

// read records the events of one command, and reports whether any of them was a failure.
func (r *report) read(from io.Reader) (failed bool) {
	output := map[string]string{} // output of the tests and packages that are still running
	builds := map[string]string{} // the compiler's output, by import path
	for lines := bufio.NewReader(from); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil && len(line) == 0 {
			break
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Action: "build-output", Output: string(line)}
		}
		switch name := e.name(); e.Action {
		case "run", "output":
			output[name] += e.Output
			if strings.Contains(output[name], "WARNING: DATA RACE") && strings.HasPrefix(e.Output, "==========") {
				r.printf("%s", output[name]) // go test may attribute the report to a test that passes
			}
		case "build-output":
			builds[e.ImportPath] += e.Output
			r.printf("%s", e.Output)
		case "pass", "fail", "skip":
			if e.FailedBuild != "" {
				output[name] = builds[e.FailedBuild] + output[name]
			}
			r.record(e, output[name])
			delete(output, name)
			failed = failed || e.Action == "fail"
		}
	}
	for _, name := range slices.Sorted(maps.Keys(output)) { // these tests were interrupted by a panic, a timeout or os.Exit
		r.fail(name+" (did not finish)", output[name])
	}
	return failed || len(output) > 0
}

// record records how a test or a package ended.
func (r *report) record(e event, output string) {
	switch {
	case e.Action == "fail" && e.Test == "":
		r.failPackage(e, output)
	case e.Action == "fail":
		r.fail(e.name(), output)
	case e.Test == "" && e.Action == "pass":
		r.printf("ok  \t%s\t%.1fs\n", e.Package, e.Elapsed)
	case e.Test != "":
		r.mu.Lock()
		defer r.mu.Unlock()
		if e.Action == "pass" {
			r.passed[e.name()] = max(r.passed[e.name()], e.Elapsed)
			return
		}
		if r.skipped[e.name()] = skipReason(output); r.skipped[e.name()] == testenv.TierIntegration.SkipReason() {
			name := e.Test
			if !strings.HasPrefix(name, journeyPrefix) {
				name, _, _ = strings.Cut(name, "/")
			}
			r.deferred = append(r.deferred, test{e.Package, name})
		}
	}
}

func (r *report) fail(name, output string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = append(r.failed, failure{name, append(excerpt(output), r.keepLog(name, output))})
	fmt.Fprint(r.out, withExcerpt(output))
}

// failPackage counts a failed package, unless one of its tests is already counted.
func (r *report) failPackage(e event, output string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := "package " + e.Package
	log := r.keepLog(name, output)
	if !slices.ContainsFunc(r.failed, func(f failure) bool { return strings.HasPrefix(f.name, e.name()+" ") }) {
		r.failed = append(r.failed, failure{name, []string{log}})
	}
	fmt.Fprint(r.out, output)
}

func (r *report) printf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(r.out, format, args...)
}

// elsewhere lists the reasons for skipping a test that another check runs.
var elsewhere = []string{testenv.TierIntegration.SkipReason(), testenv.TierRelease.SkipReason(), testenv.TierSoak.SkipReason(), testenv.ReasonSequential}

// skipReason returns the last message of a skipped test, without its file and line. One of elsewhere need not be the
// last, because cleanup functions may log more.
func skipReason(output string) string {
	for _, reason := range elsewhere {
		if strings.Contains(output, reason) {
			return reason
		}
	}
	for _, line := range slices.Backward(strings.Split(output, "\n")) {
		text := strings.TrimSpace(line)
		if text == "" || strings.HasPrefix(text, "---") || strings.HasPrefix(text, "===") {
			continue
		}
		if _, after, ok := strings.Cut(text, ".go:"); ok {
			_, text, _ = strings.Cut(after, ": ")
		}
		return text
	}
	return "no reason given"
}

// print writes the summary after all commands have ended, and reports whether the run succeeded.
func (r *report) print(took time.Duration) bool {
	tests := slices.DeleteFunc(slices.Sorted(maps.Keys(r.passed)), func(name string) bool {
		return strings.Contains(strings.TrimPrefix(name[strings.Index(name, " ")+1:], journeyPrefix), "/") // a subtest
	})
	var skipped, failed []string
	others := 0
	for _, name := range slices.Sorted(maps.Keys(r.skipped)) {
		switch _, passed := r.passed[name]; {
		case passed: // another command ran it
		case slices.Contains(elsewhere, r.skipped[name]):
			others++
		default:
			skipped = append(skipped, name+": "+r.skipped[name])
		}
	}
	for _, f := range r.failed {
		failed = append(append(failed, f.name), f.details...)
	}
	r.section("Skipped", skipped)
	r.section("Failed", failed)
	r.printf("\nFinished in %s. %s lists each test's result and time.\n", took.Round(time.Second), filepath.Join(r.logs, resultsFile))
	if others > 0 {
		r.printf("Tests that belong to other checks (see CONTRIBUTING.md): %d\n", others)
	}
	r.printf("%d passed, %d failed, %d skipped\n", len(tests), len(r.failed), len(skipped))
	return len(r.failed) == 0 && len(tests) > 0
}

func (r *report) section(title string, lines []string) {
	if len(lines) > 0 {
		r.printf("\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}
