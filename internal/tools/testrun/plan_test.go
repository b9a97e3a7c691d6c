package main

import (
	"slices"
	"testing"
)

func TestPlanOfIntegrationTier(t *testing.T) {
	t.Chdir("../../..")
	batches, err := plan(t.Context(), true, false)
	if err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string][]bool{ // whether each run uses the race detector
		"":                             {true},
		"/fabric":                      {true},
		"/actors/analyzer/trial":       {false},
		"/journeys":                    {false},
		"/cluster/executor/builtin/s3": {false}, // no goroutines, but integration tests
		"/internal/format/human":       nil,
	} {
		var got []bool
		for _, b := range batches {
			for _, p := range b.packages {
				if p == module+dir {
					got = append(got, b.race)
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("runs of %q: %v, want %v", dir, got, want)
		}
	}
}
