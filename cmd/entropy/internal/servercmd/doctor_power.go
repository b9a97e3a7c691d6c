package servercmd

import (
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// examinePower reports workers that have stopped taking jobs on their own, for example after a power loss. It also
// reports workers whose UPS or battery monitoring fails.
func examinePower(workers []entropy.WorkerInfo) (out []finding) {
	for i := range workers {
		w := &workers[i]
		if w.State != jobs.WorkerAlive {
			continue
		}
		if w.Evacuating != "" {
			out = append(out,
				finding{"power", levelWarn, fmt.Sprintf("worker %s takes no jobs: %s", w.ID, w.Evacuating), "it takes jobs again by itself when that reason ends"})
		}
		for _, warning := range w.Warnings {
			out = append(out, finding{"power", levelWarn, fmt.Sprintf("worker %s: %s", w.ID, warning),
				"check that source on the worker's host, and the worker's --ups and --battery flags"})
		}
	}
	return out
}
