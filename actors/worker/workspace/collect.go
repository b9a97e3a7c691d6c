package workspace

import (
	"context"
	"os"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/pristine"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/files/collect"
)

type (
	// Wanted says which files of a run to collect.
	Wanted = collect.Wanted
	// Found is what was collected.
	Found = collect.Found
)

// ErrMissing marks the errors of [Collect] that another run would end with, too.
var ErrMissing = collect.ErrMissing

// Collect finds the files that a run left and computes their digests. The error is
// [ErrMissing] when a requested file is not there; what was found is returned with it.
func Collect(ctx context.Context, w Wanted) (Found, error) { return collect.Find(ctx, w) }

// Gather completes the exit of a run with the files that it left in the directories of w.
// An error means that ctx ended; the exit is then unchanged.
func Gather(ctx context.Context, x *spool.Exit, spec *entropy.JobSpec, w Wanted) (err error) {
	if len(spec.Artifacts) == 0 && !w.Written && w.Artifacts != "" && pristine.Empty(w.Artifacts) {
		return context.Cause(ctx) // most runs leave nothing, and this check is cheaper than a search
	}
	x.Files, err = collect.Gather(ctx, &x.Completion, spec, w)
	return err
}

// Open opens an artifact's content for upload. A name that leaves its root is refused.
func Open(file spool.File) (*os.File, error) { return collect.Open(file) }

// LeftOut tells the owner of a job which files are not among its artifacts, and why.
func LeftOut(names []string, why string) string { return collect.LeftOut(names, why) }
