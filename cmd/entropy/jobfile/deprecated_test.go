package jobfile_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/cmd/entropy/jobfile"
)

// MaxNodes and MaxDepth are the limits that Read enforces.
func TestLimits(t *testing.T) {
	_, err := jobfile.Read("job.yaml", strings.NewReader(laughs()))
	want := fmt.Sprintf("more than %d values or more than %d levels", jobfile.MaxNodes, jobfile.MaxDepth)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}
