package admission

import (
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestValuesThatTheShellWouldChange(t *testing.T) {
	sh := func(script string) []string { return []string{"sh", "-c", script} }
	for _, c := range []struct {
		command []string
		line    string
		refused bool
	}{
		{sh(`wc {}`), "in/a.wav", false},
		{sh(`wc {}`), "a b", true},
		{sh(`wc {.stem}`), "a*", true},
		{sh(`wc "{}"`), "a b", false},
		{sh(`wc "{}"`), "$a", true},
		{sh(`wc '{}'`), `{"a": "$b"}`, false},
		{sh(`wc '{}'`), "it's", true},
		{sh(`echo "$(wc {})"`), "a b", true},
		{sh(`echo "$(wc "{}")" "{}"`), "a b", false},
		{sh(`echo \" {} "a"`), "a b", true},
		{sh(`{}`), "echo a; echo b", false},
		{append(sh(`wc "$0"`), "{}"), "a b", false},
		{[]string{"env", "A=1", "/bin/bash", "-euo", "pipefail", "-c", "wc {}"}, "a b", true},
		{[]string{"sh", "run.sh", "-c", "x{}"}, "a b", false},
		{append([]string{"sh", "-c", jobs.ChangeDirectory, "src"}, sh(`wc {}`)...), "a b", true},
	} {
		sub := entropy.Submission{Spec: entropy.JobSpec{Command: c.command, Here: new(entropy.Here)}, Array: &entropy.ArraySpec{Lines: []string{"plain", c.line}}}
		if err := checkShellValues(&sub); (err != nil) != c.refused {
			t.Errorf("%q with %q: %v", c.command, c.line, err)
		}
	}
}
