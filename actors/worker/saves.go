package worker

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// saveInterval is how often a running job's ready/ directory is polled for checkpoints.
const saveInterval = 200 * time.Millisecond

// saves tracks the checkpoint uploads of the node's assignments.
type saves struct {
	mu    sync.Mutex
	notes map[entropy.AssignmentID]string // messages about restored checkpoints, kept until the job starts
	byID  map[entropy.AssignmentID]*saving
}

// saving is the checkpoint upload state of one assignment.
type saving struct {
	job   entropy.JobID
	saver *checkpoint.Saver
	dir   checkpoint.Dir

	// Guarded by saves.mu.
	busy  bool
	over  bool      // it may no longer save checkpoints
	after time.Time // earliest time of the next retry
	wait  *retry.Backoff

	handled   bool // a process has received the checkpoint signal
	unhandled int  // how often no process had a handler for it
}

func newSaves() *saves {
	return &saves{notes: map[entropy.AssignmentID]string{}, byID: map[entropy.AssignmentID]*saving{}}
}

// note stores a message for the beginning of an assignment's log.
func (s *saves) note(id entropy.AssignmentID, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notes[id] = text
}

// signaled records whether a process received an assignment's checkpoint signal.
func (s *saves) signaled(v *saving, handled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v.handled = v.handled || handled; !handled {
		v.unhandled++
	}
}

// losses returns the notes about the checkpoints that an assignment failed to save.
func (s *saves) losses(id entropy.AssignmentID) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.byID[id]
	if v == nil {
		return nil
	}
	notes := v.saver.Notes()
	if !v.handled && v.unhandled > 1 { // a single signal may have come as the job exited
		notes = append(notes, "it was never asked to save, because no process handled its checkpoint signal; a bash script with an EXIT trap does not get it")
	}
	for i := range notes {
		notes[i] = human.Ellipsis(notes[i], jobs.MaxMessage)
	}
	return notes
}

// beginCheckpoints starts tracking the checkpoints of a starting assignment. It returns the message for the
// beginning of its log.
func (n *Node) beginCheckpoints(a *jobs.Assignment) string {
	if a.Spec.Checkpoint == nil || a.Spec.Handler != "" {
		return ""
	}
	n.saving(a.JobID, a.AssignmentID)
	n.saves.mu.Lock()
	defer n.saves.mu.Unlock()
	text := n.saves.notes[a.AssignmentID]
	delete(n.saves.notes, a.AssignmentID)
	return text
}

// saving returns an assignment's upload state, creating it if needed.
func (n *Node) saving(job entropy.JobID, id entropy.AssignmentID) *saving {
	n.saves.mu.Lock()
	defer n.saves.mu.Unlock()
	v := n.saves.byID[id]
	if v == nil {
		dir := checkpoint.At(n.exec.root.Dir(id).Path())
		v = &saving{job: job, dir: dir, wait: newBackoff(), saver: checkpoint.New(checkpoint.Config{Dir: dir, JobID: job, AssignmentID: id, Logger: n.log})}
		n.saves.byID[id] = v
	}
	return v
}

// adoptCheckpoints starts tracking the checkpoints of an assignment that an earlier agent started.
func (n *Node) adoptCheckpoints(h entropy.Held, ex executor) {
	if ex == executor(n.exec) && checkpoint.At(n.exec.root.Dir(h.AssignmentID).Path()).Enabled() {
		n.saving(h.JobID, h.AssignmentID)
	}
}

func (s *saves) forget(ds []spool.Decision) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range ds {
		delete(s.byID, d.AssignmentID)
		delete(s.notes, d.AssignmentID)
	}
}

// prune removes the idle assignments for which keep returns false.
func (s *saves) prune(keep func(entropy.AssignmentID) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, v := range s.byID {
		if !v.busy && !keep(id) {
			delete(s.byID, id)
		}
	}
	for id := range s.notes {
		if !keep(id) {
			delete(s.notes, id)
		}
	}
}

