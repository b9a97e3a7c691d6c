package workspace

import (
	"context"
	"os"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/pristine"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/files/collect"
)

// Wanted selects the files of a run to collect.
type Wanted = collect.Wanted

// Gather adds the artifacts in the directories of w to a run's exit. An error means that ctx ended; the exit is then
// unchanged.
func Gather(ctx context.Context, x *spool.Exit, spec *entropy.JobSpec, w Wanted) (err error) {
	if len(spec.Artifacts) == 0 && w.Artifacts != "" && pristine.Empty(w.Artifacts) {
		return context.Cause(ctx) // most runs leave nothing, and this check is cheaper than a search
	}
	x.Files, err = collect.Gather(ctx, &x.Completion, spec, w, nil)
	return err
}

// Open opens an artifact's content for upload. It refuses a path that escapes its root directory.
func Open(file spool.File) (*os.File, error) { return collect.Open(file) }

// LeftOut returns a note that lists the files omitted from a job's artifacts, and the reason.
func LeftOut(names []string, why string) string { return collect.LeftOut(names, why) }
