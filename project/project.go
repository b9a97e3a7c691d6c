// Package project uploads a local directory, so that jobs can run in it or take it as an input.
//
// tree, _, err := project.Upload(ctx, client, ".", project.Options{}) spec := entropy.JobSpec{Project: tree, Setup:
// &entropy.Setup{Command: "requirements.txt"}, Command: []string{"python", "train.py"}}
//
// Only content that the control plane lacks is sent, so calling Upload again resumes a failed upload.
package project

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
)

// The ways to handle a symbolic link that points outside the project.
const (
	Ship = snapshot.Ship // replace the link with its target
	Keep = snapshot.Keep // keep the link, for workers that have the same path
)

// Options configures an upload. The zero value is valid.
type Options struct {
	// Links maps the path of each symbolic link that points outside the project to Ship or Keep. The key "" sets the
	// default. The upload fails if no entry applies to such a link.
	Links map[string]string
	// Progress is called from several goroutines with the files and bytes that have just been sent.
	Progress func(files, bytes int64)
}

// Upload stores a directory for [entropy.JobSpec.Project]. It leaves out .git, installed Python environments and ignored
// files. It fails if Git ignores files on which no .entropyignore has decided, and the error's hint has the lines to add.
// The notes tell users what else was left out.
func Upload(ctx context.Context, service entropy.Service, dir string, o Options) (tree *entropy.Tree, notes []string, err error) {
	return upload(ctx, service, dir, o, listProject)
}

func listProject(ctx context.Context, dir string, o snapshot.Options) (*snapshot.Snapshot, error) {
	o.Fetched, o.Omit = changes.Fetched(dir)
	o.Edited = changes.Edited(dir)
	return snapshot.Project(ctx, dir, o)
}

// UploadInput stores a directory for [entropy.JobSpec.InputTrees]. It treats .git and ignored files as Upload does.
func UploadInput(ctx context.Context, service entropy.Service, dir string, o Options) (tree *entropy.Tree, notes []string, err error) {
	return upload(ctx, service, dir, o, snapshot.Input)
}

type lister func(context.Context, string, snapshot.Options) (*snapshot.Snapshot, error)

func upload(ctx context.Context, service entropy.Service, dir string, o Options, list lister) (*entropy.Tree, []string, error) {
	s, err := list(ctx, dir, snapshot.Options{Links: o.Links, CacheDir: snapshot.DefaultCacheDir()})
	if err != nil {
		return nil, nil, err
	}
	if err := s.Hash(ctx); err != nil {
		return nil, nil, err
	}
	tree, blobs, err := s.Tree()
	if err == nil {
		blobs, err = snapshot.Missing(ctx, service, blobs)
	}
	if err == nil {
		err = snapshot.Upload(ctx, service, blobs, o.Progress)
	}
	if err != nil {
		return nil, nil, err
	}
	return &tree, append(s.Notes, s.GrowthNotes()...), nil
}
