package changes

import (
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// recovery finds out whether results that were fetched earlier can be fetched again.
type recovery struct {
	*remote
	jobs map[entropy.JobID]map[[2]string]string // the command, by path and version
}

// command returns the command that fetches a result again, or "" if that is not certain to work.
func (r *recovery) command(ctx context.Context, name string, f fetched) string {
	if r.jobs == nil {
		r.jobs = map[entropy.JobID]map[[2]string]string{}
	}
	if r.jobs[f.from] == nil {
		r.jobs[f.from] = r.load(ctx, f.from)
	}
	return r.jobs[f.from][[2]string{name, f.version}]
}

// load ignores errors, after which the caller keeps a local copy.
func (r *recovery) load(ctx context.Context, id entropy.JobID) map[[2]string]string {
	commands := map[[2]string]string{}
	j, err := r.service.Job(ctx, id)
	if err != nil {
		return commands
	}
	for _, t := range current(j) {
		for _, d := range t.Deliveries {
			if d.Changes == nil || d.Recovered {
				continue
			}
			text := fmt.Sprintf("entropy fetch %s -O DIR", ref(j))
			m, err := r.reader(ctx).Manifest(id, d.Changes.SHA256)
			for i := 0; err == nil && i < len(m.Entries); i++ {
				e := shipped.FromTree(&m.Entries[i], m.Blobs)
				commands[[2]string{e.Path, versionOf(&e)}] = text
			}
		}
	}
	return commands
}
