package content

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/files/flush"
)

// ArchiveArtifacts implements [entropy.Service]. It omits a file whose content is missing, so that the others
// still arrive. A request for that file by name reports why.
func (s *Service) ArchiveArtifacts(ctx context.Context, q entropy.ArtifactQuery) (io.ReadCloser, error) {
	j, err := s.withFiles(ctx, q.JobID)
	if err != nil {
		return nil, err
	}
	var list []entropy.Artifact
	if q.Changes {
		list, err = s.selectChanges(ctx, j, q.Names)
	} else {
		list, err = q.Select(j)
	}
	if err != nil {
		return nil, err
	}
	if err := s.checkPruned(j, list...); err != nil {
		return nil, err
	}
	if q.Offset < 0 || q.Offset > 0 && (len(list) == 0 || q.Offset > list[0].Size) {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the offset %d is outside the first file", q.Offset)
	}
	s.noteDownload(ctx, list...)
	at := j.CreatedAt
	if j.FinishedAt != nil {
		at = *j.FinishedAt
	}
	r, w := io.Pipe()
	go func() { w.CloseWithError(s.archive(ctx, w, list, q.Offset, at)) }()
	return r, nil
}

func (s *Service) archive(ctx context.Context, to io.Writer, list []entropy.Artifact, offset int64, at time.Time) error {
	buf := bufio.NewWriterSize(to, 256<<10)
	w, scratch := tar.NewWriter(buf), make([]byte, 64<<10)
	for i := range list {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := s.archiveOne(w, &list[i], offset, at, scratch); err != nil {
			return fmt.Errorf("archive %s: %w", list[i].Name, err)
		}
		offset = 0
	}
	return errors.Join(w.Close(), buf.Flush())
}

func (s *Service) archiveOne(w *tar.Writer, a *entropy.Artifact, offset int64, at time.Time, scratch []byte) error {
	content, size, err := s.cfg.Store.Open(a.SHA256)
	if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && size != a.Size {
		if err == nil {
			content.Close()
		}
		s.cfg.Logger.Error("an artifact's content is missing or has the wrong size", "name", a.Name, "sha256", a.SHA256)
		return nil
	}
	if err != nil {
		return err
	}
	defer content.Close()
	h := &tar.Header{Typeflag: tar.TypeReg, Name: a.Name, Size: size - offset, Mode: int64(a.Perm()), ModTime: at.Truncate(time.Second)}
	if offset > 0 {
		_, err = content.Seek(offset, io.SeekStart)
	}
	if err = cmp.Or(err, w.WriteHeader(h)); err != nil {
		return err
	}
	_, err = io.CopyBuffer(w, io.LimitReader(content, h.Size), scratch)
	return err
}

// maxStaged is the size limit in bytes for each artifact in a batch upload, which is held in memory.
const maxStaged = 1 << 20

// StageArtifacts implements [service.WorkerService].
func (s *Service) StageArtifacts(ctx context.Context, id entropy.JobID, a entropy.AssignmentID, archive io.Reader) (missing []string, err error) {
	if err := s.cfg.Jobs.MayAccept(ctx, id, a); err != nil {
		return nil, err
	}
	batch := make(map[string][]byte)
	for r, n := tar.NewReader(archive), 0; ; n++ {
		h, err := r.Next()
		if err == io.EOF || len(batch) == flush.Batch {
			missing = append(missing, s.stageBatch(ctx, a, batch)...)
			clear(batch)
		}
		if err == io.EOF {
			return missing, nil
		}
		if err != nil || !core.ValidSHA256(h.Name) || h.Size > maxStaged || n == entropy.MaxBatch {
			return nil, entropy.Errorf(entropy.CodeInvalid, "the archive is truncated or invalid: "+
				"it must hold at most %d files of up to %d bytes, each named by its SHA-256", entropy.MaxBatch, maxStaged)
		}
		content := make([]byte, h.Size)
		if _, err := io.ReadFull(r, content); err != nil {
			return nil, fmt.Errorf("receive artifacts: %w", err)
		}
		if s.cfg.Disk.ChargeArtifact(ctx, id, a, h.Name, h.Size) == nil {
			batch[h.Name] = content
		} else {
			missing = append(missing, h.Name)
		}
	}
}

