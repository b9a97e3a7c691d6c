package artifact

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// WeighLog returns how many bytes the output of an attempt takes on disk, and whether it
// has any.
func (s *Store) WeighLog(id entropy.AssignmentID) (bytes int64, there bool, err error) {
	if core.ValidateID("assignment id", string(id)) != nil {
		return 0, false, nil // an invalid ID has no logs
	}
	if bytes, there, err = s.packed.storedSize(id); err != nil {
		return 0, false, s.fault("look for output", err)
	}
	for _, stream := range streams {
		n, some, err := s.files(id, stream).Room()
		if err != nil {
			return 0, false, s.fault("look for output", err)
		}
		bytes, there = bytes+n, there || some
	}
	return bytes, there, nil
}

// RemoveLogs removes the logs of the given assignments.
func (s *Store) RemoveLogs(ids []entropy.AssignmentID) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	err := s.packed.remove(ids)
	for _, id := range ids {
		if core.ValidateID("assignment id", string(id)) != nil {
			continue // an invalid ID has no logs
		}
		for _, stream := range streams {
			name := s.logPath(id, stream)
			err = errors.Join(err, removeIfThere(name), os.RemoveAll(name+".end"))
		}
	}
	if err != nil {
		return s.fault("remove output", err)
	}
	return nil
}

// WeighCheckpoints returns how many bytes the checkpoints of a job take on disk, and whether
// it has any.
func (s *Store) WeighCheckpoints(job entropy.JobID) (bytes int64, there bool, err error) {
	if core.ValidateID("job id", string(job)) != nil {
		return 0, false, nil // an invalid ID has no checkpoints
	}
	parts, err := os.ReadDir(s.path(checkpointDir, string(job)))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, false, nil
	}
	for _, e := range parts {
		if info, err := e.Info(); err == nil { // otherwise it was just removed
			bytes += info.Size()
		}
	}
	if err != nil {
		return 0, false, s.fault("look for checkpoints", err)
	}
	return bytes, true, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Old calls f with the hash and size of each blob that was last stored or looked up before the given time.
func (s *Store) Old(before time.Time, f func(sum string, size int64)) error {
	for i := range digits {
		files, err := os.ReadDir(s.path(blobDir, digits[i:i+1]))
		if err != nil {
			return s.fault("list stored files", err)
		}
		for _, e := range files {
			info, err := e.Info()
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				return s.fault("list stored files", err)
			}
			if core.ValidSHA256(e.Name()) && info.ModTime().Before(before) {
				f(e.Name(), info.Size())
			}
		}
	}
	return nil
}

// RemoveOld removes a blob and reports whether it did. It keeps a blob that has been looked up since unlessSince,
// because a job may be about to reference it.
func (s *Store) RemoveOld(sum string, unlessSince time.Time) (bool, error) {
	if err := s.enter(); err != nil {
		return false, err
	}
	defer s.leave()
	path := s.blobPath(sum)
	if info, err := os.Stat(path); err != nil || !info.ModTime().Before(unlessSince) {
		return false, nil //nolint:nilerr // it has gone already
	}
	if err := removeIfThere(path); err != nil {
		return false, s.fault("remove unreferenced files", err)
	}
	return true, nil
}

// touchAfter is the minimum interval between updates of a blob's modification time.
const touchAfter = 10 * time.Second

// touch updates a blob's modification time after a successful lookup, which protects it from RemoveOld.
func touch(path string, info os.FileInfo) {
	if now := time.Now(); now.Sub(info.ModTime()) > touchAfter {
		_ = os.Chtimes(path, now, now) // fails on a read-only disk, where nothing can be removed either
	}
}
