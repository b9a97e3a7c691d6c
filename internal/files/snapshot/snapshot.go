// Package snapshot lists and hashes a local directory in the format of package tree, and uploads the content that the
// control plane does not have yet.
package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/checkout"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// What to do with a link that points outside a project.
const (
	Ship = "ship" // upload its target in its place
	Keep = "keep" // keep the link, for workers that have the same path
)

// Options configures a snapshot.
type Options struct {
	// Links maps the path of a symlink that leaves the project to Ship or Keep. The key "" sets the default.
	Links map[string]string
	// CacheDir is where the hashes of unchanged files are cached; "" disables the cache.
	CacheDir string
	// JobOutput lists the output files of the calling job, which are excluded from a project.
	JobOutput []fs.FileInfo
	// NoIgnoreFiles disables a project's .gitignore and .entropyignore files.
	NoIgnoreFiles bool
	// Omit holds the paths of files to exclude. A directory that contains only such files is excluded too.
	Omit map[string]bool
	// Fetched lists the files that came from earlier jobs. Like those that Git tracks, they are included even if Git ignores them.
	Fetched []string
	// Edited reports whether a fetched file no longer has the job's content. It is required with Fetched.
	Edited func(ctx context.Context, name string) bool
	// Here means that the copy stands in for the user's directory. It has the ignored directories as empty ones.
	Here bool

	limit int // overrides the maximum number of entries, for tests
}

func (o *Options) maxEntries() int { return cmp.Or(o.limit, jobs.MaxTreeEntries) }

// Snapshot is the listing of a local directory, to be hashed and uploaded.
type Snapshot struct {
	Dir   string   // absolute
	Notes []string // warnings for the user
	// Differences says how the copy differs from the directory, other than by [Snapshot.Omissions]. Without
	// [Options.Here], they are among the notes.
	Differences []string

	omissions
	timed    bool   // the tree has modification times
	git      string // see [entropy.Tree.Git]
	manifest tree.Manifest
	sources  []source // one for each entry
	members  [][]int  // the entries in each blob
	hashes   *hashCache
	cacheDir string       // see [Options]
	held     atomic.Int64 // the total size of the file contents held in sources
}

// maxHeld is how many bytes of small files stay in memory between hashing and uploading.
const maxHeld = 128 << 20

// maxNotes bounds Snapshot.Notes.
const maxNotes = 10

func (s *Snapshot) notef(format string, args ...any) {
	switch {
	case len(s.Notes) < maxNotes:
		s.Notes = append(s.Notes, fmt.Sprintf(format, args...))
	case len(s.Notes) == maxNotes:
		s.Notes = append(s.Notes, "more notes like these are not shown")
	}
}

// differf records a difference between the copy and the directory.
func (w *walker) differf(format string, args ...any) {
	if !w.options.Here {
		w.notef(format, args...)
	} else if len(w.Differences) < maxLiterals {
		w.Differences = append(w.Differences, fmt.Sprintf(format, args...))
	} else if len(w.Differences) == maxLiterals {
		w.Differences = append(w.Differences, "more differences like these are not shown")
	}
}

// Project lists a project directory. It omits ignored files, .git and installed environments.
func Project(ctx context.Context, dir string, o Options) (*Snapshot, error) {
	return list(ctx, dir, o, true)
}

// Input lists an input directory. It omits ignored files and .git. Symlinks to files, and symlinks that point outside the
// directory, are replaced by their targets.
func Input(ctx context.Context, dir string, o Options) (*Snapshot, error) {
	return list(ctx, dir, o, false)
}

func list(ctx context.Context, dir string, o Options, project bool) (*Snapshot, error) {
	for name, choice := range o.Links {
		if choice != Ship && choice != Keep {
			return nil, invalid("invalid choice %q for the link %q: use ship or keep", choice, name)
		}
	}
	abs, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	root, err := filepath.EvalSymlinks(abs)
	if err != nil {
		return nil, err
	}
	if !isDir(root) {
		return nil, invalid("%s is not a directory", dir)
	}
	s := &Snapshot{Dir: abs, timed: project, cacheDir: o.CacheDir, hashes: newHashCache(o.CacheDir, root)}
	if project {
		s.git = checkout.Describe(ctx, root)
	}
	w := &walker{Snapshot: s, ctx: ctx, options: o, project: project, chosen: map[string]bool{}}
	top := place{local: root, root: root}
	if !o.NoIgnoreFiles {
		w.omissions = newOmissions()
		if top.rules, w.prefix, err = inheritedRules(root); err != nil {
			return nil, err
		}
		if !project {
			top.rules = top.rules.forInput()
		}
	}
	if err := w.walk(top); err != nil {
		return nil, err
	}
	err = w.checkLinks()
	w.noteOmissions()
	return w.Snapshot, err
}

