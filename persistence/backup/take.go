package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// Config says what is backed up, and where to. Dir and Place are required.
type Config struct {
	Dir     string // the data directory of a control plane, which may be at work
	Journal string // the name of the journal in it; "" means journal.db
	Place   string // a directory, or s3://BUCKET/PREFIX
	// Keep is how many backups are kept there; older ones are removed. 0 means all.
	Keep int
	// Without are the paths below Dir that are left out: what can be made anew.
	Without []string
	Version string
	// Progress is told now and then how much was read. Nil means that nobody is.
	Progress func(bytes int64)
	Now      func() time.Time // nil means time.Now
}

// Result says what a backup took.
type Result struct {
	Info
	Place   string           `json:"place"`
	Took    entropy.Duration `json:"took"`
	Files   int              `json:"files"`
	Bytes   int64            `json:"bytes"`   // of all files
	Stored  int64            `json:"stored"`  // of what was not there yet, compressed
	Removed int              `json:"removed"` // older backups
}

// The sizes of blobs. The pieces of a database are small, since a change touches one page
// here and there.
const (
	databasePiece = 1 << 20
	filePiece     = 8 << 20
	packed        = 1 << 20 // smaller files share blobs
)

// Take makes a backup.
func Take(ctx context.Context, conf Config) (r Result, err error) {
	if conf.Now == nil {
		conf.Now = time.Now
	}
	conf.Journal = cmp.Or(conf.Journal, "journal.db")
	if conf.Dir, err = filepath.Abs(conf.Dir); err != nil {
		return r, err
	}
	t, err := openTarget(conf.Place)
	if err != nil {
		return r, err
	}
	if d, ok := t.(directory); ok && strings.HasPrefix(string(d)+"/", conf.Dir+"/") {
		return r, entropy.Errorf(entropy.CodeInvalid, "%s is inside the data directory, so the backup would be lost with the data", conf.Place).WithHint("choose a destination on another disk or machine")
	}
	start := time.Now()
	if r.Info, err = about(ctx, &conf); err != nil {
		return r, err
	}
	r.Place = conf.Place
	if err := claim(ctx, t, r.ClusterID); err != nil {
		return r, err
	}
	names, err := lists(ctx, t)
	if err != nil {
		return r, err
	}
	for at := r.At; slices.Contains(names, listName(r.Name)); { // two within a second
		at = at.Add(time.Second)
		r.Name = at.Format(stamp)
	}
	w, err := newTaking(ctx, &conf, t, &r)
	if err != nil {
		return r, err
	}
	if len(names) > 0 {
		w.remember(names[len(names)-1])
	}
	if err := w.run(); err != nil {
		return r, err
	}
	r.Removed, err = prune(ctx, t, conf.Keep)
	r.Took = entropy.Duration(time.Since(start).Round(time.Millisecond))
	return r, err
}

// about says what a backup that begins now will be.
func about(ctx context.Context, conf *Config) (info Info, err error) {
	j, err := journal.OpenReader(ctx, filepath.Join(conf.Dir, conf.Journal))
	if err != nil {
		return info, err
	}
	defer j.Close() //nolint:errcheck // it was only read
	page, err := j.Events(ctx, entropy.EventFilter{Latest: true})
	if err != nil {
		return info, err
	}
	host, _ := os.Hostname() // for people only
	info = Info{At: conf.Now().UTC().Truncate(time.Millisecond), ClusterID: j.ClusterID(), Position: page.Next.String(), Host: host, Version: conf.Version}
	info.Name = info.At.Format(stamp)
	return info, nil
}

// taking is a backup that is being made.
type taking struct {
	ctx    context.Context
	conf   *Config
	to     target
	result *Result
	before map[string]*entry // the files of the last backup
	stored map[string]bool   // blobs that are there

	list    bytes.Buffer
	listed  *zstd.Encoder
	lines   *json.Encoder
	squeeze *zstd.Encoder
	pack    []byte   // of small files
	waiting []*entry // for the pack to be stored
}

