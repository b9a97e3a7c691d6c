package fleet

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Journal is the subset of the journal that a session uses.
type Journal interface {
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
}

// Jobs gives a session access to the jobs. Only the methods that return a value block; the session calls those on
// another goroutine.
type Jobs interface {
	// Renew renews the lease of an assignment that a heartbeat listed. If there is a problem with it, the job
	// sends a [Verdict] to replyTo.
	Renew(h entropy.Held, w *jobs.Worker, at time.Duration, replyTo es.Ref)
	// Reattach decides whether a worker may continue an assignment that it is still running.
	Reattach(ctx context.Context, h entropy.Held, w *jobs.Worker) (jobs.Verdict, entropy.Reason, error)
	// EndLease ends an assignment that its worker no longer has.
	EndLease(ctx context.Context, id entropy.JobID, end jobs.EndLease) error
	// Leased returns the assignments that a worker holds according to the journal. It includes those that were declared
	// lost while the worker was silent, if their jobs are still waiting for the worker to return.
	Leased(ctx context.Context, w entropy.WorkerID) ([]entropy.Held, error)
	// Live returns the job if the assignment is its live lease, else nil.
	Live(ctx context.Context, h entropy.Held) (*entropy.Job, error)
	// LastClaim returns the worker's latest claim in the journal.
	LastClaim(ctx context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error)
}

// Claims is a session's interface to the scheduler. Claim requests jobs for a worker. It blocks, so the session calls
// it on another goroutine. Withdraw ends the worker's pending request, and does not block.
type Claims interface {
	Claim(ctx context.Context, w *jobs.Worker, r jobs.ClaimRequest) ([]*entropy.Job, error)
	Withdraw(w entropy.WorkerID)
}

// claimsAhead is a [Claims] that also returns jobs for the worker to start as its slots become free.
type claimsAhead interface {
	ClaimAhead(ctx context.Context, w *jobs.Worker, r jobs.ClaimRequest) ([]*entropy.Job, []jobs.Assignment, error)
}

// Config is shared by all sessions. Every field is required.
type Config struct {
	Registry  *Registry
	Journal   Journal
	Jobs      Jobs
	Claims    Claims
	Listening func() time.Duration
	Now       func() time.Time
	LeaseTTL  time.Duration
	Heartbeat time.Duration
	Epoch     uint64
	ClusterID string
	Logger    *slog.Logger
	TakenOver map[entropy.AssignmentID]bool // assignments whose end may have been lost in a restore or promotion
}

// Verdict is a job's response to a heartbeat that listed one of its assignments.
type Verdict struct {
	AssignmentID entropy.AssignmentID
	Verdict      jobs.Verdict
	Stop         entropy.Reason
}

// These are the requests that a session handles. The replies match the methods of the same names in
// service.WorkerService and entropy.Service.
type (
	// Register introduces an agent process.
	Register struct {
		jobs.Registration
		Local     bool // the agent runs in the control plane's process
		Successor bool // its key has replaced the worker's, after an admin freed the name
	}
	// Claim asks for work.
	Claim struct{ jobs.ClaimRequest }
	// Beat is a heartbeat.
	Beat struct{ jobs.Heartbeat }
	// Poll waits for directives.
	Poll struct{ jobs.DirectivesRequest }
	// Leave announces that the agent is shutting down.
	Leave struct{ jobs.LeaveRequest }
	// SetMode drains, evacuates, resumes or quarantines the worker.
	SetMode struct {
		Mode      entropy.WorkerMode
		Op        entropy.Operation
		Operation *core.OperationRecord
		Principal string // the caller
	}
	// Judge reports the outcome of a job on a worker that is on probation. It has no reply.
	Judge struct {
		Good bool
		Why  string
	}
	// Restrict adds, changes or lifts a restriction. The answer is an error or nil.
	Restrict struct {
		entropy.Restriction
		New bool
	}
	// Check asks whether an incarnation is the newest. The answer is an error or nil.
	Check struct{ Incarnation uint64 }
)

// Session is the actor of one worker.
type Session struct {
	cfg    *Config
	id     entropy.WorkerID
	worker *jobs.Worker // shared; must not be modified

	busy   bool      // an append is under way
	queued []waiting // changes waiting for that append

	beatSeq uint64
	heard   time.Duration // the last sign of life, by the Listening clock
	checked time.Duration // the last call that may have renewed a lease, by the same clock
	met     bool          // the worker has been heard from since the control plane started
	silence *time.Timer   // sends checkSilence

	conditionAt time.Duration // when Worker.Unfit last changed, by the Listening clock

	claim *openClaim

	directives directives
}

// waiting is a deferred message and the handle for its reply.
type waiting struct {
	msg   any
	reply es.Reply
}

// NewSession returns the actor of a worker. w is its state from the journal, or a zero state with only the ID. The
// heard argument is the reading of the [Listening] clock at the worker's last sign of life.
func NewSession(cfg *Config, w *jobs.Worker, heard time.Duration) *Session {
	return &Session{cfg: cfg, id: w.ID, worker: w, heard: heard, directives: newDirectives(cfg.Now)}
}

// checkSilence is the timer message that detects a silent worker.
type checkSilence struct{}