// Entries returns the snapshot's entries. File hashes are set by Hash. The caller may change modes before calling Tree.
func (s *Snapshot) Entries() []tree.Entry { return s.manifest.Entries }

// Totals returns the number of files and their bytes.
func (s *Snapshot) Totals() (files int, size int64) { return s.manifest.Totals() }

// Hash reads the files that have changed since they were last hashed, and packs the small ones. It fails as
// [Snapshot.CheckDecided] does, so no undecided directory is uploaded.
func (s *Snapshot) Hash(ctx context.Context) error {
	if err := s.CheckDecided(); err != nil {
		return err
	}
	s.hashes.load()
	entries := s.manifest.Entries
	err := tree.Parallel(ctx, len(entries), runtime.GOMAXPROCS(0), func(ctx context.Context, i int) (err error) {
		if entries[i].Kind == tree.File {
			err = s.hashFile(ctx, &entries[i], &s.sources[i])
		}
		return err
	})
	if err != nil {
		return err
	}
	s.pack()
	err = tree.Parallel(ctx, len(s.members), runtime.GOMAXPROCS(0), func(_ context.Context, i int) error { return s.hashPack(i) })
	if err == nil {
		s.hashes.save()
	}
	return err
}

// hashFile completes a file's entry. If a project's file has changed since it was listed, it is taken as it is now.
func (s *Snapshot) hashFile(ctx context.Context, e *tree.Entry, from *source) (err error) {
	if from.generated {
		e.SHA256, e.Modified = tree.Sum(from.content), from.stamp.modified
		return nil
	}
	e.SHA256, err = s.hashes.ofFile(from.stamp, func() (string, error) {
		sum, content, err := from.hash(ctx)
		if err = from.checkUnchanged(err); err == nil && s.held.Add(int64(len(content))) <= maxHeld {
			from.content = content
		}
		return sum, err
	})
	if from.mayGrow && entropy.ErrorCode(err) == entropy.CodeInvalid {
		e.SHA256, err = from.hashGrowing(ctx)
	}
	e.Size, e.Modified = from.stamp.size, from.stamp.modified
	return err
}

// GrowthNotes returns a warning about the files that were being written while they were read. Call it after the upload.
func (s *Snapshot) GrowthNotes() []string {
	var files []string
	for i, e := range s.manifest.Entries {
		if s.sources[i].grew {
			files = append(files, e.Path+" ("+human.Size(e.Size)+")")
		}
	}
	if len(files) == 0 {
		return nil
	}
	return []string{"warning: files that are still being written are shipped at the size that they had: " + human.Some(files, 3)}
}

// HashFile returns the SHA-256 of a standalone regular file as it is now. info may be out of date.
func HashFile(ctx context.Context, local string, info os.FileInfo, cacheDir string) (string, error) {
	if info.Size() < tree.LargeFile {
		cacheDir = "" // hashing a small file is as fast as reading the cache
	}
	info, err := Stat(local)
	if err != nil {
		return "", err
	}
	hashes := newHashCache(cacheDir, local)
	hashes.load()
	defer hashes.save()
	from := &source{local: local, stamp: stampOf(local, info)}
	return hashes.ofFile(from.stamp, func() (string, error) {
		sum, _, err := from.hash(ctx)
		return sum, from.checkUnchanged(err)
	})
}

// pack assigns each file to a blob.
func (s *Snapshot) pack() {
	m := &s.manifest
	m.Blobs, s.members = nil, nil
	for i := range m.Entries {
		m.Entries[i].Blob = -1
	}
	s.packFetched()
	var packer tree.Packer
	open := -1
	for i := range m.Entries {
		switch e := &m.Entries[i]; {
		case e.Kind != tree.File || e.Size == 0 || e.Blob >= 0:
		case e.Size >= tree.LargeFile:
			s.addToBlob(s.addBlob(e.SHA256), i)
		default:
			if packer.Add(e) == 0 {
				open = s.addBlob("")
			}
			s.addToBlob(open, i)
		}
	}
}

