package changes

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Decline keeps a batch or --here job from inheriting the files that the user fetched into dir, and then changed or deleted. To the
// control plane, a deleted or reverted file looks like one that was never fetched. If they are too many for a spec, it
// declines none, and returns their number.
func Decline(ctx context.Context, service entropy.Service, spec *entropy.JobSpec, dir string) (tooMany int, _ error) {
	if len(predecessors(spec)) == 0 {
		return 0, nil
	}
	d, err := OpenDirectory(dir)
	if err != nil {
		return 0, err
	}
	defer d.root.Close()
	var changed []shipped.Entry
	for name, f := range d.record.latest {
		if _, job, _ := strings.Cut(f.owner, "-"); cmp.Or(d.version(ctx, name), deleted) != f.version {
			changed = append(changed, shipped.Entry{Kind: tree.File, Path: name, SHA256: f.version, Writer: job, At: time.UnixMilli(f.ended)})
		}
	}
	if len(changed) > shipped.MaxDeclined { // dropping the files of unrelated jobs costs requests, so do it only for a long list
		chain, err := chainOf(ctx, service, spec)
		if err != nil {
			return 0, err
		}
		changed = slices.DeleteFunc(changed, func(e shipped.Entry) bool { return !chain[e.Writer] })
	}
	if len(changed) > shipped.MaxDeclined {
		return len(changed), nil
	}
	marks := make([]string, len(changed))
	for i := range changed {
		marks[i] = changed[i].Mark()
	}
	slices.Sort(marks)
	if spec.Here != nil {
		spec.Here.Declined = strings.Join(marks, " ")
	} else if len(marks) > 0 {
		spec.Batch.Variables[shipped.DeclinedVariable] = strings.Join(marks, " ")
	}
	return 0, nil
}

// chainOf returns the names of the jobs whose files a job may inherit.
func chainOf(ctx context.Context, service entropy.Service, spec *entropy.JobSpec) (map[string]bool, error) {
	names, seen := map[string]bool{}, map[entropy.JobID]bool{}
	for queue := predecessors(spec); len(queue) > 0; queue = queue[1:] {
		if seen[queue[0]] {
			continue
		}
		seen[queue[0]] = true
		up, err := service.Job(ctx, queue[0])
		if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
			return nil, err
		}
		if err != nil || !shipped.SameDirectory(spec, &up.Spec) {
			continue
		}
		jobs, _, err := members(ctx, service, up)
		if err != nil {
			return nil, err
		}
		for _, j := range jobs {
			names[shipped.Name(j)], queue = true, append(queue, predecessors(&j.Spec)...)
		}
	}
	return names, nil
}
