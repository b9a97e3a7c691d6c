package fleet

import (
	"fmt"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves J-9: a GPU is taken out of service only if jobs fail on it that succeed on other GPUs.
func TestSuspects(t *testing.T) {
	var s Suspects
	n := 0
	// ends finishes one job per word of runs ("a!" fails on GPU a), and returns the GPU taken out of service.
	ends := func(command, runs string) (found string) {
		for _, w := range strings.Fields(runs) {
			n++
			uuid, failed := strings.CutSuffix(w, "!")
			j := &entropy.Job{ID: entropy.JobID(fmt.Sprint("j", n)), Spec: entropy.JobSpec{Command: strings.Fields(command + fmt.Sprint(" --seed ", n))}}
			d, why := s.Ended(j, &jobs.Lease{WorkerID: "w", GPUs: []jobs.GPUShare{{UUID: uuid}}}, failed)
			if why != "" {
				found += d.UUID + " "
			}
		}
		return found
	}
	for _, c := range []struct{ command, runs, want string }{
		{"python bad.py", "a! b! a! a! b! a! a!", ""}, // it fails everywhere
		{"python train.py", "c! c! c c! c!", ""},      // the failures are not consecutive
		{"python train.py", "c! d d", "c "},           // now they are, and the job succeeds on another GPU
		{"python train.py", "c! c!", ""},              // the count restarts when the GPU returns to service
		{"python train.py", "c!", "c "},
		{"sh -c python only.py", "e! e! e! e!", ""}, // it ran nowhere else
	} {
		if got := ends(c.command, c.runs); got != c.want {
			t.Errorf("%s %s: set aside %q, want %q", c.command, c.runs, got, c.want)
		}
	}
}
