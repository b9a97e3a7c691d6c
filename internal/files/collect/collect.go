// Package collect finds the files that a job's run produced, and adds them to its completion as artifacts. Workers and
// entropytest use it.
package collect

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Wanted selects the files of a run to collect.
type Wanted struct {
	Workdir   string            // the working directory
	Artifacts string            // the artifact directory, which is collected in full; need not exist
	Inputs    string            // the input directory, which symlinks may point into; "" means none
	Names     map[string]string // maps the container paths of these directories to host paths
	Globs     []string          // patterns to match in the working and artifact directories; see jobs.ArtifactPatterns
	// Given lists the inputs that were in the working directory when the run began. Wildcards skip those whose content
	// is unchanged.
	Given []entropy.Input
	// Placed is a file system timestamp taken before the run (the workspace's Stamp). Wildcards match an input written
	// after that time, even if its content is unchanged. Zero means that only the content counts.
	Placed time.Time

	// Since is the run's start time, for a shared working directory. Artifacts that have not changed since then are
	// listed in a note. Zero disables the note.
	Since time.Time
	// Failed means that the run did not succeed, so missing files are not an error.
	Failed bool
	// Shared means that other members of the job may produce files that this one lacks. They are listed in
	// Found.Unmatched instead of causing an error.
	Shared bool
	// MaxBytes limits the total size of the files; 0 means no limit. Files that do not fit are skipped.
	MaxBytes int64
	// Unhashed leaves the artifacts' SHA256 empty, so that the search takes no longer for large files.
	Unhashed bool
}

// File is the local location of an artifact's content. It is stored in the spool.
type File struct {
	Root string `json:"root"` // the directory that Name must not escape
	Name string `json:"name"` // slash-separated, below Root

	Needed bool `json:"needed,omitempty"` // it is the only match of a pattern, so the job cannot succeed without it
	Theirs bool `json:"theirs,omitempty"` // it must be read with the permissions of the run's account
}

// Found is the result of [Find].
type Found struct {
	Artifacts []entropy.Artifact
	Files     []File   // the location of each artifact, in the same order
	Notes     []string // messages for the user about skipped files
	Unmatched []string // with Wanted.Shared: the exact names and the globs that matched nothing
}

// Find finds a run's artifacts and computes their digests.
//
// It skips, with a note, anything that cannot be stored, such as a pipe, a symlink that escapes the directories, or a
// name that is not UTF-8. If an exact name or a glob matches nothing, it returns the files that it found and a
// user-facing error that wraps [ErrMissing]. A [StorageFault] is an error too, but another attempt may succeed.
// If ctx ends, it returns the context's cause.
func Find(ctx context.Context, w Wanted) (Found, error) {
	c := &collector{caller: ctx, want: w, seen: map[string]int{}, hits: map[int]bool{}, hashed: map[File]entropy.Artifact{}}
	c.beginSearch()
	defer c.close()
	c.inputs = make(map[string]*entropy.Input, len(w.Given))
	for i := range w.Given {
		c.inputs[w.Given[i].Path] = &w.Given[i]
	}
	if err := c.open(); err != nil {
		return Found{}, err
	}
	if c.artifacts != nil {
		c.tree(c.artifacts, ".", ".")
	}
	var missing []string
	for _, g := range w.Globs {
		missing = append(missing, c.glob(g)...)
	}
	if ctx.Err() != nil {
		return Found{}, context.Cause(ctx)
	}
	if c.shortage != nil {
		return Found{}, c.shortage
	}
	found := Found{Artifacts: c.list, Files: c.files, Notes: c.notes(), Unmatched: c.unmatched}
	if c.limit != nil {
		text := "the search for artifacts is incomplete: " + c.limit.Error()
		if !w.Failed {
			return found, &missingError{text}
		}
		found.Notes = append(found.Notes, text)
	}
	if w.Failed && c.over > 0 {
		found.Notes = append(found.Notes, fmt.Sprintf("%d files were not kept: the limit is %d", c.over, jobs.MaxJobArtifacts))
	}
	if w.Failed {
		return found, nil
	}
	if c.fault != nil {
		return found, c.fault
	}
	if w.Shared && len(missing) == len(c.unmatched) {
		missing = nil
	}
	if c.over > 0 {
		missing = append(missing, fmt.Sprintf("the job has more than %d artifacts; pack them into an archive", jobs.MaxJobArtifacts))
	}
	if len(missing) > 0 {
		return found, &missingError{strings.Join(missing, "; ")}
	}
	return found, nil
}

