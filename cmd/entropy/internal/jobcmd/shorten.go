package jobcmd

import (
	"context"

	"github.com/entropy-fabric/entropy"
)

// wholeIDs puts the whole ID in the place of each that may be shortened, so that answers
// can be told apart by it.
func wholeIDs(ctx context.Context, service entropy.Service, ids []entropy.JobID) error {
	for i, id := range ids {
		if _, _, short := entropy.Shortened(string(id)); !short {
			continue
		}
		j, err := service.Job(ctx, id)
		if err != nil {
			return err
		}
		ids[i] = j.ID
	}
	return nil
}

// wholeAfter does the same for the jobs that a spec waits for.
func wholeAfter(ctx context.Context, service entropy.Service, after []entropy.Dependency) error {
	for i := range after {
		id := []entropy.JobID{after[i].Job}
		if err := wholeIDs(ctx, service, id); err != nil {
			return err
		}
		after[i].Job = id[0]
	}
	return nil
}
