package actors

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/content"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// A result that does not fit on the control plane's disk waits on its worker, which keeps offering it. All state here
// comes from those offers, so it needs no journal and works with workers of any release.

const (
	// roomWaitTTL is how long after its last offer a result counts as waiting.
	roomWaitTTL = time.Minute
)

// roomWait describes an attempt whose last upload was refused for lack of disk space.
type roomWait struct {
	job     entropy.JobID
	array   entropy.JobID // the job's array, if any
	name    string        // the job's number, as users type it
	tenant  string
	worker  entropy.WorkerID
	ended   bool // its program has exited
	logged  bool // its output is stored
	follows bool // the attempt's end is on record, and only its files are missing
	why     string
	at      time.Time
	output  content.Piece // the furthest piece of output that was refused, if the upload was output
}

func (w *roomWait) describeFiles() string {
	return fmt.Sprintf("its files wait on worker %s for up to %d days, and arrive once there is room: %s; %s",
		w.worker, shipped.KeptDays, w.why, floor.AdviceFor(w.why))
}

// roomWaits holds the attempts that wait for disk space. It is safe for concurrent use.
type roomWaits struct {
	mu  sync.Mutex
	all map[entropy.AssignmentID]roomWait
}

func (r *roomWaits) add(a entropy.AssignmentID, w roomWait) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all == nil {
		r.all = make(map[entropy.AssignmentID]roomWait)
	}
	if old := r.all[a].output; old.Stream == w.output.Stream {
		w.output.End = max(w.output.End, old.End)
	}
	r.all[a] = w
}

// accept ends a wait, unless the accepted upload is output that stops short of what was refused. After a refusal, a
// worker tries smaller pieces, and some of them fit.
func (r *roomWaits) accept(a entropy.AssignmentID, p content.Piece) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if refused := r.all[a].output; p.Stream == "" || refused.Stream == "" || p.Stream == refused.Stream && p.End >= refused.End {
		delete(r.all, a)
	}
}

func (r *roomWaits) remove(a entropy.AssignmentID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.all, a)
}

func (r *roomWaits) get(a entropy.AssignmentID) (roomWait, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w, ok := r.all[a]
	return w, ok && time.Since(w.at) <= roomWaitTTL
}

// list returns the current waits, and forgets the expired ones.
func (r *roomWaits) list() (list []roomWait) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for a, w := range r.all {
		if time.Since(w.at) > roomWaitTTL {
			delete(r.all, a)
		} else {
			list = append(list, w)
		}
	}
	return list
}

// noteUpload records the outcome of a worker's upload for an attempt. h.Spooled is set if the kind of upload shows that
// the program has exited. If such an attempt must wait, it gives up its slot. It also gets its lease back if that has
// expired, as a running attempt would, so that the job does not run again.
func (s *System) noteUpload(ctx context.Context, h entropy.Held, outcome error) {
	s.noteOutput(ctx, h, content.Piece{}, outcome)
}

// noteOutput is like noteUpload. If the upload was output, p describes it.
func (s *System) noteOutput(ctx context.Context, h entropy.Held, p content.Piece, outcome error) {
	if entropy.ErrorCode(outcome) != entropy.CodeDiskFull {
		s.roomWaits.accept(h.AssignmentID, p)
		return
	}
	j, err := s.jobs.Find(ctx, h.JobID)
	w, known := s.registry.Info(entropy.WorkerID(core.PrincipalFrom(ctx).Name))
	if err != nil || !known {
		return
	}
	follows := slices.ContainsFunc(j.Deliveries(), func(d jobs.FileDelivery) bool { return d.AssignmentID == h.AssignmentID })
	if j.State.Terminal() && !follows {
		return
	}
	ended := h.Spooled || s.registry.Told(w.ID, h.AssignmentID).Phase == jobs.PhaseSent
	wait := roomWait{job: j.ID, name: shipped.Name(j), tenant: j.TenantName(), worker: w.ID, ended: ended, logged: h.Spooled, follows: follows,
		why: entropy.AsError(outcome).Message, at: time.Now(), output: p}
	if j.Spec.Array != nil {
		wait.array = j.Spec.Array.Of
	}
	s.roomWaits.add(h.AssignmentID, wait)
	if !ended || follows {
		return
	}
	if !j.Holds(h.AssignmentID) || j.Granted() {
		cmd := jobs.Reattach{AssignmentID: h.AssignmentID, WorkerID: w.ID, Incarnation: w.Incarnation, TTL: s.cfg.LeaseTTL}
		_, _ = s.jobs.Command(ctx, j.ID, &job.Command{Cmd: cmd}) // the next offer tries again
	}
	s.scheduler.Tell(scheduler.Park{Worker: w.ID, Attempt: h})
}

