package artifact

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Publish moves an assignment's staged artifacts into the content store, and returns once they and its logs are
// durable. It returns the distinct hashes that are neither completely staged nor stored; the other artifacts are
// published regardless. It is idempotent.
//
// Call it before journaling the completion: an unreferenced blob is harmless, but a reference to a missing blob
// is not.
func (s *Store) Publish(ctx context.Context, a entropy.AssignmentID, arts []entropy.Artifact) (missing []string, err error) {
	if err := s.checkArtifacts(a, arts); err != nil {
		return nil, err
	}
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	if len(arts) == 0 {
		return nil, s.sealLogs(a, nil)
	}
	st, err := s.acquire(a)
	if err != nil {
		return nil, s.fault("publish artifacts", err)
	}
	defer s.release(a, st)
	st.publishing.Lock()
	defer st.publishing.Unlock()
	moves, missing, err := s.plan(ctx, a, arts)
	if err != nil {
		return nil, err
	}
	if err := s.sealLogs(a, moves); err != nil {
		return nil, err
	}
	s.emptied(a, st, moves)
	s.room.Release(string(a))
	return missing, nil
}

// plan returns the staged files to move into the store, and the hashes of the missing artifacts.
func (s *Store) plan(ctx context.Context, a entropy.AssignmentID, arts []entropy.Artifact) (moves []move, missing []string, err error) {
	seen := make(map[string]bool, len(arts))
	for _, art := range arts {
		if seen[art.SHA256] {
			continue
		}
		seen[art.SHA256] = true
		if ctx.Err() != nil {
			return nil, nil, fmt.Errorf("publish artifacts: %w", context.Cause(ctx))
		}
		ok, err := s.stored(art.SHA256, art.Size)
		if err != nil {
			return nil, nil, err
		}
		from := s.path(stageDir, string(a), art.SHA256)
		if ok {
			os.Remove(from) // the content is already stored; if removal fails, Discard or Sweep clears this duplicate
			continue
		}
		if info, err := os.Stat(from); err != nil || info.Size() != art.Size {
			missing = append(missing, art.SHA256)
			continue
		}
		moves = append(moves, move{from: from, sum: art.SHA256, size: art.Size})
	}
	return moves, missing, nil
}

func (s *Store) checkArtifacts(a entropy.AssignmentID, arts []entropy.Artifact) error {
	if err := core.ValidateID("assignment id", string(a)); err != nil {
		return err
	}
	if len(arts) > jobs.MaxJobArtifacts {
		return entropy.Errorf(entropy.CodeTooLarge, "%d artifacts are too many, at most %d are allowed", len(arts), jobs.MaxJobArtifacts)
	}
	for _, art := range arts {
		if err := s.checkContent(art.SHA256, art.Size); err != nil {
			return err
		}
		if art.Size < 0 {
			return entropy.Errorf(entropy.CodeInvalid, "artifact %.80q has a negative size", art.Name)
		}
	}
	return nil
}

// sealLogs makes an assignment's logs durable and moves the given files into the content store.
func (s *Store) sealLogs(a entropy.AssignmentID, moves []move) error {
	logs := false
	for _, stream := range streams {
		f, err := os.Open(s.logPath(a, stream))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return s.fault("publish log", err)
		}
		err = errors.Join(s.disk.sync(f), s.files(a, stream).Sync(s.disk.sync))
		f.Close()
		if err != nil {
			return s.fault("publish log", err)
		}
		logs = true
	}
	if len(moves) > 0 {
		if err := s.moveIntoStore(moves...); err != nil {
			return err
		}
	}
	if logs {
		if err := s.dirs.Sync(filepath.Dir(s.logPath(a, streams[0]))); err != nil {
			return s.fault("publish log", err)
		}
	}
	return nil
}
