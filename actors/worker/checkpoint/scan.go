package checkpoint

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// refused is a permanent rejection of a checkpoint, with a reason for the user.
type refused struct{ why string }

// Error returns the reason.
func (r *refused) Error() string { return r.why }

func refuse(format string, args ...any) error { return &refused{fmt.Sprintf(format, args...)} }

// unreadable wraps a read error. It refuses the checkpoint unless the cause is a temporary resource shortage.
func unreadable(path string, err error) error {
	if system.Shortage(err) {
		return fmt.Errorf("read %s in the checkpoint: %w", path, err)
	}
	return refuse("%s in the checkpoint cannot be read: %v", path, err)
}

// piece is a chunk that has not been assigned to a pack yet.
type piece struct {
	sum  [sha256.Size]byte
	size uint32
}

// scanned is the result of reading a checkpoint: its manifest, still without packs, and the chunks of each file.
type scanned struct {
	jobs.CheckpointManifest
	pieces [][]piece // by file
	root   *os.Root
	owner  int // the job's UID; -1 if the job runs as the worker, so no ownership check is needed
}

// scan lists the checkpoint at dir/name, which is a file or a directory, and splits its files into chunks. The caller
// must close the root field of the result.
func scan(ctx context.Context, dir, name string, owner int, set settings, before int) (*scanned, error) {
	s := &scanned{Format: jobs.CheckpointFormat, owner: owner}
	if err := s.open(dir, name); err != nil {
		return nil, err
	}
	err := s.list(name, set.MaxSize)
	if err == nil {
		s.ChunkSize = average(s.Size()*int64(max(1, set.Shards)), before) // all shards share one manifest
		s.pieces = make([][]piece, len(s.Files))
		c := newChunker(s.ChunkSize)
		for i := range s.Files {
			if err = s.read(ctx, c, i); err != nil {
				break
			}
		}
	}
	if err != nil {
		return nil, errors.Join(err, s.root.Close())
	}
	return s, nil
}

// open sets s.root to the entry, or to its parent if the entry is a single file. It does not follow symlinks.
func (s *scanned) open(dir, name string) error {
	parent, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	fi, err := parent.Lstat(name)
	switch {
	case err != nil:
	case fi.Mode().IsRegular():
		s.root = parent
		return nil
	case fi.IsDir():
		s.root, err = parent.OpenRoot(name)
	default:
		err = refuse("ready/%s is %s, neither a file nor a directory", name, kindOf(fi.Mode()))
	}
	return errors.Join(err, parent.Close())
}

func kindOf(m fs.FileMode) string {
	switch m.Type() {
	case fs.ModeSymlink:
		return "a symbolic link"
	case fs.ModeNamedPipe:
		return "a named pipe"
	case fs.ModeSocket:
		return "a socket"
	}
	return "a special file"
}

// list adds the files and directories to the manifest, without reading their content.
func (s *scanned) list(name string, limit int64) error {
	total := int64(0)
	return jobfs.Walk(s.root, ".", func(p string, e fs.DirEntry, err error) error {
		if err != nil {
			return unreadable(p, err)
		}
		if p == "." {
			return nil
		}
		fi, err := e.Info()
		switch {
		case err != nil:
			return unreadable(p, err)
		case !jobs.LocalPath(p):
			return refuse("the checkpoint contains the name %.200q, which is not plain UTF-8 text", p)
		case len(s.Files)+len(s.Dirs) >= jobs.MaxCheckpointFiles:
			return refuse("the checkpoint contains more than %d files and directories; pack them into an archive", jobs.MaxCheckpointFiles)
		case fi.IsDir():
			s.Dirs = append(s.Dirs, jobs.CheckpointDir{Path: p, Mode: uint32(fi.Mode().Perm())})
			return nil
		case !fi.Mode().IsRegular():
			return refuse("the checkpoint contains %s, %s; only files and directories are allowed", p, kindOf(fi.Mode()))
		}
		if total += fi.Size(); total > limit {
			return refuse("the checkpoint %s exceeds the job's limit of %d bytes; save less, or submit the job with a larger checkpoint.max_size", name, limit)
		}
		s.Files = append(s.Files, jobs.CheckpointFile{Path: p, Mode: uint32(fi.Mode().Perm()), Size: fi.Size()})
		return nil
	})
}

// openFile opens the i-th file, and checks that the job has not replaced it with a FIFO, which could block, or
// with a device.
func (s *scanned) openFile(i int) (*os.File, os.FileInfo, error) {
	f, err := s.root.OpenFile(s.Files[i].Path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, unreadable(s.Files[i].Path, err)
	}
	fi, err := f.Stat()
	if err == nil && (!fi.Mode().IsRegular() || fi.Size() != s.Files[i].Size) {
		err = s.changed(i)
	}
	if err == nil && s.owner >= 0 && int(fi.Sys().(*syscall.Stat_t).Uid) != s.owner { // could be a hard link to a file that the job cannot read
		err = refuse("%s in the checkpoint belongs to another user; save a copy", s.Files[i].Path)
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, fi, nil
}

func (s *scanned) changed(i int) error {
	return refuse("%s in the checkpoint changed while it was saved: write it elsewhere and rename it into ready/ when it is done", s.Files[i].Path)
}

// read splits the i-th file into chunks. It fails if the file changes while it is being read.
func (s *scanned) read(ctx context.Context, c *chunker, i int) error {
	f, was, err := s.openFile(i)
	if err != nil {
		return err
	}
	defer f.Close()
	left := s.Files[i].Size
	err = c.split(io.LimitReader(f, left+1), func(chunk []byte) error {
		s.pieces[i] = append(s.pieces[i], piece{sha256.Sum256(chunk), uint32(len(chunk))})
		left -= int64(len(chunk))
		return ctx.Err()
	})
	if err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return unreadable(s.Files[i].Path, err)
	}
	is, err := f.Stat()
	if err != nil || left != 0 || !sameState(was, is) {
		return s.changed(i)
	}
	return nil
}

// sameState reports whether a file was unmodified between two stat calls.
func sameState(a, b os.FileInfo) bool {
	return a.Size() == b.Size() && a.ModTime().Equal(b.ModTime()) && system.FileOf(a).Changed.Equal(system.FileOf(b).Changed)
}
