package worker

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/entropy-fabric/entropy"
)

// An unanswered ACK may have been committed, in which case the control plane expects the job to run. So the worker
// suspends the assignment: it keeps it, lists it in its registration and heartbeats, and repeats the ACK after the
// next heartbeat.

// suspend marks an assignment's ACK as unanswered. The assignment keeps its slot until the ACK is repeated.
func (s *slots) suspend(a entropy.Assignment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[a.AssignmentID]; h != nil {
		h.acked, h.repeated, h.unanswered = true, true, &a
	}
}

// resume returns those of the listed assignments whose ACK is unanswered, and clears that mark so that the caller can
// repeat the ACK.
func (s *slots) resume(held []entropy.Held) (as []entropy.Assignment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range held {
		if h := s.held[held[i].AssignmentID]; h != nil && h.unanswered != nil {
			as, h.unanswered = append(as, *h.unanswered), nil
		}
	}
	return as
}

// repeatAcks resends the ACKs of suspended assignments whose leases a heartbeat has just renewed.
func (s *session) repeatAcks(held []entropy.Held) {
	for _, a := range s.n.slots.resume(held) {
		s.work.Go(func() {
			if a.NeedsFetch() {
				s.n.dropDir(&a)
				s.takeWithInputs(a)
			} else {
				s.begin([]entropy.Assignment{a})
			}
		})
	}
}

// undecided reports whether an ACK that failed with e may still have been committed.
func undecided(e *entropy.Error) bool {
	return e != nil && (e.Code == entropy.CodeUnknown || e.Code == entropy.CodeUnavailable)
}

// acceptingDir is the subdirectory of the data directory that holds the files of [accepting].
const acceptingDir = "accepting"

// accepting keeps a file for each --no-retry job that runs a command, from before its ACK until the supervisor has
// received it. If the agent is killed in between, the next agent finds the file and starts the job. The files are not
// synced. They are ignored after a reboot, because the spool may have lost the record that the job started, and the job
// must not run twice.
type accepting struct {
	dir   string
	place string // the boot, spool and directory in which the files are valid
	log   *slog.Logger
	ids   sync.Map // the assignments that have a file
}

type acceptingFile struct {
	Place      string             `json:"place"`
	Assignment entropy.Assignment `json:"assignment"`
}

// note writes an assignment's file if it needs one. The job still runs if that fails.
func (c *accepting) note(a *entropy.Assignment) {
	if !a.Spec.Retry.NoRetry || a.Spec.Handler != "" {
		return
	}
	c.ids.Store(a.AssignmentID, true)
	name := filepath.Join(c.dir, string(a.AssignmentID))
	b, err := json.Marshal(acceptingFile{c.place, *a})
	if err == nil {
		err = os.WriteFile(name, b, 0o600)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(os.MkdirAll(c.dir, 0o700), os.WriteFile(name, b, 0o600))
	}
	if err != nil {
		c.log.Warn("cannot record a job before its start", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
	}
}

// forget removes the file of an assignment, if it has one.
func (c *accepting) forget(id entropy.AssignmentID) {
	if _, ok := c.ids.LoadAndDelete(id); ok {
		_ = os.Remove(filepath.Join(c.dir, string(id))) // if the file stays, the next agent repeats the ACK, which is refused for an ended assignment
	}
}

// adoptUnstarted takes over the commands that the previous agent accepted and the supervisor never got.
func (n *Node) adoptUnstarted(held []entropy.Held) {
	c := &n.accepting
	c.dir, c.log = filepath.Join(n.conf.DataDir, acceptingDir), n.log
	c.place = n.conf.bootID + " " + n.spoolID() + " " + n.conf.DataDir
	started := make(map[entropy.AssignmentID]bool, len(held))
	for _, h := range held {
		started[h.AssignmentID] = true
	}
	files, _ := os.ReadDir(c.dir) // on most workers the directory does not exist
	for _, e := range files {
		id := entropy.AssignmentID(e.Name())
		c.ids.Store(id, true)
		var f acceptingFile
		b, err := os.ReadFile(filepath.Join(c.dir, e.Name()))
		if err != nil || json.Unmarshal(b, &f) != nil || f.Place != c.place || f.Assignment.AssignmentID != id || started[id] {
			c.forget(id)
			continue
		}
		if fresh, _ := n.slots.reserve([]entropy.Assignment{f.Assignment}); len(fresh) == 0 { // its GPUs are in use
			n.slots.release(id)
			c.forget(id)
			continue
		}
		n.slots.suspend(f.Assignment)
	}
}
