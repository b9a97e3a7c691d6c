package artifact

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// LinkCheckpoints copies checkpoints from one job to another as hard links, which take no space and outlive the
// source job. It returns once the links are durable. It skips missing parts, so that a restore can fall back to an
// older checkpoint, and returns CodeNotFound if none of the manifests is stored.
func (s *Store) LinkCheckpoints(from, to entropy.JobID, manifests []jobs.CheckpointPart) error {
	if err := core.ValidateID("job id", string(to)); err != nil {
		return err
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	parts, err := s.neededParts(from, manifests)
	if err != nil {
		return err
	}
	if len(s.absent(from, manifests)) == len(manifests) {
		return entropy.Errorf(entropy.CodeNotFound, "job %s has no stored checkpoint", from)
	}
	dir := s.path(checkpointDir, string(to))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return s.fault("link checkpoints", err)
	}
	for sum := range parts {
		if s.conf.Replica != nil && !exists(s.partPath(to, sum)) {
			s.conf.Replica.SendAhead(s.partPath(from, sum), s.partPath(to, sum))
		}
		err := os.Link(s.partPath(from, sum), s.partPath(to, sum))
		if err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
			return s.fault("link checkpoints", err)
		}
	}
	if err := s.dirs.Sync(dir, s.path(checkpointDir)); err != nil {
		return s.fault("link checkpoints", err)
	}
	return nil
}

// CheckpointFiles returns the sizes of a job's checkpoint files, keyed by inode so that the caller can recognize
// files shared between jobs.
func (s *Store) CheckpointFiles(job entropy.JobID) (map[uint64]int64, error) {
	if err := core.ValidateID("job id", string(job)); err != nil {
		return nil, err
	}
	parts, err := os.ReadDir(s.path(checkpointDir, string(job)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, s.fault("look for checkpoints", err)
	}
	sizes := make(map[uint64]int64, len(parts))
	for _, e := range parts {
		if info, err := e.Info(); err == nil { // otherwise it was just removed
			sizes[info.Sys().(*syscall.Stat_t).Ino] = info.Size()
		}
	}
	return sizes, nil
}
