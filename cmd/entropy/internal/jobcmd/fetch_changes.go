package jobcmd

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// restoreTimes gives fetched files the modification times that they had in the job. It is the last
// step of a fetch, so those times also show that the fetch was complete.
func restoreTimes(dir string, files []shipped.Entry) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, e := range files {
		if e.Modified != 0 {
			_ = root.Chtimes(filepath.FromSlash(e.Path), time.Time{}, time.Unix(0, e.Modified)) // some file systems refuse
		}
	}
	return nil
}

// ChangedSinceFetch returns the entries of a finished batch job that the user has
// changed or deleted in dir. It returns none unless dir shows that the job was fetched there.
func ChangedSinceFetch(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job, dir string) ([]shipped.Entry, error) {
	store := batchStore{a, service}
	jobs, err := store.current(ctx, j)
	if err != nil {
		return nil, err
	}
	for _, member := range jobs {
		if fetched, err := store.wasFetched(ctx, member, dir); !fetched {
			return nil, err
		}
	}
	merged, err := store.merge(ctx, jobs)
	if err != nil {
		return nil, err
	}
	state, _ := merged.Result()
	return slices.DeleteFunc(state.Entries, func(e shipped.Entry) bool { return !userChanged(ctx, dir, &e) }), nil
}

// userChanged reports whether dir differs from how fetching an entry has left it.
func userChanged(ctx context.Context, dir string, e *shipped.Entry) bool {
	switch {
	case e.Kind == shipped.Gone: // a fetch deletes nothing
		info, err := os.Lstat(filepath.Join(dir, filepath.FromSlash(e.Path)))
		return err == nil && info.ModTime().After(e.At)
	case e.Kind == tree.Link && !staysInside(e), localEntry(ctx, dir, e.AsidePath()) != nil: // it never took its place here
		return false
	}
	local := localEntry(ctx, dir, e.Path)
	return local == nil || local.Version() != e.Version()
}

// wasFetched reports whether dir has a file of a job's last attempt, with its exact time.
func (s batchStore) wasFetched(ctx context.Context, j *entropy.Job, dir string) (bool, error) {
	saved, _ := shipped.LastSaved(j)
	if saved == nil || saved.EndedAt == nil || j.FilesDeletedAt != nil {
		return false, nil
	}
	merged, err := s.merge(ctx, []*entropy.Job{j})
	if err != nil {
		return false, err
	}
	state, _ := merged.Result()
	return slices.ContainsFunc(state.Entries, func(e shipped.Entry) bool {
		if e.Kind != tree.File || !e.At.Equal(*saved.EndedAt) || e.Modified < j.CreatedAt.UnixNano() { // as from an archive
			return false
		}
		info, err := os.Lstat(filepath.Join(dir, filepath.FromSlash(e.Path)))
		return err == nil && info.ModTime().UnixMicro() == e.Modified/1000 && !userChanged(ctx, dir, &e)
	}), nil
}
