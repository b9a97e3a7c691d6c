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

// proves P-4 (upgrades): the retry of an interactive job of release 0.6.0 runs on a worker that lacks the label which it names.
func TestFeatureLabelsAreNotRequired(t *testing.T) {
	spec := JobSpec{Command: []string{"sh"}, Require: map[string]string{"console": "yes", "nodes": "yes", "zone": "a"}}
	for zone, want := range map[string]bool{"a": true, "b": false} {
		if w := (Worker{Labels: map[string]string{"zone": zone}}); w.Offers(&spec) != want || len(spec.Require) != 3 || spec.Validate() != nil {
			t.Errorf("in zone %s, offered: %t, with %v, %v", zone, w.Offers(&spec), spec.Require, spec.Validate())
		}
	}
	spec.Require["nodes"] = "4"
	if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), "nodes is reserved") {
		t.Errorf("a label that would be ignored: %v", err)
	}
}
