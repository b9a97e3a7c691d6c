package worker

import (
	"context"

	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// fetchStart returns the layer that a job's working directory starts with. That is its project and, for a batch or --here job,
// the changes of its earlier attempts and its dependencies.
func (n *Node) fetchStart(ctx context.Context, a *jobs.Assignment) (workspace.Layer, func(), error) {
	if !shipped.HasPredecessors(a) {
		return n.fetchProject(ctx, a.Spec.Project)
	}
	results, err := n.jobResults(ctx, a)
	start, err := startOf(&results, err)
	if err == nil && start != nil {
		err = jobcopy.Start.Write(n.dirOf(a).Path(), start)
	}
	switch {
	case err != nil:
		return "", nil, err
	case start == nil || start.Tree == nil:
		return n.fetchProject(ctx, a.Spec.Project)
	}
	return n.cache.Tree(ctx, tree.Sum(start.Tree), func() ([]byte, error) { return start.Tree, nil }, n.openBlob)
}