// ErrMissing means that [Find] could not collect the requested files. A rerun would fail the same way.
var ErrMissing = errors.New("artifacts are missing")

type missingError struct{ text string }

func (e *missingError) Error() string { return e.text }
func (e *missingError) Unwrap() error { return ErrMissing }

type collector struct {
	caller context.Context
	ctx    context.Context // of the current search; see beginSearch
	stop   context.CancelFunc
	limit  error // the first limit that a search reached

	want      Wanted
	workdir   *place // nil if it does not exist
	artifacts *place
	places    []*place

	list  []entropy.Artifact
	files []File
	seen  map[string]int // maps each artifact's name to its index
	bytes int64
	over  int // the number of files in excess of the limit
	names int // the total length of the artifacts' names, in bytes

	hashed   map[File]entropy.Artifact // digests by location, because several symlinks may lead to one file
	hits     map[int]bool              // the artifacts that the pattern has matched
	visited  map[visit]bool            // directories already visited for the current pattern
	path     []File                    // stack of the directories being walked, to detect cycles
	followed int                       // number of directory symlinks followed

	visitedSize, skippedSize int // see remember

	wild   bool                      // the current pattern has wildcards
	given  int                       // number of unchanged inputs that wildcards skipped
	inputs map[string]*entropy.Input // Wanted.Given by name

	unmatched []string // names and globs that matched nothing
	shortage  error    // a resource shortage that may have left the list incomplete
	fault     error    // the first storage fault
	skipped   []skippedFile
	old       []string // names of files that were there before the run
	buf       []byte
}

// cannotRead records that a file was skipped because of a read error, and notes whether the error is a resource
// shortage or a storage fault.
func (c *collector) cannotRead(name string, err error) {
	if isShortage(err) {
		c.shortage = err
	}
	if c.fault == nil && StorageFault(err) {
		c.fault = fmt.Errorf("cannot read the artifact %q: %s", name, reasonOf(err))
	}
	c.leaveOut(name, reasonOf(err))
}

// Shortage reports whether a file is unreadable only because the host is out of a resource, such as file descriptors.
func Shortage(err error) bool { return isShortage(err) }

// StorageFault reports whether a file is unreadable because of its disk or mount, and not because of how the job left it.
func StorageFault(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) &&
		!slices.Contains([]syscall.Errno{syscall.ELOOP, syscall.ENOTDIR, syscall.EISDIR, syscall.ENAMETOOLONG, syscall.EINVAL}, errno)
}

// place is a directory that artifacts may come from.
type place struct {
	dir  string // with symlinks resolved
	root *os.Root
}

// open opens the run's directories from which artifacts may be collected.
func (c *collector) open() error {
	for _, p := range []struct {
		dir string
		at  **place
	}{{c.want.Workdir, &c.workdir}, {c.want.Artifacts, &c.artifacts}, {c.want.Inputs, nil}} {
		if p.dir == "" {
			continue
		}
		at, err := openPlace(p.dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("cannot open %s to look for artifacts: %w", p.dir, err)
		}
		c.places = append(c.places, at)
		if p.at != nil {
			*p.at = at
		}
	}
	return nil
}

// beginSearch starts the search for one pattern or directory. A limit ends only that search.
func (c *collector) beginSearch() {
	if c.stop != nil {
		c.stop()
	}
	c.ctx, c.stop = context.WithCancel(c.caller)
}

func (c *collector) close() {
	c.stop()
	for _, p := range c.places {
		p.root.Close()
	}
}

