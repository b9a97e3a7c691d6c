package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestPackagesUnderTheRaceDetector(t *testing.T) {
	testenv.Integration(t)
	t.Chdir("../../..")
	batches, err := plan(t.Context(), "release", []string{raceSubject})
	if err != nil || len(batches) != 1 || !batches[0].race {
		t.Fatal(batches, err)
	}
	for dir, want := range map[string]bool{
		"": true, "/fabric": true, "/actors/analyzer/live": true,
		"/actors/analyzer/trial": false, "/journeys": false, "/internal/format/human": false,
	} {
		if got := slices.Contains(batches[0].packages, module+dir); got != want {
			t.Errorf("the race detector runs in %q: %v, want %v", dir, got, want)
		}
	}
}

// The release check finds every mark in this repository, and each subject has tests.
func TestSubjects(t *testing.T) {
	testenv.Integration(t)
	t.Chdir("../../..")
	all, err := list(t.Context(), "./...")
	if err != nil {
		t.Fatal(err)
	}
	for _, subject := range testenv.Subjects {
		batches, err := planRelease(all, []string{subject})
		if err != nil || len(batches) != 1 {
			t.Fatalf("subject %s: %v, %v", subject, batches, err)
		}
		for _, name := range []string{"TestMPILosesHost", "slurm-mpi"} {
			if got := batches[0].pattern; strings.Contains(got, name) != (subject == "mpi") {
				t.Errorf("subject %s runs %s; %s belongs to mpi", subject, got, name)
			}
		}
	}
	if _, err := planRelease(all, []string{"slrum"}); err == nil || !strings.Contains(err.Error(), " slurm ") {
		t.Errorf("a misspelled subject: %v, want the list of subjects", err)
	}
}

func TestMarksThatNoCheckWouldFindAreRefused(t *testing.T) {
	const call = "\ttestenv." + "Release"
	for _, source := range []string{
		"func TestA(t *testing.T) {}\nfunc helper(t *testing.T) {\n" + call + `(t, "mpi")`,
		"func TestA(t *testing.T) {\n" + call + "(t, subject)",
	} {
		if marks, err := marksOf("a_test.go", source); err == nil {
			t.Errorf("%q has the marks %v, want an error", source, marks)
		}
	}
}