// withRoomWaits returns the job with a Problem for each pending delivery that waits for disk space. It does not change j.
func (s *System) withRoomWaits(j *entropy.Job) *entropy.Job {
	for i := range j.Attempts {
		for k, d := range j.Attempts[i].Deliveries {
			if w, waits := s.roomWaits.get(d.AssignmentID); waits && d.Pending && j.FilesDeletedAt == nil {
				j = new(*j)
				j.Attempts = slices.Clone(j.Attempts)
				t := &j.Attempts[i]
				t.Deliveries = slices.Clone(t.Deliveries)
				t.Deliveries[k].Problem = w.describeFiles()
			}
		}
	}
	return j
}

// explainRoom adds to x that the job's files wait for disk space.
func (s *System) explainRoom(j *entropy.Job, x *entropy.Explanation) {
	for _, w := range s.roomWaits.list() {
		switch {
		case w.job != j.ID:
		case w.follows:
			x.Notes = append(x.Notes, w.describeFiles())
		case j.Lease == nil:
		case w.ended:
			x.Summary = fmt.Sprintf("its program has exited, and its result waits on worker %s: %s", w.worker, w.why)
			cause := jobs.Hurdle{Code: floor.Hurdle, Text: x.Summary}
			if !reasons.DiskTooSmall.In(w.why) {
				cause.Fix = "entropy files usage"
			}
			if x.Causes = append(x.Causes, cause); !w.logged {
				x.Notes = append(x.Notes, reasons.OutputWaits.String()+" or checkpoint waits on worker "+string(w.worker)+" for disk space on the control plane")
			}
			x.Notes = append(x.Notes, "the result arrives once there is room: "+floor.AdviceFor(w.why))
			return
		default:
			x.Notes = append(x.Notes, fmt.Sprintf("%s, checkpoint, state or message waits on worker %s: %s; %s",
				reasons.OutputWaits, w.worker, w.why, floor.AdviceFor(w.why)))
		}
	}
}

// explainDependencyRoom adds to x that the job cannot start because the result of a dependency waits for disk space.
func (s *System) explainDependencyRoom(j *entropy.Job, x *entropy.Explanation) {
	if j.State == entropy.Running || j.State.Terminal() {
		return
	}
	_, refusal := j.Refusals()
	needsFiles := refusal != nil && reasons.TransitWait.In(refusal.Message)
	waits := slices.DeleteFunc(s.roomWaits.list(), func(w roomWait) bool {
		delays := w.follows && needsFiles || !w.follows && w.ended && j.Blocked
		return !delays || w.tenant != j.TenantName() ||
			!slices.ContainsFunc(j.Spec.After, func(d entropy.Dependency) bool { return d.Job == w.job || d.Job == w.array })
	})
	if len(waits) > 0 {
		w := slices.MinFunc(waits, func(a, b roomWait) int { return cmp.Compare(a.name, b.name) })
		x.Notes = append(x.Notes, fmt.Sprintf("it depends on job %s, whose result waits on worker %s: %s; %s", w.name, w.worker, w.why, floor.AdviceFor(w.why)))
	}
}

// roomAlarms returns an alarm if files of jobs that the caller may see wait for disk space.
func (s *System) roomAlarms(ctx context.Context) []service.Alarm {
	tenant := core.PrincipalFrom(ctx).Within()
	why := make(map[string]string)
	for _, w := range s.roomWaits.list() {
		if tenant == "" || w.tenant == tenant {
			why[w.name] = w.why
		}
	}
	if len(why) == 0 {
		return nil
	}
	ids := slices.Sorted(maps.Keys(why))
	return []service.Alarm{{Kind: alarms.ResultsWaiting, Hint: floor.AdviceFor(why[ids[0]]),
		Text: fmt.Sprintf("the files of %s wait on the workers (%s): %s", human.Count(len(ids), "job"), human.Some(ids, 5), why[ids[0]])}}
}

// messageRoom returns CodeDiskFull if there is no room for a message, an edit or an actor's state of n bytes. An actor gets
// CodeOverloaded instead, after which its client repeats the call, so that it waits and does not fail.
func (s *System) messageRoom(ctx context.Context, n int) error {
	if n <= floor.Tiny || s.cfg.Checkpoints == nil {
		return nil
	}
	who, refusal := core.PrincipalFrom(ctx), s.cfg.Checkpoints.CheckpointRoom(int64(n))
	if who.Role != core.RoleJob {
		return refusal
	}
	attempt := entropy.AssignmentID(who.Token)
	if refusal == nil {
		s.roomWaits.remove(attempt)
		return nil
	}
	why := entropy.AsError(refusal).Message
	if j, err := s.jobs.Find(ctx, entropy.JobID(who.Name)); err == nil && j.Lease != nil {
		s.roomWaits.add(attempt, roomWait{job: j.ID, name: shipped.Name(j), tenant: j.TenantName(), worker: j.Lease.WorkerID, why: why, at: time.Now()})
	}
	return entropy.Errorf(entropy.CodeOverloaded, "%s", why)
}
