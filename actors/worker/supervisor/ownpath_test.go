package supervisor

import (
	"slices"
	"strings"
	"testing"
)

func TestContainerPaths(t *testing.T) {
	for args, want := range map[string]string{"": "/entropy", "-v /a:/data/:ro": "/data", "-v/a:/data": "/data",
		`--mount=type=bind,src=/a,"dst=/data"`: "/data", "--volumes-from=x": "/"} {
		if got := containerPaths(strings.Fields(args)); !slices.Contains(got, want) {
			t.Errorf("%q: got %v, want it to contain %s", args, got, want)
		}
	}
}
