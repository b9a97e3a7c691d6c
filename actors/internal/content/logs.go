package content

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// maxLogChunk is the maximum number of bytes that one call to Log returns.
const maxLogChunk = 1 << 20

func logKey(a entropy.AssignmentID) string { return "log:" + string(a) }

// Log implements entropy.Service.
func (s *Service) Log(ctx context.Context, q entropy.LogQuery) (entropy.LogChunk, error) {
	if q.Stream != disk.Stdout && q.Stream != disk.Stderr {
		return entropy.LogChunk{}, entropy.Errorf(entropy.CodeInvalid, "invalid stream %q: must be stdout or stderr", q.Stream)
	}
	if q.Limit <= 0 || q.Limit > maxLogChunk {
		q.Limit = maxLogChunk
	}
	deadline := time.NewTimer(q.Wait)
	defer deadline.Stop()
	for {
		j, err := s.withFiles(ctx, q.JobID)
		if err != nil {
			return entropy.LogChunk{}, err
		}
		read := s.readLog
		if j.Spec.Named != nil {
			read = s.readActorLog
		}
		chunk, keys, err := read(ctx, j, &q)
		if err != nil || len(chunk.Data) > 0 || chunk.EOF || q.Wait <= 0 {
			return chunk, err
		}
		if !s.moreLog(ctx, append(keys, bell.JobKey(j.ID)), deadline.C) {
			return chunk, nil
		}
		select {
		case <-s.cfg.Bell.Done():
			return chunk, bell.Stopping()
		default:
		}
	}
}

// moreLog waits for one of the bell's keys. It reports whether to read again.
func (s *Service) moreLog(ctx context.Context, keys []string, deadline <-chan time.Time) bool {
	rung, quit := s.cfg.Bell.Listen(keys...)
	defer quit()
	again := time.NewTicker(time.Second) // in case a notification was missed between the read and Listen
	defer again.Stop()
	select {
	case <-rung:
	case <-again.C:
	case <-s.cfg.Bell.Done():
	case <-deadline:
		return false
	case <-ctx.Done():
		return false
	}
	return true
}

// readLog reads once, and returns the bell's keys for more output. It resolves q.Attempt and a negative q.Offset.
func (s *Service) readLog(_ context.Context, j *entropy.Job, q *entropy.LogQuery) (entropy.LogChunk, []string, error) {
	t := jobdir.StartedAttempt(j, q.Attempt)
	if t == nil {
		if q.Attempt > 0 {
			return entropy.LogChunk{}, nil, entropy.Errorf(entropy.CodeNotFound, "job %s has not started attempt %d", j.ID, q.Attempt)
		}
		return entropy.LogChunk{EOF: j.State.Terminal()}, nil, nil
	}
	q.Attempt = t.Number
	hosts := t.PerHost()
	if q.Member < 0 || q.Member >= len(hosts) {
		return entropy.LogChunk{}, nil, entropy.Errorf(entropy.CodeNotFound, "attempt %d of job %s has no member %d", t.Number, j.ID, q.Member).
			WithHint("its members are 0 to %d", len(hosts)-1)
	}
	members := len(t.Members)
	t = &hosts[q.Member]
	if q.Offset < 0 {
		q.Offset = max(0, s.cfg.Store.LogSize(t.AssignmentID, q.Stream)+q.Offset)
	}
	data, next, err := s.cfg.Store.ReadLog(t.AssignmentID, q.Stream, q.Offset, q.Limit)
	if err != nil {
		return entropy.LogChunk{}, nil, err
	}
	cut := next != q.Offset+int64(len(data)) || string(data) == longlog.Marker(int64(len(data)))
	q.Offset = next
	eof := t.End != "" && next >= s.cfg.Store.LogSize(t.AssignmentID, q.Stream)
	pruned := false
	if eof && next == 0 && s.cfg.Expired != nil {
		expired, _ := s.cfg.Expired(j)
		pruned = expired && s.cfg.Store.LogSize(t.AssignmentID, disk.Stdout)+s.cfg.Store.LogSize(t.AssignmentID, disk.Stderr) == 0
	}
	return entropy.LogChunk{Data: data, Next: next, Attempt: t.Number, Members: members, EOF: eof,
		Pruned: pruned, Cut: cut || eof && lacksOutput(j, t, q.Stream)}, []string{logKey(t.AssignmentID)}, nil
}

// lacksOutput reports whether the worker could not write or upload some of an ended attempt's output, or has yet to upload it.
func lacksOutput(j *entropy.Job, t *entropy.Attempt, stream string) bool {
	notStored := reasons.StdoutNotStored
	if stream == disk.Stderr {
		notStored = reasons.StderrNotStored
	}
	return reasons.OutputLost.In(t.Message) || slices.ContainsFunc(t.Deliveries, func(d jobs.FileDelivery) bool { return notStored.In(d.Problem) }) ||
		slices.ContainsFunc(t.Notes, func(note string) bool {
			return reasons.OutputLost.In(note) || notStored.In(note) || reasons.OutputFollows.In(note) && j.AwaitsFiles(t.AssignmentID)
		})
}

// AppendLog implements service.WorkerService.
func (s *Service) AppendLog(ctx context.Context, u jobs.LogUpload, p []byte) (int64, error) {
	if u.Stream != disk.Stdout && u.Stream != disk.Stderr {
		return 0, entropy.Errorf(entropy.CodeInvalid, "invalid stream %q: must be stdout or stderr", u.Stream)
	}
	if err := s.cfg.Jobs.MayAccept(ctx, u.JobID, u.AssignmentID); err != nil {
		return 0, err
	}
	if err := s.cfg.Disk.ChargeOutput(ctx, &u, len(p)); err != nil {
		return 0, err
	}
	if u.Skip {
		if err := s.cfg.Store.SkipLog(u.AssignmentID, u.Stream, u.Offset); err != nil {
			return 0, err
		}
	}
	n, err := s.cfg.Store.AppendLog(u.AssignmentID, u.Stream, u.Offset, p)
	s.cfg.Uploaded(ctx, entropy.Held{JobID: u.JobID, AssignmentID: u.AssignmentID}, Piece{u.Stream, u.Offset + int64(len(p))}, err)
	if err == nil {
		s.cfg.Bell.Ring(logKey(u.AssignmentID))
	}
	return n, err
}

// Piece describes an upload of output. It is zero for other uploads.
type Piece struct {
	Stream string
	End    int64 // the offset after its last byte
}
