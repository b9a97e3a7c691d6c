package approval

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/actions"
)

// An approver sees all of the arguments as text, or gets no Approve button.
func TestSlackShowsAllArguments(t *testing.T) {
	message := func(value string) string {
		args, _ := json.Marshal(map[string]string{"a": value, "z": "the end"})
		text, _ := json.Marshal(blocks(&actions.Action{ID: "a1", Spec: actions.ActionSpec{Args: args, OnFailure: &actions.ActionSpec{Command: "undo"}}}, "run for ```x", "noon", "ann"))
		return string(text)
	}
	if m := message("``` *safe* ```" + strings.Repeat("x", 2000)); strings.Count(m, "```") != 4 || !strings.Contains(m, "the end") || !strings.Contains(m, "undo") || !strings.Contains(m, "Approve") {
		t.Errorf("arguments that fit: %s", m)
	}
	if m := message(strings.Repeat("`", 600)); strings.Contains(m, "Approve") || !strings.Contains(m, "Reject") || !strings.Contains(m, "entropy actions show a1") {
		t.Errorf("arguments that do not fit: %s", m)
	}
}