func newTaking(ctx context.Context, conf *Config, to target, r *Result) (*taking, error) {
	w := &taking{ctx: ctx, conf: conf, to: to, result: r, before: make(map[string]*entry), stored: make(map[string]bool)}
	var err1, err2 error
	w.listed, err1 = zstd.NewWriter(&w.list)
	w.squeeze, err2 = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	w.lines = json.NewEncoder(w.listed)
	return w, errors.Join(err1, err2)
}

// remember learns what the last backup has. A damaged list counts for nothing, and a file
// whose content has gone from the place is stored again.
func (w *taking) remember(name string) {
	blobs, _ := w.to.list(w.ctx, blobFolder) // what is not listed is stored again
	slices.Sort(blobs)
	_, err := readList(w.ctx, w.to, name, func(e *entry) error {
		w.before[e.Path] = e
		for _, p := range e.Parts {
			if !w.stored[p.Blob] && entropy.ValidSHA256(p.Blob) {
				_, w.stored[p.Blob] = slices.BinarySearch(blobs, blobName(p.Blob))
			}
			if !w.stored[p.Blob] {
				delete(w.before, e.Path)
			}
		}
		return nil
	})
	if err != nil {
		clear(w.before)
		clear(w.stored)
	}
}

// run takes the ledger before the journal, so that it has nothing that the journal lacks. It
// looks for the other files only then, so that it finds all that the journal names.
func (w *taking) run() error {
	if err := w.lines.Encode(line{Info: &w.result.Info}); err != nil {
		return err
	}
	for _, find := range []func() ([]string, error){w.conf.mainFiles, w.conf.otherFiles} {
		files, err := find()
		for i := 0; i < len(files) && err == nil; i++ {
			err = cmp.Or(w.file(files[i]), w.ctx.Err())
		}
		if err != nil {
			return err
		}
	}
	if err := w.flush(); err != nil {
		return err
	}
	if err := errors.Join(w.lines.Encode(line{End: &w.result.Files}), w.listed.Close(), w.to.settle(w.ctx)); err != nil {
		return err
	}
	return errors.Join(w.to.put(w.ctx, listName(w.result.Name), w.list.Bytes()), w.to.settle(w.ctx))
}

// isMain reports whether a file is the journal, or a database beside it.
func (c *Config) isMain(rel string) bool {
	return rel == c.Journal || filepath.Dir(rel) == "." && strings.HasSuffix(rel, ".db")
}

// mainFiles returns the databases beside the journal, and then the journal.
func (c *Config) mainFiles() (files []string, err error) {
	entries, err := os.ReadDir(c.Dir)
	for _, e := range entries {
		if rel := e.Name(); e.Type().IsRegular() && c.isMain(rel) && rel != c.Journal && !slices.Contains(c.Without, rel) {
			files = append(files, rel)
		}
	}
	return append(files, c.Journal), err
}

// otherFiles returns the other files of the directory, which may be a symbolic link.
func (c *Config) otherFiles() (files []string, err error) {
	err = fs.WalkDir(os.DirFS(c.Dir), ".", func(rel string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist) && rel != ".": // it has gone meanwhile
		case err != nil:
			return unreadable(err)
		case slices.Contains(c.Without, rel):
			if e.IsDir() {
				return fs.SkipDir
			}
		case e.Type().IsRegular() && !c.isMain(rel) && !strings.HasSuffix(rel, "-wal") && !strings.HasSuffix(rel, "-shm"):
			files = append(files, rel)
		}
		return nil
	})
	return files, err
}

