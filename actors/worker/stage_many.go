package worker

import (
	"archive/tar"
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

const (
	// smallArtifact is the size in bytes up to which artifacts are sent together.
	smallArtifact = 64 << 10
	// fewArtifacts is the minimum number of small artifacts that is worth an archive.
	fewArtifacts = 8
)

// Small archives let reading, sending, writing and flushing overlap.
const (
	filesPerArchive = 256
	archivesAtOnce  = 3
)

// stageMany uploads a result's small artifacts in archives. It returns those that must be uploaded individually;
// that path also reports their errors.
func (s *session) stageMany(r *result, small []int) (rest []int) {
	if len(small) < fewArtifacts {
		return small
	}
	c := &r.exit.Completion
	unsent, calls := make(chan []int), 0
	var failed atomic.Bool
	for len(small) > 0 && s.ctx.Err() == nil && !failed.Load() {
		archive, packed, left := pack(r, small)
		small, rest = small[len(packed)+len(left):], append(rest, left...)
		go func() {
			if missing, err := s.sendMany(c, archive); err != nil {
				failed.Store(true)
			} else {
				packed = slices.DeleteFunc(packed, func(i int) bool { return !slices.Contains(missing, c.Artifacts[i].SHA256) })
			}
			unsent <- packed
		}()
		if calls++; calls == archivesAtOnce {
			rest, calls = append(rest, <-unsent...), calls-1
		}
	}
	for range calls {
		rest = append(rest, <-unsent...)
	}
	return append(rest, small...)
}

// sendMany uploads one archive, retrying while the control plane is unreachable.
func (s *session) sendMany(c *jobs.Completion, archive []byte) (missing []string, err error) {
	for wait := newBackoff(); s.ctx.Err() == nil; wait.Wait(s.ctx) {
		missing, err = s.n.conf.Service.StageArtifacts(s.ctx, c.JobID, c.AssignmentID, bytes.NewReader(archive))
		if err == nil || !unreachable(err) {
			return missing, err
		}
		if s.ctx.Err() == nil {
			s.endIfStale(err)
			s.n.logCallError("artifacts could not be uploaded yet", err)
		}
	}
	return nil, s.ctx.Err()
}

// pack builds an archive of the artifacts whose indexes are listed in `small`, taking as many from the front as fit in
// one request. It returns the indexes of the artifacts that it packed, and of those that it could not read.
func pack(r *result, small []int) (archive []byte, packed, left []int) {
	var buf bytes.Buffer
	size := int64(0)
	for _, i := range small[:min(len(small), filesPerArchive)] {
		size += r.exit.Completion.Artifacts[i].Size + 1024 // allow for the tar header and padding
	}
	buf.Grow(int(min(size, service.MaxRequest*5/8)))
	w := tar.NewWriter(&buf)
	for _, i := range small {
		if len(packed) == filesPerArchive || buf.Len() > service.MaxRequest/2 {
			break
		}
		a := &r.exit.Completion.Artifacts[i]
		content, err := readArtifact(&r.exit, i)
		if err == nil {
			err = w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: a.SHA256, Size: a.Size, Mode: 0o600})
		}
		if err == nil {
			_, err = w.Write(content)
		}
		if err != nil {
			left = append(left, i)
			continue
		}
		packed = append(packed, i)
	}
	w.Close() // cannot fail, because it writes to memory
	return buf.Bytes(), packed, left
}
