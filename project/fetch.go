package project

import (
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/changes"
)

// Fetch writes into dir what a finished job, or the members of an array, wrote in their project. It waits for files in
// transit, and replaces only files that the user has not edited; the job's versions of the others go to
// job-NUMBER.files. It returns the paths that it wrote, relative to dir, and notes for the user. If some changes are
// unavailable, it writes the others and also returns an error.
//
// For a job with Spec.Here, "" means the directory that it was submitted from, which requires that the caller submitted it
// on this host. If the job ran in that directory, there is nothing to fetch.
func Fetch(ctx context.Context, service entropy.Service, id entropy.JobID, dir string) (paths, notes []string, err error) {
	j, err := service.Job(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	notef := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	paths, err = changes.Fetch(ctx, service, j, dir, changes.Observer{Notef: notef})
	return paths, notes, err
}