// file stores what of a file is not there yet, and notes it.
func (w *taking) file(rel string) error {
	name := filepath.Join(w.conf.Dir, rel)
	if is, err := isDatabase(name); err != nil || is {
		if err != nil {
			return unreadable(err)
		}
		return w.database(name, filepath.ToSlash(rel))
	}
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it has gone meanwhile
	}
	if err != nil {
		return unreadable(err)
	}
	defer f.Close() //nolint:errcheck // it was only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	e := &entry{Path: filepath.ToSlash(rel), Mode: uint32(info.Mode().Perm()), Size: info.Size(), Changed: info.ModTime().UnixNano()}
	if old := w.before[e.Path]; old != nil && !old.Database && old.Size == e.Size && old.Changed == e.Changed {
		e.Parts = old.Parts
		return w.note(e)
	}
	if e.Size < packed {
		return w.small(e, f)
	}
	return w.pieces(e, f, filePiece)
}

func unreadable(err error) error {
	return entropy.Errorf(entropy.CodeInvalid, "cannot read a file in the data directory: %v", err).WithHint("run entropy backup as the account that runs the control plane")
}

func (w *taking) database(name, rel string) (err error) {
	d, err := openDatabase(w.ctx, name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	return w.pieces(&entry{Path: rel, Mode: 0o600, Size: d.size, Database: true}, d, databasePiece)
}

// pieces stores a file in blobs of its own.
func (w *taking) pieces(e *entry, r io.ReaderAt, size int64) error {
	buf := make([]byte, min(size, e.Size))
	for off := int64(0); off < e.Size; {
		if err := w.ctx.Err(); err != nil {
			return err
		}
		n, err := r.ReadAt(buf[:min(size, e.Size-off)], off)
		if n == 0 && errors.Is(err, io.EOF) {
			e.Size = off // it was cut meanwhile
			break
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read %s: %w", e.Path, err)
		}
		sum, err := w.blob(buf[:n])
		if err != nil {
			return err
		}
		e.Parts = append(e.Parts, part{Blob: sum, Len: int64(n)})
		off += int64(n)
		w.read(int64(n))
	}
	return w.note(e)
}

// small puts a file into the pack, and has it noted when that is stored.
func (w *taking) small(e *entry, f io.Reader) error {
	off := len(w.pack)
	b, err := io.ReadAll(io.LimitReader(f, e.Size)) // what is added meanwhile is for the next backup
	if err != nil {
		return fmt.Errorf("read %s: %w", e.Path, err)
	}
	w.pack = append(w.pack, b...)
	e.Size = int64(len(b))
	if e.Size > 0 {
		e.Parts = []part{{Off: int64(off), Len: e.Size}}
	}
	w.waiting = append(w.waiting, e)
	w.read(e.Size)
	if len(w.pack) >= filePiece {
		return w.flush()
	}
	return nil
}

// flush stores the pack and notes the files in it.
func (w *taking) flush() error {
	if len(w.waiting) == 0 {
		return nil
	}
	sum := ""
	if len(w.pack) > 0 {
		var err error
		if sum, err = w.blob(w.pack); err != nil {
			return err
		}
	}
	for _, e := range w.waiting {
		for i := range e.Parts {
			e.Parts[i].Blob = sum
		}
		if err := w.note(e); err != nil {
			return err
		}
	}
	w.pack, w.waiting = w.pack[:0], w.waiting[:0]
	return nil
}

func (w *taking) note(e *entry) error {
	w.result.Files++
	w.result.Bytes += e.Size
	return w.lines.Encode(line{File: e})
}

func (w *taking) read(n int64) {
	if w.conf.Progress != nil {
		w.conf.Progress(n)
	}
}

// blob stores content that is not there yet and returns its name.
func (w *taking) blob(content []byte) (string, error) {
	digest := sha256.Sum256(content)
	sum := hex.EncodeToString(digest[:])
	if w.stored[sum] {
		return sum, nil
	}
	small := w.squeeze.EncodeAll(content, nil)
	if err := w.to.put(w.ctx, blobName(sum), small); err != nil {
		return "", err
	}
	w.stored[sum] = true
	w.result.Stored += int64(len(small))
	return sum, nil
}