// add hashes one file and records it as an artifact, to be uploaded later from the same location.
// Symlinks in rel must be resolved.
func (c *collector) add(at *place, rel, name string) {
	if c.ctx.Err() != nil {
		return
	}
	file := File{Root: at.dir, Name: rel}
	i, twice := c.seen[name]
	if twice {
		c.hits[i] = true
		if at := c.files[i]; at.Root == file.Root && at.Name == file.Name {
			return
		}
	}
	if !twice && (len(c.list) == jobs.MaxJobArtifacts || c.names+len(name) > maxNames) {
		c.over++
		return
	}
	a, changed, err := c.digest(at, rel, file, c.want.Unhashed)
	switch {
	case c.ctx.Err() != nil:
		return
	case err != nil:
		c.cannotRead(name, err)
		return
	}
	a.Name = name
	if twice {
		if c.list[i].SHA256 != a.SHA256 || a.SHA256 == "" {
			c.leaveOut(name, "ENTROPY_ARTIFACT_DIR has a file with the same name, which was kept instead")
		}
		return
	}
	if c.bytes += a.Size; c.want.MaxBytes > 0 && c.bytes > c.want.MaxBytes {
		c.bytes -= a.Size
		c.leaveOut(name, fmt.Sprintf("at most %d MiB are kept", c.want.MaxBytes>>20))
		return
	}
	if at == c.workdir && changed.Before(c.want.Since) {
		c.old = append(c.old, name)
	}
	c.seen[name], c.hits[len(c.list)] = len(c.list), true
	c.names += len(name)
	c.list, c.files = append(c.list, a), append(c.files, file)
}

// maxNames bounds the names of all artifacts together, in bytes: a completion has
// to fit into a request.
const maxNames = service.MaxRequest / 4

// digest hashes a file up to its current size, so that it finishes even if the file keeps growing.
// It also returns the file's ctime. For statOnly, see Wanted.Unhashed.
func (c *collector) digest(at *place, rel string, file File, statOnly bool) (a entropy.Artifact, changed time.Time, err error) {
	if a, ok := c.hashed[file]; ok {
		return a, c.want.Since, nil
	}
	f, fi, err := openRegular(at.root, rel)
	if err != nil {
		return a, changed, err
	}
	defer f.Close()
	if mode := uint32(fi.Mode().Perm()); mode != 0o644 {
		a.Mode = mode
	}
	if statOnly {
		a.Size = fi.Size()
		return a, changedAt(fi), nil
	}
	if size := int(min(fi.Size(), 256<<10)); len(c.buf) < size {
		c.buf = make([]byte, max(size, 2*len(c.buf)))
	}
	h := sha256.New()
	for a.Size < fi.Size() && c.ctx.Err() == nil {
		n, err := f.Read(c.buf[:min(int64(len(c.buf)), fi.Size()-a.Size)])
		h.Write(c.buf[:n])
		a.Size += int64(n)
		if err == io.EOF {
			break
		}
		if err != nil {
			return a, changed, err
		}
	}
	a.SHA256 = hex.EncodeToString(h.Sum(nil))
	c.hashed[file] = a
	return a, changedAt(fi), nil
}

// Hash returns the SHA-256 of the next size bytes of r. It stops when ctx ends.
func Hash(ctx context.Context, r io.Reader, size int64) (string, error) {
	const step = 8 << 20
	h := sha256.New()
	for ; size > 0; size -= step {
		if _, err := io.CopyN(h, r, min(size, step)); err != nil || ctx.Err() != nil {
			return "", errors.Join(err, ctx.Err())
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// openRegular opens a regular file. It rejects FIFOs, which could block, and devices.
func openRegular(root *os.Root, name string) (*os.File, fs.FileInfo, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	fi, err := f.Stat()
	if err == nil && !fi.Mode().IsRegular() {
		err = errors.New("it is not a regular file")
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, fi, nil
}

// Open opens an artifact's content for upload. It refuses a path that escapes its root directory.
func Open(file File) (*os.File, error) {
	root, err := os.OpenRoot(file.Root)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, _, err := openRegular(root, file.Name)
	return f, err
}
