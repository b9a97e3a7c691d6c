package jobs

import (
	"strings"
	"testing"
)

// proves P-4 (upgrades): the labels of each release give its level, and whether it runs commands.
func TestWorkerLevels(t *testing.T) {
	const (
		handlers040 = "secrets signals actors trees"
		commands040 = handlers040 + " console nodes entropy.batch entropy.locks"
		commands050 = commands040 + " entropy.here entropy.pools entropy.exec entropy.time-limits"
	)
	for name, c := range map[string]struct {
		labels, stated string
		level          int
		commands       bool
	}{
		"0.1.0":            {"", "", 0, true},
		"0.4.0":            {commands040, "", 0, true},
		"0.4.0, Go":        {handlers040, "", 0, false},
		"0.5.0":            {commands050, "", 0, true},
		"0.6.0":            {commands050 + " entropy.reuse", "", 1, true},
		"0.6.0, Go":        {handlers040 + " entropy.time-limits", "", 1, false},
		"0.7.0":            {"", "2", 2, true},
		"0.7.0, Go":        {LabelHandlersOnly, "2", 2, false},
		"a later release":  {"", "10", 10, true},
		"a damaged number": {"", "two", 0, true},
	} {
		w := Worker{State: WorkerAlive, Labels: map[string]string{"arch": "amd64", LabelLevel: c.stated}}
		for _, label := range strings.Fields(c.labels) {
			w.Labels[label] = "yes"
		}
		command := JobSpec{Command: []string{"true"}}
		if w.Level() != c.level || w.Offers(&command) != c.commands || w.Schedulable() != (c.level > 0) {
			t.Errorf("%s: level %d, commands %t, schedulable %t", name, w.Level(), w.Offers(&command), w.Schedulable())
		}
		if got := w.Carries(map[string]string{LabelLevel: "2"}); got != (c.level >= 2) {
			t.Errorf("%s: it may run a job of level 2: %t", name, got)
		}
	}
}

// proves P-4 (upgrades): an interactive job of release 0.6.0 runs on a worker that lacks the label which it names.
func TestStoredConsoleJobNeedsNoLabel(t *testing.T) {
	w := Worker{Labels: map[string]string{"zone": "a"}}
	spec := JobSpec{Command: []string{"sh"}, Console: &Console{}, Require: map[string]string{"console": "yes", "zone": "a"}}
	if !w.Offers(&spec) || len(spec.Require) != 2 {
		t.Errorf("offered: %t, with %v", w.Offers(&spec), spec.Require)
	}
	if spec.Console = nil; w.Offers(&spec) {
		t.Error("a user's own label named console is ignored")
	}
}
