package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The marks of the release tier.
var (
	declaration    = regexp.MustCompile(`^(?:func|var) (Test\w+)?`)
	releaseCall    = regexp.MustCompile(`testenv\.Release\((?:t, "(\w+)"\))?`)
	journeySubject = regexp.MustCompile(`(?m)^subject (\w+)$`)
)

// journeyRunner is the file that marks each journey with the subject that its script names.
const journeyRunner = "journeys/tiers_test.go"

// releaseTests finds the tests and journeys of the given subjects in the source code of packages.
func releaseTests(packages, subjects []string) (tests []test, err error) {
	for _, pkg := range packages {
		sources, _ := filepath.Glob(filepath.Join(directory(pkg), "*.go")) // the patterns are valid
		scripts, _ := filepath.Glob(filepath.Join(directory(pkg), "*.txtar"))
		for _, file := range slices.Concat(sources, scripts) {
			text, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			marked, err := marksOf(file, string(text))
			if err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
			for _, subject := range subjects {
				for _, name := range marked[subject] {
					tests = append(tests, test{pkg, name})
				}
			}
		}
	}
	return tests, nil
}

// marksOf returns the names of the tests that a file marks, by subject. A mark that it cannot attribute to a test is an
// error, because no check would run that test.
func marksOf(file, text string) (map[string][]string, error) {
	marked := make(map[string][]string)
	if name, ok := strings.CutSuffix(filepath.Base(file), ".txtar"); ok {
		for _, m := range journeySubject.FindAllStringSubmatch(text, -1) {
			marked[m[1]] = append(marked[m[1]], journeyPrefix+name)
		}
		return marked, nil
	}
	var name string
	for line := range strings.Lines(text) {
		if m := declaration.FindStringSubmatch(line); m != nil {
			name = m[1]
		}
		switch m := releaseCall.FindStringSubmatch(line); {
		case m == nil || file == journeyRunner:
		case name == "" || m[1] == "":
			return nil, errors.New("call testenv.Release within a function TestXxx, with a string literal")
		default:
			marked[m[1]] = append(marked[m[1]], name)
		}
	}
	return marked, nil
}
