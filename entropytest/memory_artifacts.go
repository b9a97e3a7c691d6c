package entropytest

import (
	"archive/tar"
	"bytes"
	"context"
	"io"

	"github.com/entropy-fabric/entropy"
)

// ArchiveArtifacts implements [entropy.Service].
func (m *Memory) ArchiveArtifacts(ctx context.Context, q entropy.ArtifactQuery) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	j := m.jobs[q.JobID]
	if j == nil {
		return nil, notFound("job", string(q.JobID))
	}
	list, err := q.Select(j)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, a := range list {
		if err := w.WriteHeader(&tar.Header{Name: a.Name, Size: a.Size, Mode: int64(a.Perm())}); err != nil {
			return nil, err
		}
		if _, err := w.Write(m.blobs[a.SHA256]); err != nil {
			return nil, err
		}
	}
	return io.NopCloser(&b), w.Close()
}

// StageArtifacts implements [entropy.WorkerService].
func (m *Memory) StageArtifacts(ctx context.Context, job entropy.JobID, a entropy.AssignmentID, archive io.Reader) (missing []string, err error) {
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if err == io.EOF {
			return missing, nil
		}
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "the archive is truncated: %v", err)
		}
		_, err = m.StageArtifact(ctx, entropy.ArtifactUpload{JobID: job, AssignmentID: a, SHA256: h.Name, Size: h.Size}, r)
		switch entropy.ErrorCode(err) {
		case "":
		case entropy.CodeInvalid:
			missing = append(missing, h.Name)
		default:
			return nil, err
		}
	}
}
