package worker

import (
	"context"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// shipments remembers how much of each log the fabric has.
type shipments struct {
	mu   sync.Mutex
	logs map[entropy.AssignmentID]*[2]shipment
}

// shipment is the state of one stream of one assignment.
type shipment struct {
	mu     sync.Mutex // held while a piece is on its way
	stored int64
	live   int64 // bytes shipped beyond the beginning while the job runs, less what its rate allows
}

func newShipments() *shipments { return &shipments{logs: map[entropy.AssignmentID]*[2]shipment{}} }

func (s *shipments) of(id entropy.AssignmentID, stream string) *shipment {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.logs[id]
	if p == nil {
		p = new([2]shipment)
		s.logs[id] = p
	}
	if stream == workspace.Stderr {
		return &p[1]
	}
	return &p[0]
}

// stored returns how many bytes of a stream the control plane has.
func (s *shipments) stored(id entropy.AssignmentID, stream string) int64 {
	p := s.of(id, stream)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stored
}

func (s *shipments) forget(ds []spool.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range ds {
		delete(s.logs, d.AssignmentID)
	}
}

// prune forgets the logs of assignments that are of no interest any more.
func (s *shipments) prune(keep func(entropy.AssignmentID) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.logs {
		if !keep(id) {
			delete(s.logs, id)
		}
	}
}

// livePiece bounds what is shipped of a log while its job runs, in bytes for each
// logInterval, once its beginning is complete and as much as is kept of a log was
// shipped without a bound: a job that writes without end is not to keep the control
// plane busy. What it writes faster than that is shipped late, or left out.
const livePiece = 128 << 10

// shipLog sends what the fabric does not have of a log. A log that does not exist
// yet is complete. After a restart of the agent it begins with the first piece, and
// the answer says how far the fabric has got.
func (s *session) shipLog(job entropy.JobID, id entropy.AssignmentID, stream string, dir workspace.Dir, live bool) error {
	if live && unix.Access(dir.Log(stream), unix.F_OK) == unix.ENOENT {
		return nil // most jobs write nothing, and each is looked at several times a second
	}
	p := s.n.logs.of(id, stream)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.live = max(0, p.live-livePiece)
	log := longlog.Log{Name: dir.Log(stream), Limit: s.n.conf.MaxLog}
	if size, err := log.Size(); err != nil || size <= p.stored {
		return err
	}
	buf := make([]byte, entropy.MaxLogPiece)
	for stuck := 0; !live || p.live < log.Limit; {
		n, from, err := log.ReadAt(buf[:s.n.pieces.of(entropy.MaxLogPiece)], p.stored)
		if n == 0 {
			return err
		}
		stored, err := s.appendLog(entropy.LogUpload{JobID: job, AssignmentID: id, Stream: stream, Offset: from, Skip: from > p.stored}, buf[:n])
		if s.n.shrinkPieces(int64(n), err) {
			continue
		}
		if err != nil {
			return err
		}
		if stored <= p.stored {
			if stuck++; stuck > logPatience {
				return entropy.Errorf(entropy.CodeInternal, "the control plane has stored %d bytes of %s and accepts no more", stored, stream)
			}
		}
		p.stored = stored // less after the fabric was restored
		if p.stored > log.Kept(0) {
			p.live += int64(n)
		}
	}
	return nil
}

func (s *session) appendLog(u entropy.LogUpload, piece []byte) (int64, error) {
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	defer cancel()
	return s.n.conf.Service.AppendLog(ctx, u, piece)
}
