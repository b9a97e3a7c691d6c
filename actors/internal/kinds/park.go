package kinds

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// parkAtOnce bounds the actors in one transaction.
const parkAtOnce = 256

// ParkActors upgrades the named actors that a journal of format 13 or earlier has left queued, leased or lost. Their
// uncommitted turns run again. Call it before anything else reads the jobs.
func ParkActors(ctx context.Context, read jobdir.Journal, write Journal, now time.Time) error {
	var filters []entropy.JobFilter
	if err := read.Documents(ctx, jobs.KindActorKind, func(d core.Document) error {
		filters = append(filters, actorsOf(d.(*jobs.ActorKind)))
		return nil
	}); err != nil {
		return err
	}
	var ids []entropy.JobID
	for _, f := range filters {
		f.States = []entropy.State{entropy.Pending, entropy.Assigned, entropy.Running, entropy.Lost}
		for j, err := range pages.Jobs(ctx, read.Jobs, f) {
			if err != nil {
				return err
			}
			if j.Spec.Named != nil {
				ids = append(ids, j.ID)
			}
		}
	}
	for some := range slices.Chunk(ids, parkAtOnce) {
		changes := make([]core.Change, len(some))
		for i, id := range some {
			j, err := read.Job(ctx, id)
			if err == nil {
				changes[i], err = park(j, now)
			}
			if err != nil {
				return err
			}
		}
		if _, err := write.Append(ctx, changes...); err != nil {
			return err
		}
	}
	return nil
}

func park(j *entropy.Job, now time.Time) (core.Change, error) {
	d, err := j.Decide(jobs.Park{}, now)
	change := core.Change{Entity: core.Entity(entropy.KindJob, string(j.ID)), Expected: j.Version, Before: j, Events: make([]entropy.Event, len(d.Events))}
	for i := 0; i < len(d.Events) && err == nil; i++ {
		change.Events[i], err = d.Events[i].Envelope()
	}
	if err == nil {
		change.State, err = j.Next(d.Events)
	}
	return change, err
}
