package checkpoint

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/transfer"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// errDamaged marks a checkpoint that no worker will ever be able to restore.
var errDamaged = errors.New("damaged")

// Restore downloads a checkpoint into restored/ before the job starts. It tries the given checkpoints in order and uses
// the first that is intact. If none is, the attempt starts without one. The note describes the outcome for users, and
// is empty if there was nothing to restore. An error, such as CodeDiskFull or one from the control plane, means that a
// retry or another worker may succeed.
func Restore(ctx context.Context, conf Config, remote jobs.CheckpointService, from []jobs.Checkpoint) (note string, err error) {
	d := conf.Dir
	keeps := conf.Partial != ""
	conf.Partial = cmp.Or(conf.Partial, d.staging())
	defer func() {
		if _, interrupted := errors.AsType[fetchError](err); keeps && interrupted {
			_ = os.Chtimes(conf.Partial, time.Time{}, time.Now()) // for the caller that expires it
		} else {
			_ = removeTree(conf.Partial) // the next restore removes any leftovers
		}
	}()
	if err := errors.Join(d.remove(restoredDir), os.RemoveAll(d.origin())); err != nil {
		return "", err
	}
	var notes []string
	for i := range from {
		c := &from[i]
		m, err := restore(ctx, conf, remote, c)
		if err == nil {
			if err := atomicfile.WriteJSON(d.base(), base{Manifest: m}, 0o600); err != nil {
				return "", localFault(err)
			}
			if err := os.Rename(filepath.Join(conf.Partial, c.Manifest.SHA256), d.restored()); err != nil {
				return "", localFault(err)
			}
			origin := reasons.Checkpoint(c.Seq, c.Attempt).String()
			if err := os.WriteFile(d.origin(), []byte(origin), 0o600); err != nil {
				return "", localFault(err)
			}
			notes = append(notes, fmt.Sprintf("restored checkpoint %s (%d bytes)", origin, c.Size))
			return strings.Join(notes, "; "), nil
		}
		if !errors.Is(err, errDamaged) {
			return "", err
		}
		notes = append(notes, fmt.Sprintf("checkpoint %d of attempt %d cannot be restored: %v", c.Seq, c.Attempt, err))
	}
	if len(notes) > 0 {
		notes = append(notes, "nothing was restored")
	}
	return strings.Join(notes, "; "), nil
}

// fetchError is a failure to download a part, after which the parts that have arrived are still good.
type fetchError struct{ error }

func (e fetchError) Error() string { return "fetch checkpoint: " + e.error.Error() }
func (e fetchError) Unwrap() error { return e.error }

// removeTree removes a directory that may contain read-only ones.
func removeTree(name string) error {
	parent, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	return jobfs.RemoveAll(parent, filepath.Base(name))
}

// localFault wraps a local file system error, and maps a full disk to CodeDiskFull.
func localFault(err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space on the worker for the checkpoint").
			WithHint("free space on the worker, or wait for another worker")
	}
	return fmt.Errorf("restore checkpoint: %w", err)
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errDamaged, fmt.Sprintf(format, args...))
}

// restore downloads one checkpoint into a directory in conf.Partial that is named after its manifest.
func restore(ctx context.Context, conf Config, remote jobs.CheckpointService, c *jobs.Checkpoint) (*jobs.CheckpointManifest, error) {
	r := &restoring{conf: conf, remote: remote}
	b, err := r.fetch(ctx, c.Manifest.SHA256, c.Manifest.Size, jobs.MaxCheckpointManifest)
	if err != nil {
		return nil, err
	}
	if partOf(b) != c.Manifest {
		return nil, damaged("its manifest does not match its hash")
	}
	m, err := jobs.DecodeCheckpointManifest(b)
	if err != nil {
		return nil, damaged("%v", err)
	}
	dir := filepath.Join(conf.Partial, c.Manifest.SHA256)
	_, missing := os.Stat(dir)
	if r.resumed = missing == nil; !r.resumed {
		_ = removeTree(conf.Partial) // any other checkpoint there is outdated
		if conf.Reserve != nil {
			release, err := conf.Reserve(m.Size())
			if err != nil {
				return nil, err
			}
			defer release()
		}
		if err := hasRoom(conf.Dir.work, m.Size()); err != nil { // it may be on a disk without a budget
			return nil, err
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, localFault(err)
		}
	}
	if r.root, err = os.OpenRoot(dir); err != nil {
		return nil, localFault(err)
	}
	defer r.root.Close()
	r.m = m
	return m, r.write(ctx)
}

// hasRoom returns an error if n bytes do not fit in dir, so that a restore fails before the download.
func hasRoom(dir string, n int64) error {
	if free, err := system.Free(dir); err == nil && free < n {
		return localFault(unix.ENOSPC)
	}
	return nil
}

// restoring is the state of a restore in progress.
type restoring struct {
	conf    Config
	remote  jobs.CheckpointService
	m       *jobs.CheckpointManifest
	root    *os.Root
	resumed bool // an earlier call has written some of the files
}

