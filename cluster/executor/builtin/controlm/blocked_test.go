package controlm

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
)

// If a run's remaining jobs are blocked by a failed job, the run fails with that job's name. It does not fail while any
// job can still progress.
func TestWaitBehindFailure(t *testing.T) {
	for successor, wantLooks := range map[string]int{
		"Wait Condition": stuckPolls,
		"Wait Condition,Wait Condition,Executing,Executing,Executing,Ended OK": 5 + stuckPolls,
		"Wait Resource,Wait Resource,Wait Resource,Wait Resource,Ended OK":     4 + stuckPolls,
	} {
		states, looks := strings.Split(successor, ","), 0
		_, err := (&api{Poll: entropy.Duration(1)}).wait(t.Context(), &executor.Task{Log: slog.New(slog.DiscardHandler)}, map[string]any{}, func() ([]status, error) {
			state := states[min(looks, len(states)-1)]
			looks++
			return []status{{Name: "Nightly", Type: "Folder", Status: "Executing"}, {Name: "Convert", JobID: "c", Status: endedBad}, {Name: "Publish", Status: state}}, nil
		})
		if !strings.Contains(fmt.Sprint(err), "Convert (c)") || !executor.FailureOf(err).Final || looks != wantLooks {
			t.Errorf("%s: after %d looks: %v", successor, looks, err)
		}
	}
}
