package worker

import (
	"log/slog"
	"os"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/collect"
)

// cacheResult adds a successful job's uploaded artifacts to the cache, for the jobs that take them as inputs. Call it
// before the result is reported, and the returned function afterward.
func (n *Node) cacheResult(r *result) (finish func()) {
	x := &r.exit
	if x.Completion.Outcome != jobs.OutcomeSucceeded || len(x.Files) == 0 || onlyPoolResult(x.Completion.Artifacts) {
		return func() {}
	}
	disposable := n.workspaceOf(r).Path()
	if x.Changes { // the workspace is still to be read, and may be kept for the user
		disposable = ""
	}
	return n.cacheFiles(r, x.Completion.Artifacts, disposable, func(i int) (*os.File, error) { return x.Open(i, workspace.Open) })
}

// onlyPoolResult reports whether the files are just the value that a pool's call has returned, which no job takes as an input.
func onlyPoolResult(files []entropy.Artifact) bool {
	return len(files) == 1 && files[0].Name == changes.PoolResult
}

// cacheChanges adds the large files of a job's delivered changes to the cache, because the next job from that directory
// ships them. Call it before the workspace is removed, and the returned function afterward.
func (n *Node) cacheChanges(r *result, v jobs.Verdict) (finish func()) {
	if v != jobs.VerdictAccepted || r.delivery.Delivery.Problem != "" || len(r.largeChanges) == 0 {
		return func() {}
	}
	dir, files := n.workspaceOf(r), r.largeChanges
	return n.cacheFiles(r, files, dir.Path(), func(i int) (*os.File, error) {
		return collect.Open(collect.File{Root: dir.Scratch(), Name: files[i].Name})
	})
}

func (n *Node) cacheFiles(r *result, files []entropy.Artifact, disposable string, open func(i int) (*os.File, error)) (finish func()) {
	job, verify := r.exit.Completion.JobID, n.cache.Adopt(files, disposable, open)
	return func() {
		if err := verify(n.life); err != nil {
			n.log.Debug("a result was not cached", slog.String("job_id", string(job)), slog.Any("error", err))
		}
	}
}