// fetch downloads a manifest or pack into memory. The caller must verify its hash.
func (r *restoring) fetch(ctx context.Context, sum string, size, limit int64) ([]byte, error) {
	if size < 0 || size > limit {
		return nil, damaged("a part has the invalid size of %d bytes", size)
	}
	in, err := r.remote.OpenCheckpointPart(ctx, r.conf.JobID, r.conf.AssignmentID, sum)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, damaged("part %s is missing", sum)
	}
	if err != nil {
		return nil, fetchError{err}
	}
	defer in.Close()
	b := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	if _, err := b.ReadFrom(io.LimitReader(in, size+1)); err != nil {
		return nil, fetchError{err}
	}
	if int64(b.Len()) != size {
		return nil, damaged("part %s does not have the expected %d bytes", sum, size)
	}
	return b.Bytes(), nil
}

// place is the destination of one chunk of a pack.
type place struct {
	file   int
	offset int64
	jobs.Chunk
}

// write creates the checkpoint's directories and files, and then fills the files one pack at a time. Each pack is
// downloaded once, however many files use it.
func (r *restoring) write(ctx context.Context) error {
	places := make([][]place, len(r.m.Packs))
	for i := range r.m.Files {
		l, at := r.m.Files[i].Chunks, int64(0)
		for k := range l.Len() {
			c := l.At(k)
			places[c.Pack] = append(places[c.Pack], place{i, at, c})
			at += int64(c.Size)
		}
	}
	if err := r.makeNames(); err != nil {
		return err
	}
	meter, total := new(transfer.Meter), int64(0)
	for _, p := range r.m.Packs {
		total += p.Size
	}
	meter.Reset(0, total)
	transfer.Of(ctx).Include(meter)
	for i, p := range r.m.Packs {
		if len(places[i]) == 0 || r.resumed && ctx.Err() == nil && r.has(places[i]) {
			meter.Add(p.Size)
			continue
		}
		b, err := r.fetch(ctx, p.SHA256, p.Size, jobs.MaxCheckpointPack)
		if err != nil {
			return err
		}
		if err := r.fill(b, places[i]); err != nil {
			return err
		}
		meter.Add(p.Size)
	}
	return r.setModes()
}

// has reports whether the files already contain a pack's chunks. It reads them, so a power cut cannot mislead it.
func (r *restoring) has(places []place) bool {
	var f *os.File
	var chunk []byte
	defer func() { f.Close() }()
	for i, p := range places {
		if i == 0 || p.file != places[i-1].file {
			f.Close()
			f, _ = r.root.Open(filepath.FromSlash(r.m.Files[p.file].Path)) // ReadAt fails for a nil file
		}
		chunk = slices.Grow(chunk[:0], int(p.Size))[:p.Size]
		if _, err := f.ReadAt(chunk, p.offset); err != nil || sha256.Sum256(chunk) != p.SHA256 {
			return false
		}
	}
	return true
}

// makeNames creates all directories and empty files. The root has only what it created, so no symlink can lead out of it.
func (r *restoring) makeNames() error {
	flags := os.O_WRONLY | os.O_CREATE
	if !r.resumed {
		flags |= os.O_EXCL
	}
	for _, d := range r.m.Dirs {
		if err := r.root.MkdirAll(filepath.FromSlash(d.Path), 0o700); err != nil {
			return localFault(err)
		}
	}
	for i := range r.m.Files {
		name := r.m.Files[i].Path
		if dir := path.Dir(name); dir != "." {
			if err := r.root.MkdirAll(filepath.FromSlash(dir), 0o700); err != nil {
				return localFault(err)
			}
		}
		f, err := r.root.OpenFile(filepath.FromSlash(name), flags, 0o600)
		if err != nil {
			return localFault(err)
		}
		if err := errors.Join(f.Truncate(r.m.Files[i].Size), f.Close()); err != nil {
			return localFault(err)
		}
	}
	return nil
}

// fill verifies the chunks of one pack and writes them to their files.
func (r *restoring) fill(pack []byte, places []place) (err error) {
	var f *os.File
	open := -1
	shut := func() {
		if f != nil {
			err, f = errors.Join(err, f.Close()), nil
		}
	}
	defer shut()
	for _, p := range places {
		chunk := pack[p.Offset : p.Offset+p.Size]
		if sha256.Sum256(chunk) != p.SHA256 {
			return damaged("a chunk of %s does not match its hash", r.m.Files[p.file].Path)
		}
		if open != p.file {
			if shut(); err != nil {
				return localFault(err)
			}
			if f, err = r.root.OpenFile(filepath.FromSlash(r.m.Files[p.file].Path), os.O_WRONLY, 0); err != nil {
				return localFault(err)
			}
			open = p.file
		}
		if !r.resumed && bytes.Count(chunk, []byte{0}) == len(chunk) { // leave a hole, unless the range may hold damaged data
			continue
		}
		if _, err := f.WriteAt(chunk, p.offset); err != nil {
			return localFault(err)
		}
	}
	return nil
}

// setModes restores the modes of files and directories. It starts with the deepest directories, because a
// restrictive mode would block access to a directory's contents.
func (r *restoring) setModes() error {
	for i := range r.m.Files {
		if err := r.root.Chmod(filepath.FromSlash(r.m.Files[i].Path), fs.FileMode(r.m.Files[i].Mode)); err != nil {
			return localFault(err)
		}
	}
	for i := range slices.Backward(r.m.Dirs) { // Dirs is sorted, so each directory comes after its parent
		if err := r.root.Chmod(filepath.FromSlash(r.m.Dirs[i].Path), fs.FileMode(r.m.Dirs[i].Mode)); err != nil {
			return localFault(err)
		}
	}
	return nil
}
