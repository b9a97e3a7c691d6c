// Package collect finds the files that a run left, and adds them to its completion as artifacts.
// Workers and entropytest use it.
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
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Wanted says which files of a run to collect.
type Wanted struct {
	Workdir   string            // the working directory
	Artifacts string            // the artifact directory, whose every file is wanted; need not exist
	Inputs    string            // the inputs, which links may lead to; "" means none
	Names     map[string]string // how the run called these directories, if it ran in a container
	Globs     []string          // what is wanted of the working directory and the artifact directory; see entropy.ArtifactPatterns
	// Written wants every file of the working directory that is not given.
	Written bool
	// Given are the inputs that lay in the working directory when the run began. A
	// wildcard does not take one that has its content still.
	Given []entropy.Input
	// Placed is from the workspace's Stamp. A wildcard takes a given file that was written after it,
	// whatever its content. Zero means that only the content counts.
	Placed time.Time

	// Since is when the run began, for a working directory that others use as well:
	// a file that did not change after it is pointed out. Zero points out none.
	Since time.Time
	// Failed says that the run did not succeed: that a file is missing is no news.
	Failed bool
	// Shared says that other members may leave what this one does not. It is listed in Found.Unmatched.
	Shared bool
	// MaxBytes bounds the files together; 0 means no bound. What is beyond it is left out.
	MaxBytes int64
}

// File is where the content of an artifact lies on this machine. The spool stores it.
type File struct {
	Root string `json:"root"` // directory that the name must not leave
	Name string `json:"name"` // slash-separated, below Root

	Needed bool `json:"needed,omitempty"` // it alone is what a glob was left with: no success without it
	Theirs bool `json:"theirs,omitempty"` // it is read with the rights of the run's account
}

// Found is what was collected.
type Found struct {
	Artifacts []entropy.Artifact
	Files     []File   // where the content of each artifact lies
	Notes     []string // what was left out and why, for the job's owner
	Unmatched []string // with Wanted.Shared: the exact names and the globs that matched nothing
}

// Find finds the files that a run left and computes their digests.
//
// What cannot be kept, such as a pipe, a link that leads out of the directories, or
// a name that is not UTF-8, is left out and noted. The error, for people, is
// [ErrMissing] when something is not there that was asked for: a file by its exact
// name, or every file of a glob. What was found is returned with it. If ctx ends, its cause is returned.
func Find(ctx context.Context, w Wanted) (Found, error) {
	c := &collector{ctx: ctx, want: w, seen: map[string]int{}, hits: map[int]bool{}, hashed: map[File]entropy.Artifact{}}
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
	if w.Written && c.workdir != nil {
		c.wild = true
		c.tree(c.workdir, ".", ".")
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
	if w.Failed && c.over > 0 {
		found.Notes = append(found.Notes, fmt.Sprintf("%d files were not kept: the limit is %d", c.over, entropy.MaxJobArtifacts))
	}
	if w.Failed {
		return found, nil
	}
	if w.Shared && len(missing) == len(c.unmatched) {
		missing = nil
	}
	if c.over > 0 {
		missing = append(missing, fmt.Sprintf("the job has more than %d artifacts; pack them into an archive", entropy.MaxJobArtifacts))
	}
	if len(missing) > 0 {
		return found, &missingError{strings.Join(missing, "; ")}
	}
	return found, nil
}

// ErrMissing is what the errors of [Find] are that another run would end with, too.
var ErrMissing = errors.New("artifacts are missing")

type missingError struct{ text string }

func (e *missingError) Error() string { return e.text }
func (e *missingError) Unwrap() error { return ErrMissing }

type collector struct {
	ctx       context.Context
	want      Wanted
	workdir   *place // nil if it does not exist
	artifacts *place
	places    []*place

	list  []entropy.Artifact
	files []File
	seen  map[string]int // by name, the index of the artifact
	bytes int64
	over  int // files beyond the number that is allowed
	names int // bytes of the artifacts' names

	hashed   map[File]entropy.Artifact // by where the content lies: links make many names of one file
	hits     map[int]bool              // the artifacts that the pattern has matched
	visited  map[visit]bool            // by the pattern that is being matched
	path     []File                    // the directories that are being read, each in the one before
	followed int                       // links to directories

	wild   bool                      // what is taken was matched by a wildcard
	given  int                       // inputs that it did not take
	inputs map[string]*entropy.Input // Wanted.Given by name

	unmatched []string // names and globs that matched nothing
	shortage  error    // the worker ran out of something, so the list may be incomplete
	odd       []oddity
	old       []string // names of files that were there before the run
	buf       []byte
}

// cannotRead leaves out a file that cannot be read.
func (c *collector) cannotRead(name string, err error) {
	if isShortage(err) {
		c.shortage = err
	}
	c.leaveOut(name, reasonOf(err))
}

// place is a directory that artifacts may come from.
type place struct {
	dir  string // without links
	root *os.Root
}

// open opens the directories.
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

func (c *collector) close() {
	for _, p := range c.places {
		p.root.Close()
	}
}

// add takes one file, which lies at rel without links: it is hashed now, and
// uploaded later from where it lies.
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
	if !twice && (len(c.list) == entropy.MaxJobArtifacts || c.names+len(name) > maxNames) {
		c.over++
		return
	}
	a, changed, err := c.digest(at, rel, file)
	switch {
	case c.ctx.Err() != nil:
		return
	case err != nil:
		c.cannotRead(name, err)
		return
	}
	a.Name = name
	if twice {
		if c.list[i].SHA256 != a.SHA256 {
			c.leaveOut(name, "ENTROPY_ARTIFACT_DIR has a file with the same name, which was kept instead")
		}
		return
	}
	if c.bytes += a.Size; c.want.MaxBytes > 0 && c.bytes > c.want.MaxBytes {
		c.bytes -= a.Size
		c.leaveOut(name, fmt.Sprintf("at most %d MiB are kept for a canceled job", c.want.MaxBytes>>20))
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
const maxNames = entropy.MaxRequest / 4

// digest hashes a file up to its present size, so that one that still grows comes
// to an end. Changed is when its content or its inode changed last.
func (c *collector) digest(at *place, rel string, file File) (a entropy.Artifact, changed time.Time, err error) {
	if a, ok := c.hashed[file]; ok {
		return a, c.want.Since, nil
	}
	f, fi, err := openRegular(at.root, rel)
	if err != nil {
		return a, changed, err
	}
	defer f.Close()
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
	if mode := uint32(fi.Mode().Perm()); mode != 0o644 {
		a.Mode = mode
	}
	a.SHA256 = hex.EncodeToString(h.Sum(nil))
	c.hashed[file] = a
	return a, changedAt(fi), nil
}

// openRegular opens a file that must be a regular one: a FIFO would block, a
// device might do anything.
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

// Open opens an artifact's content for upload. A name that leaves its root is refused.
func Open(file File) (*os.File, error) {
	root, err := os.OpenRoot(file.Root)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	f, _, err := openRegular(root, file.Name)
	return f, err
}
