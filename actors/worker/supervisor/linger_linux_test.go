package supervisor

import (
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Each script's other processes write "whole" to the file f only after the shell has exited.
func TestWorkingProcessesFinish(t *testing.T) {
	const afterShell = `while read -r _ _ state _ </proc/$$/stat && [ $state != Z ]; do :; done`
	everyWay(t, func(t *testing.T, e *Engine) {
		var seq uint64
		for id, script := range map[string]string{
			"filter":    `exec > >(sort >f); echo whole`,
			"waiting":   `exec > >(xargs -I{} sh -c 'sleep 1; echo {} >f'); echo whole`,
			"monitored": `exec > >(sort >f); while :; do sleep 1; done & echo whole`,
			"pipeline":  `(echo whole; : >up; exec sleep 600) | sort >f & until [ -e up ]; do :; done`,
			"busy":      `(` + afterShell + `; for i in {1..100000}; do :; done; echo whole >f) &`,
			"failed":    `exec > >(sort >f); while :; do :; done & echo whole; exit 3`,
		} {
			dir := t.TempDir()
			it := sh(id, "")
			it.Assignment.Spec.Command = []string{"bash", "-c", "cd " + dir + "; " + script}
			begin(t, e, it)
			c := nextExit(t, e, seq).Completion
			seq = c.CompletionSeq
			if got, _ := os.ReadFile(dir + "/f"); string(got) != "whole\n" || (c.Outcome == jobs.OutcomeFailed) != (id == "failed") {
				t.Errorf("%s: the file has %q; completion %+v", id, got, c)
			}
		}
	})
}

func TestAMonitorThatInheritsAPipeIsEnded(t *testing.T) {
	testenv.Integration(t)
	c := run1(t, testEngine(t, t.TempDir()), sh("a", `echo | { exec 3<&0; while sleep 1; do :; done <&3 & }`)).Completion
	if c.Outcome != jobs.OutcomeSucceeded || len(c.Notes) != 1 || !strings.Contains(c.Notes[0], "were killed: sh") {
		t.Errorf("completion %+v", c)
	}
}

func TestUnfinishedWorkFailsTheJob(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		e.workTimeout = 0
		c := run1(t, e, sh("a", "while :; do :; done &")).Completion
		if c.Outcome != jobs.OutcomeFailed || !strings.HasPrefix(c.Message, "sh was still working") {
			t.Errorf("completion %+v", c)
		}
	})
}

func TestAFilterWithUnreadInputFailsTheJob(t *testing.T) {
	e := testEngine(t, t.TempDir())
	e.workTimeout = 0
	it := sh("a", "")
	it.Assignment.Spec.Command = []string{"bash", "-c", "exec > >(sleep 600; cat); seq 100"}
	if c := run1(t, e, it).Completion; c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "was still working") {
		t.Errorf("completion %+v", c)
	}
}

func TestLingeringProcessesCanBeStopped(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		begin(t, e, sh("a", "while :; do :; done &"))
		await.Until(t, "the shell's exit", func() bool {
			found, _ := e.runs.Load(entropy.AssignmentID("a"))
			r := found.(*run)
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.lingers
		})
		e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
		if c := nextExit(t, e, 0).Completion; c.Reason != entropy.ReasonCancel {
			t.Errorf("completion %+v", c)
		}
	})
}
