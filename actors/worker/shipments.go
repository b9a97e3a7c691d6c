package worker

import (
	"cmp"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// shipments tracks how much of each log has been uploaded to the control plane.
type shipments struct {
	mu   sync.Mutex
	logs map[entropy.AssignmentID]*[2]shipment
}

// shipment is the upload state of one output stream of an assignment.
type shipment struct {
	mu     sync.Mutex // held during an upload
	stored int64
	live   int64 // rate limiter: bytes that count against livePiece, reduced by livePiece every interval

	// After the control plane had no room, a running job's log pauses, and pieces start small and double.
	refusedAt time.Time
	piece     int64 // in bytes; 0 means the largest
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

// prune removes the assignments for which keep returns false.
func (s *shipments) prune(keep func(entropy.AssignmentID) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.logs {
		if !keep(id) {
			delete(s.logs, id)
		}
	}
}

// livePiece limits a running job's log upload, in bytes per logInterval, so that endless output cannot overload the
// control plane. The first 8 MiB are exempt, and a burst of [longlog.ShortLimit] is allowed after that. Faster output is
// uploaded late.
const livePiece = 2 << 20

// logEnds is the length of the beginning and of the end that even a log with a gap keeps.
const logEnds = longlog.ShortLimit / 2

// shipLog uploads the part of a log that the control plane lacks. A missing log counts as empty. After an agent
// restart it begins at offset 0, and the reply tells it where to continue.
func (s *session) shipLog(job entropy.JobID, id entropy.AssignmentID, stream string, dir workspace.Dir, live bool) error {
	if live && unix.Access(dir.Log(stream), unix.F_OK) == unix.ENOENT {
		return nil // fast path: most jobs write nothing, and each is polled several times a second
	}
	p := s.n.logs.of(id, stream)
	p.mu.Lock()
	defer p.mu.Unlock()
	if live && time.Since(p.refusedAt) < roomInterval {
		return nil
	}
	p.live = max(0, p.live-livePiece)
	log := longlog.Log{Name: dir.Log(stream), Limit: s.n.conf.MaxLog}
	size, err := log.Size()
	if err != nil || size <= p.stored {
		return err
	}
	var skipTo int64
	buf := make([]byte, service.MaxLogPiece)
	for stuck := 0; !live || p.live < longlog.ShortLimit; {
		n, from, err := log.ReadAt(buf[:s.n.pieces.of(cmp.Or(p.piece, service.MaxLogPiece))], max(p.stored, skipTo))
		if n == 0 {
			return err
		}
		u := jobs.LogUpload{JobID: job, AssignmentID: id, Stream: stream, Offset: from, Skip: from > p.stored}
		stored, err := s.n.conf.Service.AppendLog(s.ctx, u, buf[:n])
		if s.n.shrinkPieces(int64(n), err) {
			continue
		}
		if p.piece = min(2*p.piece, service.MaxLogPiece); noRoom(err) {
			p.refusedAt, p.piece = time.Now(), minPiece
		}
		if !live && skipTo == 0 && permanentLogError(err) && p.stored >= logEnds && p.stored < size-logEnds {
			skipTo = size - logEnds // the quota is used up, but the end of a log is free
			continue
		}
		if err != nil {
			return err
		}
		if stored <= p.stored {
			if stuck++; stuck > maxLogStalls {
				return entropy.Errorf(entropy.CodeInternal, "the control plane has stored %d bytes of %s and accepts no more", stored, stream)
			}
		}
		p.stored = stored // can decrease after the control plane is restored from a backup
		if p.stored > logEnds {
			p.live += int64(n)
		}
	}
	return nil
}
