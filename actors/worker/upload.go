package worker

import (
	"errors"
	"io/fs"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// upload brings results' logs and artifacts to the fabric, then passes them on
// to be completed.
func (s *session) upload() {
	for {
		next := s.n.out.uploads.take(s.ctx, 1)
		if len(next) == 0 {
			return
		}
		r := next[0]
		if !s.n.out.current(r) {
			continue
		}
		u, end := s.sending(r)
		u.finishLogs(r)
		u.finishCheckpoint(r)
		err := u.stageAll(r)
		end()
		switch {
		case s.ctx.Err() != nil:
			s.n.out.uploads.put(r) // the next session goes on where this one was
			return
		case s.n.out.isWithdrawn(r): // another exit takes its place
		case err != nil:
			s.giveUp(r, err.Error())
		default:
			s.n.out.ready.put(r)
		}
	}
}

// logInterval is how often growing logs are shipped.
const logInterval = 300 * time.Millisecond

// logPatience is how many times a log may fail to be shipped, while the control
// plane answers otherwise, before its result goes without it.
const logPatience = 5

// shipLogs sends on what running jobs have written, while they run.
func (s *session) shipLogs() {
	if s.n.exec == nil {
		return
	}
	tick := time.NewTicker(logInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		running := s.n.slots.runningOn(s.n.exec)
		s.n.logs.prune(func(id entropy.AssignmentID) bool { return running[id] != "" || s.n.out.has(id) })
		for id, job := range running {
			for _, stream := range []string{workspace.Stdout, workspace.Stderr} {
				_ = s.shipLog(job, id, stream, s.n.exec.root.Dir(id), true) // what fails is shipped with the end
			}
		}
	}
}

// finishLogs ships what is left of a result's logs, with bounded patience: a log
// that cannot be stored does not hold the result back for ever.
func (s *session) finishLogs(r *result) {
	c := &r.exit.Completion
	dir := s.dirOf(r)
	for stream, size := range map[string]int64{workspace.Stdout: r.exit.Stdout, workspace.Stderr: r.exit.Stderr} {
		if size == 0 {
			continue
		}
		wait, failures := newBackoff(), 0
		for failures < logPatience && s.ctx.Err() == nil {
			began := time.Now()
			err := s.shipLog(c.JobID, c.AssignmentID, stream, dir, false)
			if err == nil || hopelessLog(err) {
				break
			}
			if s.n.connected(began) || !unreachable(err) {
				failures++
			}
			if failures == logPatience {
				s.n.log.Warn("cannot store a log; reporting the result without it", slog.String("assignment_id", string(c.AssignmentID)), slog.Any("error", err))
			}
			wait.pause(s.ctx)
		}
	}
}

func hopelessLog(err error) bool {
	switch entropy.ErrorCode(err) {
	case entropy.CodeSuperseded, entropy.CodeTooLarge, entropy.CodeNotFound, entropy.CodeForbidden, entropy.CodeInvalid:
		return true
	}
	return errors.Is(err, fs.ErrNotExist)
}

func (s *session) dirOf(r *result) workspace.Dir {
	if r.ex == executor(s.n.hands) {
		return s.n.hands.root.Dir(r.exit.ID())
	}
	return s.n.exec.root.Dir(r.exit.ID())
}