func (s *Snapshot) addToBlob(blob, entry int) {
	b, e := &s.manifest.Blobs[blob], &s.manifest.Entries[entry]
	e.Blob, e.Offset = blob, b.Size
	b.Size += e.Size
	s.members[blob] = append(s.members[blob], entry)
}

func (s *Snapshot) addBlob(sum string) int {
	s.manifest.Blobs, s.members = append(s.manifest.Blobs, tree.Blob{SHA256: sum}), append(s.members, nil)
	return len(s.members) - 1
}

func (s *Snapshot) hashPack(i int) (err error) {
	blob := &s.manifest.Blobs[i]
	if len(s.members[i]) == 1 {
		blob.SHA256 = s.manifest.Entries[s.members[i][0]].SHA256
		return nil
	}
	var sums []byte
	for _, k := range s.members[i] {
		sums = append(sums, s.manifest.Entries[k].SHA256...)
	}
	blob.SHA256, err = s.hashes.of(tree.Sum(sums), func() (string, error) {
		content, err := s.packContent(i)
		return tree.Sum(content), err
	})
	return err
}

func (s *Snapshot) packContent(i int) (content []byte, err error) {
	content = make([]byte, 0, s.manifest.Blobs[i].Size)
	for _, k := range s.members[i] {
		if content, err = s.sources[k].appendTo(content, s.manifest.Entries[k].SHA256); err != nil {
			return nil, err
		}
	}
	return content, nil
}

// Tree returns the reference to the snapshot for a job's spec, and the blobs to upload for it. Call Hash first.
func (s *Snapshot) Tree() (entropy.Tree, []Blob, error) {
	text := s.manifest.Encode()
	t := entropy.Tree{Path: filepath.Base(s.Dir), SHA256: tree.Sum(text), Git: s.git}
	if len(text) > tree.MaxManifest {
		return t, nil, entropy.Errorf(entropy.CodeTooLarge, "the list of files in %s is larger than %d MiB; pack some into an archive", s.Dir, tree.MaxManifest>>20)
	}
	t.Files, t.Size = s.Totals()
	blobs := []Blob{{SHA256: t.SHA256, Size: int64(len(text)), Local: s.Dir, content: func() ([]byte, error) { return text, nil }}}
	for i, b := range s.manifest.Blobs {
		blob := Blob{SHA256: b.SHA256, Size: b.Size, Files: len(s.members[i]), Local: s.sources[s.members[i][0]].local}
		if blob.Files > 1 || s.sources[s.members[i][0]].generated {
			blob.Local, blob.content = s.Dir, func() ([]byte, error) { return s.packContent(i) }
		} else {
			blob.source = &s.sources[s.members[i][0]]
		}
		blobs = append(blobs, blob)
	}
	if s.timed {
		times := s.manifest.EncodeTimes()
		t.Times = tree.Sum(times)
		blobs = append(blobs, Blob{SHA256: t.Times, Size: int64(len(times)), Local: s.Dir, content: func() ([]byte, error) { return times, nil }})
	}
	return t, blobs, nil
}

// Blob is content to upload.
type Blob struct {
	SHA256 string
	Size   int64
	Files  int    // number of files in it
	Local  string // the local file or directory that the blob was made from

	Open io.ReaderAt // if not nil, it has the content, and Local only names it

	content func() ([]byte, error) // if nil, the content is read from Local
	source  *source                // set if Local is a file of a snapshot
}

// with calls f with the blob's content.
func (b *Blob) with(f func(io.ReadSeeker) error) error {
	if b.Open != nil {
		return f(io.NewSectionReader(b.Open, 0, b.Size))
	}
	if b.content != nil {
		content, err := b.content()
		if err != nil {
			return err
		}
		return f(bytes.NewReader(content))
	}
	file, err := os.Open(b.Local)
	if err != nil {
		return invalid("cannot upload an input: %v", err)
	}
	defer file.Close()
	switch info, err := file.Stat(); {
	case err == nil && info.Size() > b.Size && b.source != nil && b.source.mayGrow:
		b.source.grew = true // the control plane verifies the hash
	case err != nil || info.Size() != b.Size:
		return changed(b.Local)
	}
	return f(io.NewSectionReader(file, 0, b.Size))
}