// Receive handles one message.
func (s *Session) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case es.Started:
		if w, ok := s.cfg.Registry.Info(s.id); ok && m.Again {
			s.worker, s.heard = &w.Worker, s.cfg.Listening() // the crash lost the time of the last heartbeat
		}
		s.cfg.Registry.attach(s.id, c.Self())
		if s.worker.State != "" {
			s.cfg.Registry.set(s.worker)
		}
		s.directives.drain = (s.worker.Draining || s.worker.Quarantined) && s.worker.State == jobs.WorkerAlive
		s.directives.setEvacuation(s.worker)
		s.watchSilence(c)
	case *Beat:
		c.Reply(s.onBeat(c, &m.Heartbeat))
	case *Poll:
		s.onPoll(c, m)
	case *Claim:
		s.onClaim(c, m)
	case *Check:
		err := s.check(m.Incarnation)
		if err == nil { // an ACK renews a lease, so it must count in the heartbeat times saved for a restart
			s.checked = s.cfg.Listening()
			s.cfg.Registry.markHeard(s.id, s.checked)
		}
		c.Reply(nil, err)
	case jobs.SaveDirective:
		s.directives.addSave(m)
	case stopAssignment:
		s.directives.add(m.StopDirective)
	case notify:
		s.directives.changed()
	case recallGrants:
		s.onRecall()
	case *Verdict:
		s.onVerdict(m)
	case *Register, *Leave, *SetMode, *Judge, *Restrict:
		s.mutate(c, waiting{m, c.Defer()})
	case *appended:
		s.onAppended(c, m)
	case *claimed:
		s.onClaimed(m)
	case pollOver:
		s.directives.over(m)
	case checkSilence:
		s.onSilence(c)
	case witnessed:
		s.checkGossip(c)
	}
}

func (s *Session) check(incarnation uint64) error {
	if s.worker.State == "" || incarnation != s.worker.Incarnation {
		return entropy.Errorf(entropy.CodeStale, "incarnation %d of worker %s is out of date (the latest is %d)", incarnation, s.id, s.worker.Incarnation).
			WithHint("register again")
	}
	return nil
}

func (s *Session) onBeat(c *es.Context, h *jobs.Heartbeat) (*jobs.HeartbeatReply, error) {
	if err := s.check(h.Incarnation); err != nil {
		return nil, err
	}
	if !s.plausibleSeq(h.Seq) {
		return nil, entropy.Errorf(entropy.CodeStale, "heartbeat %d of worker %s is out of sequence after %d", h.Seq, s.id, s.beatSeq).WithHint("register again")
	}
	if h.Seq > s.beatSeq { // otherwise it is a duplicate or arrived out of order
		s.beatSeq, s.heard, s.met = h.Seq, s.cfg.Listening(), true
		s.watchSilence(c)
		s.cfg.Registry.beat(s.id, h, s.heard, s.cfg.Now())
		for _, held := range h.Held {
			s.cfg.Jobs.Renew(held, s.worker, s.heard, c.Self())
		}
		s.directives.prune(h.Held)
		s.noteEvacuation(c, h.Evacuation)
		s.noteCondition(c, h.Unfit)
		if s.worker.State == jobs.WorkerLost {
			s.mutate(c, waiting{mark{jobs.WorkerReturned, ""}, es.Reply{}})
		}
	}
	return &jobs.HeartbeatReply{Epoch: s.cfg.Epoch, Directives: s.directives.now()}, nil
}

// noteCondition records that a worker has become unfit, or fit again. If only the reason changes, such as a timestamp
// in a health check's output, that is recorded at most once a minute.
func (s *Session) noteCondition(c *es.Context, unfit string) {
	unfit = fmt.Sprintf("%.250s", unfit)
	reworded := unfit != "" && s.worker.Unfit != ""
	if unfit != s.worker.Unfit && s.worker.State == jobs.WorkerAlive && (!reworded || s.heard-s.conditionAt >= time.Minute) {
		s.conditionAt = s.heard
		s.mutate(c, waiting{mark{jobs.WorkerConditionChanged, unfit}, es.Reply{}})
	}
}

// maxMissed is the largest accepted jump in heartbeat sequence numbers. At one heartbeat a second, it is 12 days.
const maxMissed = 1 << 20

// plausibleSeq reports whether seq is a plausible heartbeat number. One that is far ahead would make all later
// heartbeats look stale, and so end the leases of a live worker.
func (s *Session) plausibleSeq(seq uint64) bool {
	if !s.met { // the worker's sequence number may have been growing for years
		return seq < math.MaxInt64
	}
	return seq <= s.beatSeq+maxMissed
}

func (s *Session) onVerdict(m *Verdict) {
	switch {
	case m.Stop != "":
		s.directives.add(jobs.StopDirective{AssignmentID: m.AssignmentID, Reason: m.Stop})
	case m.Verdict == jobs.VerdictStop:
		s.directives.add(jobs.StopDirective{AssignmentID: m.AssignmentID, Reason: entropy.ReasonSuperseded})
	}
}

// watchSilence schedules checkSilence for half an interval after the next heartbeat is due, or half an interval from
// now if it is already overdue. Each heartbeat resets the timer, so it never fires for a healthy worker.
func (s *Session) watchSilence(c *es.Context) {
	if s.silence != nil {
		s.silence.Stop()
	}
	due := max(0, s.heard+s.cfg.Heartbeat-s.cfg.Listening())
	s.silence = c.After(due+s.cfg.Heartbeat/2, checkSilence{})
}

func (s *Session) onSilence(c *es.Context) {
	s.watchSilence(c)
	if s.worker.State == jobs.WorkerAlive && s.cfg.Listening()-s.heard > s.cfg.LeaseTTL {
		s.mutate(c, waiting{mark{jobs.WorkerWentLost, reasons.NoHeartbeat.String() + s.cfg.LeaseTTL.String()}, es.Reply{}})
		return
	}
	s.checkGossip(c)
}
