package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

// The files in a check's log directory, beside the logs of failed tests.
const (
	resultsFile  = "results.txt"
	deferredFile = "deferred.json" // the tests for the integration check
)

func logDirectory(check string) string { return filepath.Join("bin", "test-logs", check) }

var unsafeInFileName = regexp.MustCompile(`[^\w.]+`)

// keepLog appends a failed test's whole output to its log file, and returns a line for the summary that names the file.
func (r *report) keepLog(name, output string) string {
	path := filepath.Join(r.logs, fmt.Sprintf("%.200s.log", unsafeInFileName.ReplaceAllString(name, "-")))
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644) // a test can fail with and without the race detector
	if err == nil {
		_, err = file.WriteString(output)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		return "  cannot save the log: " + err.Error()
	}
	return "  log: " + path
}

// save writes resultsFile, with the failed and the slowest tests first, and deferredFile.
func (r *report) save() error {
	var results []byte
	for _, f := range r.failed {
		results = fmt.Appendf(results, "FAIL\t%s\n", f.name)
	}
	slowestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(r.passed[b], r.passed[a]), cmp.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(r.passed), slowestFirst) {
		results = fmt.Appendf(results, "ok\t%s\t%.2fs\n", name, r.passed[name])
	}
	for _, name := range slices.Sorted(maps.Keys(r.skipped)) {
		if _, passed := r.passed[name]; !passed {
			results = fmt.Appendf(results, "skip\t%s\t%s\n", name, r.skipped[name])
		}
	}
	deferred, err := json.Marshal(r.deferred)
	return errors.Join(err, os.WriteFile(filepath.Join(r.logs, resultsFile), results, 0o644), os.WriteFile(filepath.Join(r.logs, deferredFile), deferred, 0o644))
}

// readDeferred returns the integration tests that the run with the given log directory skipped.
func readDeferred(logs string) (tests []test, err error) {
	text, err := os.ReadFile(filepath.Join(logs, deferredFile))
	if err == nil {
		err = json.Unmarshal(text, &tests)
	}
	return tests, err
}
