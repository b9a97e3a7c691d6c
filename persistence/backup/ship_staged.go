package backup

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// A standby gets large results while workers are still uploading them, so that an upload can continue after a failover.
// It keeps them in the temporary files of [Ship.Ahead], and only Ahead completes such a file.

// The folders of the artifact store for unfinished uploads.
const (
	stageFolder   = "store/stage"   // <assignment>/<sha256>, with ".part" until complete
	partialFolder = "store/partial" // <sha256>; the store continues a worker's upload from such a file
)

const (
	scanInterval = time.Second // the least time between listings of the stage folder
	maxStaged    = 1024        // files that are followed at once; each has a descriptor
	leastStaged  = 256 << 10   // smaller files are sent only when they are published
)

// stagedFiles are the uploads that a [Ship] follows. Only Round uses them.
type stagedFiles struct {
	files   map[string]*stagedFile // by the path of the future blob
	scanned time.Time
	took    time.Duration // by the last listing, which delays its round
}

// stagedFile is a file that may still grow.
type stagedFile struct {
	file *os.File // keeps its inode from being reused
	info fs.FileInfo
	sent int64
}

// StagedBytes returns how many bytes of unpublished results the standby has. It is safe for concurrent use.
func (s *Ship) StagedBytes() int64 { return s.stagedBytes.Load() }

// sendStaged sends up to left bytes of the staged files, and returns the rest of that budget.
func (s *Ship) sendStaged(left int64) (int64, error) {
	for rel, f := range s.staged.files {
		for left > 0 && f.sent < f.info.Size() {
			// The extra byte in Size keeps the standby from taking the file for complete.
			r := record{File: rel, Ahead: true, Off: f.sent, Size: f.info.Size() + 1, Mode: uint32(f.info.Mode().Perm())}
			whole, err := s.sendPiece(f.file, &r, min(left, databasePiece, f.info.Size()-f.sent))
			if err != nil {
				return 0, err
			}
			if !whole {
				break
			}
			f.sent, left = r.Off, left-r.Len
			s.stagedBytes.Add(r.Len)
		}
	}
	return left, nil
}

// continueStaged lets a transfer skip the bytes that were sent while its file was being uploaded.
func (s *Ship) continueStaged(t *transfer) {
	f := s.staged.files[t.next.File]
	if f == nil {
		return
	}
	if info, err := t.file.Stat(); err == nil && os.SameFile(info, f.info) {
		t.next.Off = min(f.sent, t.next.Size)
	}
	s.unfollow(f)
	delete(s.staged.files, t.next.File)
}

func (s *Ship) unfollow(f *stagedFile) {
	s.stagedBytes.Add(-f.sent)
	f.file.Close()
}

// scanStaged updates the staged files, and has the standby remove those that were discarded. The standby removes files
// at the commit, so nothing may be sent ahead between scanStaged and the end of the round.
func (s *Ship) scanStaged() error {
	if s.Now().Sub(s.staged.scanned).Abs() < max(scanInterval, 50*s.staged.took) {
		return nil
	}
	before := s.staged.files
	s.staged = stagedFiles{files: make(map[string]*stagedFile), scanned: s.Now()}
	if s.Staged {
		began := time.Now()
		names, _ := fs.Glob(os.DirFS(s.Dir), stageFolder+"/*/*") // the pattern is valid
		for _, name := range names {
			s.follow(name, before)
		}
		s.staged.took = time.Since(began)
	}
	var err error
	for rel, f := range before {
		s.unfollow(f)
		err = errors.Join(err, s.write(record{File: rel + aheadSuffix, Gone: true}, nil))
	}
	return err
}

// follow adds a staged file to the followed ones, if it is large and not on its way to the standby. A file that was
// followed already is moved out of before.
func (s *Ship) follow(name string, before map[string]*stagedFile) {
	sum := strings.TrimSuffix(path.Base(name), ".part")
	info, err := os.Stat(filepath.Join(s.Dir, name))
	if err != nil || !core.ValidSHA256(sum) || info.Size() < leastStaged {
		return
	}
	rel := path.Join(artifactFolder, sum[:1], sum)
	if f := before[rel]; f != nil {
		if os.SameFile(info, f.info) {
			f.info, s.staged.files[rel] = info, f
			delete(before, rel)
		}
		return
	}
	s.mu.Lock()
	sending := slices.ContainsFunc(s.ahead, func(t *transfer) bool { return t.next.File == rel })
	s.mu.Unlock()
	if _, has := s.have[rel]; has || sending || s.staged.files[rel] != nil || len(s.staged.files)+len(before) >= maxStaged {
		return
	}
	if file, err := os.Open(filepath.Join(s.Dir, name)); err == nil {
		if info, err = file.Stat(); err != nil {
			file.Close()
			return
		}
		s.staged.files[rel] = &stagedFile{file: file, info: info}
	}
}

// keepUnfinished hands the blobs that a standby has received in part to the artifact store.
func keepUnfinished(dir string) {
	names, _ := fs.Glob(os.DirFS(dir), artifactFolder+"/?/*"+aheadSuffix) // the pattern is valid
	for _, name := range names {
		from, to := filepath.Join(dir, name), filepath.Join(dir, partialFolder, strings.TrimSuffix(path.Base(name), aheadSuffix))
		if os.MkdirAll(filepath.Dir(to), 0o700) != nil || os.Rename(from, to) != nil {
			_ = os.Remove(from) // the worker then uploads the whole file
		}
	}
}
