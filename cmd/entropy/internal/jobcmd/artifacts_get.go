package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
)

// downloadArtifacts writes the named artifacts, or all of them, into dir and prints their paths. Unlike a fetch, it
// replaces whatever is there.
func downloadArtifacts(ctx context.Context, a *cli.App, service cli.Client, dir string, all []jobFiles, names []string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create output directory: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("open output directory: %w", err)
	}
	defer root.Close()
	var files []download.File
	var paths []string
	var size int64
	var problem error
	for _, l := range all {
		for i, f := range l.files {
			switch name := path.Join(l.folder, f.Name); {
			case len(names) > 0 && !slices.Contains(names, f.Name):
			case download.CheckName(name) != nil:
				problem = errors.Join(problem, fmt.Errorf("write %s: %w", name, download.CheckName(name)))
			case !jobs.LocalPath(f.Name) || !filepath.IsLocal(name):
				problem = cmp.Or(problem, error(entropy.Errorf(entropy.CodeInvalid, "artifact %q would be written outside the output directory", f.Name)))
			case isDownloaded(ctx, root, name, &f):
				problem = cmp.Or(problem, printFile(a, dir, name, &f))
			default:
				files = append(files, download.File{Artifact: f, From: download.Source{Job: l.job, Attempt: l.attempt},
					Blob: download.Blob{Name: f.Name, Size: f.Size, Index: i}, Dir: path.Dir(name)})
				paths, size = append(paths, name), size+f.Size
			}
		}
	}
	bar, shared := a.NewLoggedProgress("downloaded", len(files), size), cli.IsTerminal(a.Stdout)
	defer bar.Clear()
	c := &download.Client{Service: service, Patience: a.NewPatience(cli.WatchPatience), Progress: bar.Add, Warn: func(err error) {
		bar.Clear()
		a.Notef("%s", cli.Printable(err.Error()))
	}}
	err = c.Files(ctx, root, files, func(i int, d *download.Draft) error {
		if err := d.MoveTo(paths[i]); err != nil {
			return err
		}
		if shared {
			bar.Clear()
		}
		return printFile(a, dir, paths[i], &files[i].Artifact)
	})
	return errors.Join(err, problem)
}

// isDownloaded reports whether a large file is already in its place, and gives it the artifact's mode.
func isDownloaded(ctx context.Context, root *os.Root, name string, f *entropy.Artifact) bool {
	const worthChecking = 1 << 20
	if f.Size < worthChecking {
		return false
	}
	info, err := root.Lstat(name)
	if err != nil || !info.Mode().IsRegular() || info.Size() != f.Size {
		return false
	}
	sum, err := snapshot.HashFile(ctx, filepath.Join(root.Name(), name), info, "")
	return err == nil && sum == f.SHA256 && (f.Mode == 0 || root.Chmod(name, os.FileMode(f.Mode).Perm()) == nil)
}

// printFile prints the path of a file that was written into dir. In JSON, it adds the fields of an artifact, if f is one.
func printFile(a *cli.App, dir, name string, f *entropy.Artifact) error {
	done := struct {
		*entropy.Artifact
		Path string `json:"path"`
	}{f, filepath.Join(dir, filepath.FromSlash(name))}
	return a.One(done, func() error { return a.Printf("%s\n", cli.Printable(done.Path)) })
}