// stageBatch stages the files in batch, which maps each SHA-256 to its content. It returns the hashes of those that
// could not be staged.
func (s *Service) stageBatch(ctx context.Context, a entropy.AssignmentID, batch map[string][]byte) (missing []string) {
	if missing, err := s.cfg.Store.StageMany(a, batch); err == nil {
		return missing
	}
	for _, hash := range slices.Sorted(maps.Keys(batch)) {
		size := int64(len(batch[hash]))
		if staged, err := s.cfg.Store.Stage(ctx, a, hash, size, 0, bytes.NewReader(batch[hash])); err != nil || staged != size {
			missing = append(missing, hash)
		}
	}
	return missing
}

// OpenArtifact implements entropy.Service.
func (s *Service) OpenArtifact(ctx context.Context, id entropy.JobID, name string) (io.ReadCloser, entropy.Artifact, error) {
	j, err := s.withFiles(ctx, id)
	if err != nil {
		return nil, entropy.Artifact{}, err
	}
	for _, a := range j.Artifacts {
		if a.Name == name {
			r, _, err := s.cfg.Store.Open(a.SHA256)
			if err != nil {
				return nil, a, cmp.Or(s.checkPruned(j, a), err)
			}
			s.noteDownload(ctx, a)
			return r, a, nil
		}
	}
	return nil, entropy.Artifact{}, entropy.Errorf(entropy.CodeNotFound, "job %s has no artifact %q", id, name).
		WithHint("list its artifacts with entropy artifacts ls %s", id)
}

// checkPruned returns an error if retention has removed all of the given artifacts of a job.
func (s *Service) checkPruned(j *entropy.Job, list ...entropy.Artifact) error {
	if s.cfg.Expired == nil || len(list) == 0 {
		return nil
	}
	if _, expired := s.cfg.Expired(j); !expired {
		return nil
	}
	for _, a := range list {
		if r, _, err := s.cfg.Store.Open(a.SHA256); err == nil {
			return r.Close()
		}
	}
	return entropy.Errorf(entropy.CodeNotFound, "artifact %s of job %s was pruned under the retention rules", list[0].Name, j.ID).
		WithHint("run the job again, or restore an older backup into another directory")
}

// StageArtifact implements service.WorkerService.
func (s *Service) StageArtifact(ctx context.Context, u jobs.ArtifactUpload, r io.Reader) (int64, error) {
	if err := s.cfg.Jobs.MayAccept(ctx, u.JobID, u.AssignmentID); err != nil {
		return 0, err
	}
	var err error
	if u.Changes > 0 {
		err = s.admitChanges(ctx, &u)
	} else {
		err = s.cfg.Disk.ChargeArtifact(ctx, u.JobID, u.AssignmentID, u.SHA256, u.Size)
	}
	if err != nil {
		return 0, err
	}
	staged, err := s.cfg.Store.Stage(ctx, u.AssignmentID, u.SHA256, u.Size, u.Offset, r)
	// Changes may be those of a lost attempt, which must not get its lease back.
	s.cfg.Uploaded(ctx, entropy.Held{JobID: u.JobID, AssignmentID: u.AssignmentID, Spooled: u.Changes == 0}, Piece{}, err)
	return staged, err
}

// admitChanges refuses changes that exceed the tenant's allowance or the whole disk, before any space is set aside.
func (s *Service) admitChanges(ctx context.Context, u *jobs.ArtifactUpload) error {
	if u.Offset == 0 && u.Size > floor.Small {
		if err := s.cfg.Store.CheckpointRoom(u.Changes); floor.TooSmall(err) {
			return err
		}
	}
	return s.cfg.Disk.CheckChanges(ctx, u.JobID, u.Changes)
}
