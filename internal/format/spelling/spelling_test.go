package spelling_test

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/format/spelling"
)

func TestClosest(t *testing.T) {
	known := []string{"restart_job", "restart_pod", "run", "s3_copy"}
	for word, want := range map[string]string{
		"restrat_job": "restart_job", "restart_jo": "restart_job", "restart_jod": "restart_job", "s3copy": "s3_copy",
		"ran": "run", "xyz": "", "": "", "something_else": "",
	} {
		if got := spelling.Closest(word, known); got != want {
			t.Errorf("of %q %q is closest, want %q", word, got, want)
		}
	}
}
