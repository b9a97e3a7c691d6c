package harness

import (
	"context"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// shelf is the in-memory store as seen by one run of the control plane; a killed run cannot modify it. Published data
// survives a crash, but staged data may be lost.
type shelf struct {
	*memjournal.Files
	w     *world
	plane *plane
}

var _ actors.Store = (*shelf)(nil)

// stored is the data that survives restarts of the control plane.
type stored struct {
	files  *memjournal.Files
	staged []entropy.AssignmentID
	losing bool // staged data is lost just before the next artifact is published

	output   map[entropy.AssignmentID][]byte // standard output that is flushed
	appended map[entropy.AssignmentID][]byte // standard output that is not yet flushed
}

func newStored() stored {
	return stored{files: memjournal.NewFiles(),
		output: make(map[entropy.AssignmentID][]byte), appended: make(map[entropy.AssignmentID][]byte)}
}

// blob returns published content, or nil.
func (s *stored) blob(hash string) []byte {
	r, _, err := s.files.Open(hash)
	if err != nil {
		return nil
	}
	b, _ := io.ReadAll(r)
	return b
}

// loseStaged drops what was not published when the process died.
func (s *stored) loseStaged() {
	for _, a := range s.staged {
		s.files.Discard(a)
	}
	s.staged, s.losing = nil, false
}

func (s *shelf) alive() bool { return s.w.con.alive(s.plane) }

// Put and the methods below implement actors.Store.
func (s *shelf) Put(ctx context.Context, hash string, size int64, r io.Reader) error {
	if !s.alive() {
		return gone()
	}
	return s.Files.Put(ctx, hash, size, r)
}

func (s *shelf) Stage(ctx context.Context, a entropy.AssignmentID, hash string, size, offset int64, r io.Reader) (int64, error) {
	if !s.alive() {
		return 0, gone()
	}
	s.w.stored.staged = append(s.w.stored.staged, a)
	return s.Files.Stage(ctx, a, hash, size, offset, r)
}

func (s *shelf) Publish(ctx context.Context, a entropy.AssignmentID, arts []entropy.Artifact) (missing []string, err error) {
	if !s.alive() {
		return nil, gone()
	}
	if b := s.w.stored.appended[a]; b != nil {
		s.w.stored.output[a] = b
	}
	if s.w.stored.losing && len(arts) > 0 {
		s.w.stored.loseStaged()
	}
	return s.Files.Publish(ctx, a, arts)
}

func (s *shelf) Discard(a entropy.AssignmentID) {
	if s.alive() {
		s.Files.Discard(a)
	}
}

// AppendLog accepts only an attempt's complete output, because the simulated agents never send it in parts.
func (s *shelf) AppendLog(a entropy.AssignmentID, _ string, _ int64, p []byte) (int64, error) {
	if !s.alive() {
		return 0, gone()
	}
	s.w.stored.appended[a] = p
	return int64(len(p)), nil
}

func (s *shelf) PutLogs(outputs map[entropy.AssignmentID]*jobs.Attachment) error {
	if !s.alive() {
		return gone()
	}
	for a, output := range outputs {
		s.w.stored.output[a] = output.Stdout
	}
	return nil
}
