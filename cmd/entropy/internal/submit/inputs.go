package submit

import (
	"context"
	"errors"
	"io"
	"math"
	"path/filepath"
	"slices"
	"sync/atomic"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// inputFile is a local file or directory that is uploaded with a job.
type inputFile struct {
	local string
	open  io.ReaderAt // set for standard input, which has no path
	entropy.Input

	dir     *snapshot.Snapshot // set for a directory uploaded as a tree; Input then has only a path
	project bool               // the tree is the job's project, and has no path
	blobs   []snapshot.Blob    // the tree's content, set by Describe
	entry   *tree.Entry        // set for a file inside a tree; see Files.inTree

	differences *differences // set for the project of a --here job
}

// Files are the local files and directories of one or more jobs.
type Files []inputFile

// Describe sets the inputs of a spec, and its project if there is one.
func (files Files) Describe(spec *entropy.JobSpec) (err error) {
	spec.Inputs, spec.InputTrees = nil, nil
	for i := range files {
		f := &files[i]
		if f.dir == nil {
			spec.Inputs = append(spec.Inputs, f.Input)
			continue
		}
		var t entropy.Tree
		if t, f.blobs, err = f.dir.Tree(); err != nil {
			return err
		}
		if f.differences != nil {
			f.differences.Project = t.SHA256
		}
		if f.project {
			spec.Project = &t
		} else {
			spec.InputTrees = append(spec.InputTrees, t)
		}
	}
	return nil
}

// makeExecutable makes the input with the given local path executable in the job, regardless of its local mode.
func (files Files) makeExecutable(path string) {
	abs, err := filepath.Abs(path)
	for i := range files {
		if err == nil && path != "" && files[i].local == abs {
			files[i].makeExecutable()
		}
		if name := PathBelow(files[i].local, path); files[i].project && name != "" {
			if f := files[i : i+1].inTree(name); f != nil {
				f.makeExecutable()
			}
		}
	}
}

func (f *inputFile) makeExecutable() {
	if f.Mode |= 0o500; f.entry != nil {
		f.entry.Mode |= 0o500
	}
}

// maxListed is the largest number of entries for which an input directory is listed file by file in the job's spec.
// Workers of all versions support that form. A larger directory is uploaded as a single [entropy.Tree].
const maxListed = 32

// gatherInputs finds and hashes the files at paths. Each file or directory keeps its base name. Directories are
// included recursively, with their empty subdirectories.
func gatherInputs(ctx context.Context, paths []string) (Files, error) {
	if slices.Contains(paths, "") {
		return nil, cli.Usagef("--input needs a path, but it is empty").
			WithHint("if it comes from a shell variable, check that the variable is set; use . for the current directory")
	}
	var files Files
	for _, p := range paths {
		more, err := gatherInput(ctx, p)
		if err != nil {
			return nil, localError(ctx, "--input", p, err)
		}
		if files = append(files, more...); len(files) > jobs.MaxInputs {
			return nil, cli.Usagef("too many input files: the limit is %d", jobs.MaxInputs).WithHint("pack them into an archive and upload that")
		}
	}
	return files, nil
}

// localError converts an error from reading a local path to a usage error.
func localError(ctx context.Context, flag, path string, err error) error {
	if e, own := errors.AsType[*entropy.Error](err); own {
		usage := cli.Usagef("%s: %s", flag, e.Message)
		usage.Hint = e.Hint
		return usage
	}
	if ctx.Err() != nil {
		return err
	}
	return cli.Usagef("%s %s: %v", flag, path, err).WithHint("give a readable file or directory on this machine")
}

func gatherInput(ctx context.Context, path string) (Files, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	name := filepath.Base(abs)
	info, err := snapshot.Stat(abs)
	switch {
	case err != nil:
		return nil, err
	case !utf8.ValidString(name):
		return nil, snapshot.NotUTF8(abs)
	case info.IsDir():
		return gatherDir(ctx, abs, name)
	case !info.Mode().IsRegular():
		return nil, cli.Usagef("%s is not a regular file or a directory", abs)
	}
	sum, err := snapshot.HashFile(ctx, abs, info, snapshot.DefaultCacheDir())
	return Files{{local: abs, Path: name, SHA256: sum, Size: info.Size(), Mode: uint32(info.Mode().Perm())}}, err
}

func gatherDir(ctx context.Context, abs, name string) (files Files, err error) {
	s, err := snapshot.Input(ctx, abs, snapshot.Options{CacheDir: snapshot.DefaultCacheDir()})
	if err == nil {
		err = s.Hash(ctx)
	}
	if err != nil {
		return nil, err
	}
	entries := s.Entries()
	if len(entries) > maxListed || slices.ContainsFunc(entries, func(e tree.Entry) bool { return e.Kind == tree.Link }) {
		return Files{{local: abs, dir: s, Path: name}}, nil
	}
	if len(entries) == 0 {
		return Files{{local: abs, Path: name, Dir: true}}, nil
	}
	for i, e := range entries {
		in := entropy.Input{Path: name + "/" + e.Path, SHA256: e.SHA256, Size: e.Size, Mode: e.Mode, Dir: e.Kind == tree.Dir}
		if hasChild := i+1 < len(entries) && filepath.Dir(entries[i+1].Path) == filepath.Clean(e.Path); !hasChild {
			files = append(files, inputFile{local: filepath.Join(abs, filepath.FromSlash(e.Path)), Input: in})
		}
	}
	return files, nil
}

// Upload uploads the content that the control plane does not have yet. Identical content is sent once. A large upload that
// has begun waits through an outage for [cli.WatchPatience].
func (files Files) Upload(ctx context.Context, a *cli.App, service cli.Client, p *retry.Patience) error {
	var blobs []snapshot.Blob
	for i := range files {
		if f := &files[i]; f.dir == nil && !f.Dir {
			blobs = append(blobs, snapshot.Blob{SHA256: f.SHA256, Size: f.Size, Files: 1, Local: f.local, Open: f.open})
		} else {
			blobs = append(blobs, f.blobs...)
		}
		if f := &files[i]; f.differences != nil {
			f.differences.save(a)
		} else if f.dir != nil && !f.project {
			for _, note := range f.dir.Notes {
				a.Remarkf("input %s: %s", f.Path, note)
			}
		}
	}
	if a.PrintRemarks(); len(blobs) == 0 {
		return nil
	}
	defer files.noteGrowth(a)
	limit := p.Limit
	defer func() { p.Limit = limit }()
	leastLeft := int64(math.MaxInt64)
	return p.Do(ctx, func() (err error) {
		missing, err := snapshot.Missing(ctx, service, blobs)
		if err != nil || len(missing) == 0 {
			return err
		}

		blobs = missing
		count, size := 0, int64(0)
		for i := range missing {
			count, size = count+missing[i].Files, size+missing[i].Size
		}
		bar := a.NewLoggedProgress("uploaded", count, size)
		defer bar.Clear()
		var sent atomic.Int64 // includes what earlier tries have stored
		err = snapshot.Upload(ctx, service, missing, func(files, bytes int64) {
			sent.Add(bytes)
			bar.Add(files, bytes)
		})
		if !retry.Unanswered(err) { // a full disk, for example
			p.Limit = limit
		} else if sent.Load() >= tree.LargeFile && limit > 0 {
			p.Limit = max(limit, cli.WatchPatience)
		}
		if left := size - sent.Load(); left < leastLeft { // this try got further than any before, so reset the retry limit
			leastLeft = left
			p.OK()
		}
		return err
	})
}

// noteGrowth names the project's files that were being written during the upload.
func (files Files) noteGrowth(a *cli.App) {
	if i := slices.IndexFunc(files, func(f inputFile) bool { return f.project }); i >= 0 {
		for _, note := range files[i].dir.GrowthNotes() {
			a.Notef("%s", cli.Printable(note))
		}
	}
}