// due returns the assignments to poll for a new checkpoint now, and marks them as busy. The second result lists those
// that were already uploading, or are waiting to retry.
func (s *saves) due(now time.Time) (due, busy []*saving) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.byID {
		switch {
		case v.over:
		case v.busy || now.Before(v.after):
			busy = append(busy, v)
		default:
			v.busy = true
			due = append(due, v)
		}
	}
	return due, busy
}

// done records the outcome of a save, and backs off after an error.
func (s *saves) done(v *saving, over bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v.busy, v.over = false, v.over || over
	if err == nil {
		v.wait = newBackoff()
		return
	}
	v.after = time.Now().Add(v.wait.Next())
}

// saveCheckpoints uploads the checkpoints of running jobs until the session ends.
func (s *session) saveCheckpoints() {
	if s.n.exec == nil {
		return
	}
	var working sync.WaitGroup
	defer working.Wait()
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		s.n.saves.prune(func(id entropy.AssignmentID) bool {
			return s.n.slots.has(id) || s.n.out.has(id) || s.n.triggers.active() // keep all during an evacuation, whose report needs them
		})
		due, busy := s.n.saves.due(time.Now())
		for _, v := range due {
			working.Go(func() { s.saveOne(v) })
		}
		for _, v := range busy {
			if err := v.dir.Thin(); err != nil {
				s.n.log.Debug("old checkpoints cannot be removed yet", slog.Any("error", err))
			}
		}
	}
}

// saveOne uploads a job's newest checkpoint, if one is ready.
func (s *session) saveOne(v *saving) {
	result, err := v.saver.Save(s.ctx, s.n.conf.Service, false)
	if err != nil && s.ctx.Err() == nil {
		s.endIfStale(err)
		s.n.log.Info("a checkpoint could not be saved yet", slog.String("job_id", string(v.job)), slog.Any("error", err))
	}
	s.n.saves.done(v, result == checkpoint.Over, err)
}

// findLastCheckpoint notes in the exit of a canceled job whether it has left a checkpoint to upload. The supervisor does
// not sync that checkpoint, because the job must end promptly.
func (n *Node) findLastCheckpoint(r *result) {
	x := &r.exit
	if x.Completion.Reason != entropy.ReasonCancel || r.ex != executor(n.exec) {
		return
	}
	if dir := checkpoint.At(n.workspaceOf(r).Path()); !x.Checkpoint && x.BootID != n.conf.bootID {
		if dir.Pending() {
			x.Completion.Notes = append(x.Completion.Notes, "its last checkpoint may be lost, because the worker's machine restarted")
		}
		x.Checkpoint = dir.Salvage()
	} else {
		x.Checkpoint = dir.Pending()
	}
}

// finishCheckpoint uploads the last checkpoint of an exited job, if another attempt or a retry may need it. On
// failure it adds a note to the result. It returns CodeDiskFull if the result must wait.
func (s *session) finishCheckpoint(r *result) error {
	if !r.exit.Checkpoint || r.ex != executor(s.n.exec) {
		return nil
	}
	c := &r.exit.Completion
	v := s.n.saving(c.JobID, c.AssignmentID)
	for t := newRetrier(); s.ctx.Err() == nil; {
		result, err := v.saver.Save(s.ctx, s.n.conf.Service, true)
		if err == nil && (result == checkpoint.Nothing || result == checkpoint.Over) {
			return nil
		}
		if noRoom(err) {
			if r.unsavedSince = cmp.Or(r.unsavedSince, time.Now()); time.Since(r.unsavedSince) < diskFullRetryLimit && r.mayWait() {
				return err
			}
		}
		if noRoom(err) || errors.Is(err, jobfs.ErrTooMany) {
			t.limit = 0
		}
		if err != nil && !s.retryUpload(t, r, "a checkpoint", err, isTransient(err)) && s.ctx.Err() == nil {
			s.noteLoss(r, "the last checkpoint was not saved", err)
			break
		}
	}
	return nil
}
