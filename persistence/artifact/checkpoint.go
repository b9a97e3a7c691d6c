package artifact

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Each job's checkpoint parts have their own directory. Unused parts can then be found without looking at other
// jobs, and removing the directory removes all of the job's checkpoints.
//
//	checkpoint/<job>/<sha256>   a pack of chunks, or a manifest

// PutCheckpoint stores one part of a job's checkpoints. The content is durable on return, and the directory entry
// after the next [Store.MissingCheckpoint]. If the part is already stored, r is not read. It returns CodeInvalid if
// the hash or size does not match, and CodeDiskFull if less than Config.Reserve would remain free.
func (s *Store) PutCheckpoint(ctx context.Context, job entropy.JobID, p jobs.CheckpointPart, r io.Reader) (err error) {
	if err := s.checkPart(job, p); err != nil {
		return err
	}
	if len(s.absent(job, []jobs.CheckpointPart{p})) == 0 {
		return nil
	}
	f, err := os.CreateTemp(s.path(tempDir), "checkpoint-*")
	if err != nil {
		return s.fault("store checkpoint", err)
	}
	defer func() {
		f.Close() // the file is either synced or about to be removed
		s.room.Release(f.Name())
		if err != nil {
			err = errors.Join(err, removeIfThere(f.Name()))
		}
	}()
	if err := s.receive(ctx, f, p.SHA256, p.Size, r); err != nil {
		return err
	}
	return s.commitPart(f, job, p.SHA256)
}

// commitPart syncs a received part and renames it into place.
func (s *Store) commitPart(f *os.File, job entropy.JobID, sum string) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := s.disk.sync(f); err != nil {
		return s.fault("store checkpoint", err)
	}
	err := s.disk.rename(f.Name(), s.partPath(job, sum))
	if errors.Is(err, fs.ErrNotExist) { // this is the job's first part, so its directory does not exist yet
		if err = os.MkdirAll(s.path(checkpointDir, string(job)), 0o700); err == nil {
			err = s.disk.rename(f.Name(), s.partPath(job, sum))
		}
	}
	if err != nil {
		return s.fault("store checkpoint", err)
	}
	return nil
}

// MissingCheckpoint returns the hashes of the given parts that are not stored. If it returns none, all the parts
// are durable.
func (s *Store) MissingCheckpoint(job entropy.JobID, parts []jobs.CheckpointPart) ([]string, error) {
	for _, p := range parts {
		if err := s.checkPart(job, p); err != nil {
			return nil, err
		}
	}
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	if missing := s.absent(job, parts); len(missing) > 0 || len(parts) == 0 {
		return missing, nil
	}
	if err := s.dirs.Sync(s.path(checkpointDir, string(job)), s.path(checkpointDir)); err != nil {
		return nil, s.fault("store checkpoint", err)
	}
	return nil, nil
}

// absent returns the hashes of the parts that are missing or have the wrong size. A part with the wrong size is
// damaged, and storing it again replaces it.
func (s *Store) absent(job entropy.JobID, parts []jobs.CheckpointPart) (missing []string) {
	for _, p := range parts {
		if info, err := os.Stat(s.partPath(job, p.SHA256)); err != nil || info.Size() != p.Size {
			missing = append(missing, p.SHA256)
		}
	}
	return missing
}

// OpenCheckpoint returns a part's content and size, or CodeNotFound. The caller must close the content.
func (s *Store) OpenCheckpoint(job entropy.JobID, sum string) (io.ReadCloser, int64, error) {
	if err := s.checkPart(job, jobs.CheckpointPart{SHA256: sum}); err != nil {
		return nil, 0, err
	}
	f, err := os.Open(s.partPath(job, sum))
	if errors.Is(err, fs.ErrNotExist) && s.checkVolume() == nil {
		return nil, 0, entropy.Errorf(entropy.CodeNotFound, "job %s has no checkpoint part %s", job, sum).
			WithHint("list its checkpoints with: entropy checkpoints ls %s", job)
	}
	if err != nil {
		return nil, 0, s.fault("open checkpoint", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(s.fault("open checkpoint", err), f.Close())
	}
	return f, info.Size(), nil
}

// PruneCheckpoints removes a job's checkpoint files, except for the manifests listed in keep and the data files (packs)
// that they reference. If keep is empty, it removes all of them. The caller must ensure that the job is not committing
// a checkpoint. Packs that only a damaged manifest references are removed, because that checkpoint cannot be restored.
func (s *Store) PruneCheckpoints(job entropy.JobID, keep []jobs.CheckpointPart) error {
	if err := core.ValidateID("job id", string(job)); err != nil {
		return err
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	dir := s.path(checkpointDir, string(job))
	if len(keep) == 0 {
		if err := os.RemoveAll(dir); err != nil {
			return s.fault("remove checkpoints", err)
		}
		return nil
	}
	needed, err := s.neededParts(job, keep)
	if err != nil {
		return err
	}
	parts, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s.fault("remove checkpoints", err)
	}
	for _, e := range parts {
		if needed[e.Name()] {
			continue
		}
		if err := removeIfThere(s.partPath(job, e.Name())); err != nil {
			return s.fault("remove checkpoints", err)
		}
	}
	return nil
}

// neededParts returns the hashes of the manifests and of the packs that they reference.
func (s *Store) neededParts(job entropy.JobID, keep []jobs.CheckpointPart) (map[string]bool, error) {
	needed := make(map[string]bool)
	for _, k := range keep {
		if err := s.checkPart(job, k); err != nil {
			return nil, err
		}
		needed[k.SHA256] = true
		b, err := os.ReadFile(s.partPath(job, k.SHA256))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, s.fault("remove checkpoints", err)
		}
		m, err := jobs.DecodeCheckpointManifest(b)
		if err != nil {
			s.conf.Logger.Error("the manifest of a checkpoint is damaged", "job_id", string(job), "sha256", k.SHA256, "error", err)
			continue
		}
		for _, p := range m.Packs {
			needed[p.SHA256] = true
		}
	}
	return needed, nil
}

// CheckpointJobs returns the sorted IDs of the jobs that have checkpoint files.
func (s *Store) CheckpointJobs() ([]entropy.JobID, error) {
	dirs, err := os.ReadDir(s.path(checkpointDir))
	if err != nil {
		return nil, s.fault("list checkpoints", err)
	}
	jobs := make([]entropy.JobID, 0, len(dirs))
	for _, d := range dirs {
		jobs = append(jobs, entropy.JobID(d.Name()))
	}
	slices.Sort(jobs)
	return jobs, nil
}

func (s *Store) partPath(job entropy.JobID, sum string) string {
	return s.path(checkpointDir, string(job), sum)
}

func (s *Store) checkPart(job entropy.JobID, p jobs.CheckpointPart) error {
	if err := core.ValidateID("job id", string(job)); err != nil {
		return err
	}
	if !core.ValidSHA256(p.SHA256) || p.Size < 0 {
		return entropy.Errorf(entropy.CodeInvalid, "%.80q of %d bytes is not a valid checkpoint part", p.SHA256, p.Size).
			WithHint("give its SHA-256 as 64 lower-case hexadecimal digits")
	}
	if p.Size > jobs.MaxCheckpointManifest {
		return tooLarge("part of a checkpoint", p.Size, jobs.MaxCheckpointManifest)
	}
	return nil
}
