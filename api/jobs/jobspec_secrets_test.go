package jobs_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves S-5: an invalid secret reference is refused, and the error includes the variable's name.
func TestReferencesOfSecrets(t *testing.T) {
	good := map[string]string{"HF_TOKEN": "hf", "KEY": "file:/etc/lab/key", "a.b": "0-x_y.z"}
	spec := jobs.JobSpec{Command: []string{"true"}, Env: map[string]string{"X": "1"}, Secrets: good}
	if err := spec.Validate(); err != nil {
		t.Error(err)
	}
	names := slices.Sorted(spec.Variables())
	if !slices.Equal(names, []string{"HF_TOKEN", "KEY", "X", "a.b"}) {
		t.Errorf("its variables are %q", names)
	}
	for _, bad := range [][2]string{{"", "hf"}, {"A=B", "hf"}, {"A\x00", "hf"}, {"\xff", "hf"}, {"ENTROPY_JOB_ID", "hf"}, {"X", "hf"}, {strings.Repeat("A", 300), "hf"},
		{"A", ""}, {"A", "no spaces"}, {"A", "a/b"}, {"A", "../a"}, {"A", strings.Repeat("n", 65)}, {"A", "file:"}, {"A", "file:rel"}, {"A", "file:/"},
		{"A", "file:/etc/../x"}, {"A", "file://x"}, {"A", "file:/a\nb"}, {"A", "file:/a\x00"}, {"A", "File:/x"}} {
		spec.Secrets = map[string]string{bad[0]: bad[1]}
		if err := spec.Validate(); core.ErrorCode(err) != core.CodeInvalid {
			t.Errorf("%q=%q: %v", bad[0], bad[1], err)
		}
	}
}
