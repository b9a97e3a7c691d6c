package worker

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// senders is the number of concurrent Complete calls, so that one batch can be sent while another is being
	// committed. All senders but the first wait for a large batch.
	senders = 4
	// maxTracked limits the number of results held in memory. Further results wait in the spool.
	maxTracked = 20_000
	// maxReuploads is how many times a result's artifacts are uploaded again after the control plane rejects them.
	maxReuploads = 3
)

// result is a job's exit that is waiting for the control plane's verdict.
type result struct {
	ex        executor
	exit      spool.Exit
	size      int64          // of its files and output, in bytes
	replayed  bool           // delivery was delayed by an outage of the control plane or the agent
	reuploads int            // how many times the control plane has asked for its artifacts again
	missing   []string       // hashes to upload; nil means all
	losses    []string       // notes about output and checkpoints that its last upload could not store
	wait      *retry.Backoff // backoff after a "retry" verdict
	rejected  error          // why the control plane did not take the files that follow its completion

	early         []entropy.Artifact // the artifacts of a canceled job that were uploaded before its completion
	outputFollows bool               // the rest of a canceled job's output follows its completion
	delivery      *jobs.Completion   // reports the files that have followed; nil until they are uploaded
	largeChanges  []entropy.Artifact // the large files among those, for the cache

	refused      *entropy.Artifact // the artifact for which the control plane last had no room
	changes      changesWait
	unsavedSince time.Time // when it first had no room for the last checkpoint

	attaches bool             // its output and artifacts are attached to the completion
	attached *jobs.Attachment // the attachment, loaded only while it is being reported

	// Guarded by outbox.mu.
	reported  bool               // its completion has a verdict, and its files follow
	uploads   bool               // it has files to upload before its completion
	waits     bool               // it has had to wait for disk space on the control plane
	withdrawn entropy.Reason     // why the control plane no longer needs the result, or ""
	interrupt context.CancelFunc // cancels the result's upload; nil until the upload begins
	answered  chan struct{}      // closed when its completion has a verdict; nil unless a later attempt waits for that
}

// outbox holds the results that have been read from the spool and are waiting for the control plane's verdict.
type outbox struct {
	ready     *queue[*result] // ready to report
	uploads   *queue[*result] // have files to upload first
	stopped   *queue[*result] // canceled jobs, which upload only their output and small artifacts first
	following *queue[*result] // reported, with files to deliver
	room      chan struct{}   // semaphore with one token for each tracked result

	mu      sync.Mutex
	tracked map[entropy.AssignmentID]*result
	large   map[entropy.AssignmentID]*result // the tracked ones of at least largeResult
	parked  map[entropy.AssignmentID]*result
	replays map[entropy.AssignmentID]bool
	owed    map[entropy.AssignmentID]bool // results from earlier sessions that still have no verdict
	paid    chan struct{}                 // closed when owed is empty
}

func newOutbox() *outbox {
	return &outbox{ready: newQueue[*result](), uploads: newQueue[*result](), stopped: newQueue[*result](), room: make(chan struct{}, maxTracked),
		tracked: map[entropy.AssignmentID]*result{}, parked: map[entropy.AssignmentID]*result{},
		replays: map[entropy.AssignmentID]bool{}, following: newQueue[*result](), large: map[entropy.AssignmentID]*result{}}
}

// list returns the assignments whose results are being delivered.
func (o *outbox) list() (list []entropy.Held) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, r := range o.tracked {
		list = append(list, entropy.Held{JobID: r.exit.Completion.JobID, AssignmentID: id})
	}
	return list
}

// expectReplay notes that a result was already in the spool when this agent started.
func (o *outbox) expectReplay(id entropy.AssignmentID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.replays[id] = true
}

// replaying reports whether expectReplay has noted a result that is not queued yet.
func (o *outbox) replaying(id entropy.AssignmentID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.replays[id]
}

// add queues a result, replacing any earlier result of the same assignment.
func (o *outbox) add(ctx context.Context, r *result) {
	select {
	case o.room <- struct{}{}:
	case <-ctx.Done():
		return
	}
	id := r.exit.ID()
	o.mu.Lock()
	if old := o.tracked[id]; old != nil {
		r.answered, old.answered = old.answered, nil
		<-o.room // the replaced result already holds a token
	}
	o.tracked[id] = r
	if delete(o.large, id); r.size >= largeResult {
		o.large[id] = r
	}
	r.replayed = r.replayed || o.replays[id]
	delete(o.replays, id)
	o.mu.Unlock()
	o.route(r)
}

// setBacklog notes results left over from earlier sessions; they are delivered before new work is claimed.
func (o *outbox) setBacklog(held []entropy.Held) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.owed, o.paid = map[entropy.AssignmentID]bool{}, make(chan struct{})
	for _, h := range held {
		if r := o.tracked[h.AssignmentID]; h.Spooled && (r == nil || !r.reported) {
			o.owed[h.AssignmentID] = true
		}
	}
	o.settle()
}

// settle removes results from owed, and closes paid when none remain. The caller holds mu.
func (o *outbox) settle(ids ...entropy.AssignmentID) {
	if o.owed == nil {
		return
	}
	for _, id := range ids {
		delete(o.owed, id)
	}
	if len(o.owed) == 0 {
		o.owed = nil
		close(o.paid)
	}
}

// settled returns a channel that is closed once every result from earlier sessions has been delivered, or set aside by
// park.
func (o *outbox) settled() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.paid
}

// route puts a result in the queue for its next step.
func (o *outbox) route(r *result) {
	switch left := len(r.exit.Files) > 0 || r.exit.Stdout > 0 || r.exit.Stderr > 0 || r.exit.Checkpoint; {
	case left && over(&r.exit):
		o.beginUpload(r, o.stopped)
	case left && r.reuploads == 0 && attachable(&r.exit):
		r.attaches = true
		o.ready.put(r)
	case left:
		o.beginUpload(r, o.uploads)
	default:
		o.ready.put(r)
	}
}

// current reports whether r is still the latest result of its assignment.
func (o *outbox) current(r *result) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracked[r.exit.ID()] == r
}

func (o *outbox) has(id entropy.AssignmentID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tracked[id] != nil
}

// awaitResult looks for an undelivered result of an earlier attempt of the assignment's job. It returns a channel that is
// closed when the control plane has answered that result, or nil if there is none.
func (o *outbox) awaitResult(a *jobs.Assignment) <-chan struct{} {
	if a.Attempt <= 1 {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for id, r := range o.tracked {
		if r.exit.Completion.JobID == a.JobID && o.parked[id] == nil && !r.reported {
			if r.answered == nil {
				r.answered = make(chan struct{})
			}
			return r.answered
		}
	}
	return nil
}

// releaseSuccessor closes the channel that awaitResult returned, which lets the job's next attempt proceed. The caller
// holds outbox.mu.
func (r *result) releaseSuccessor() {
	if r.answered != nil {
		close(r.answered)
		r.answered = nil
	}
}

// remove drops results that have received a verdict or were replaced.
func (o *outbox) remove(rs []*result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range rs {
		r.releaseSuccessor()
		if id := r.exit.ID(); o.tracked[id] == r {
			o.settle(id)
			delete(o.tracked, id)
			delete(o.large, id)
			delete(o.parked, id)
			<-o.room
		}
	}
}

// park sets aside a result that the control plane does not recognize, until the next registration or epoch.
func (o *outbox) park(r *result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.parked[r.exit.ID()] = r
	r.releaseSuccessor()
	o.settle(r.exit.ID())
}

// unpark requeues the results that the control plane did not recognize. It may recognize them now, if it has been
// restored from a backup in the meantime.
func (o *outbox) unpark() {
	o.mu.Lock()
	again := make([]*result, 0, len(o.parked))
	for id, r := range o.parked {
		delete(o.parked, id)
		again = append(again, r)
	}
	o.mu.Unlock()
	for _, r := range again {
		o.route(r)
	}
}

func (o *outbox) counts() (tracked, parked int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.tracked), len(o.parked)
}

// pump copies job exits, in order, from an executor's spool into the outbox.
func (n *Node) pump(ctx context.Context, ex executor) {
	after, wait := uint64(0), newBackoff()
	for ctx.Err() == nil {
		exits, err := n.gatherExits(ctx, ex, after)
		if err != nil {
			if ctx.Err() == nil {
				n.log.Warn("cannot read results from the executor", slog.Any("error", err))
			}
			wait.Wait(ctx)
			continue
		}
		wait.Reset()
		ids := make([]entropy.AssignmentID, len(exits))
		for i := range exits {
			ids[i] = exits[i].ID()
		}
		n.examineFailures(ctx, exits)
		n.slots.endGrants(exits)
		n.slots.vacate(ids, time.Now())
		n.slots.release(ids...)
		for i := range exits {
			r := &result{ex: ex, exit: exits[i]}
			if len(r.exit.Files) > 0 {
				r.exit.Relocate(n.workspaceOf(r).Path())
			}
			n.findLastCheckpoint(r)
			r.size = n.sizeOf(r)
			n.out.add(ctx, r)
			after = exits[i].Completion.CompletionSeq
		}
		if d := gatherFor(len(exits), n.slots.used()); d > 0 {
			select {
			case <-time.After(d):
			case <-ctx.Done():
			}
		}
	}
}

// gatherFor returns how long pump pauses, given the size of its last batch and the number of running jobs.
// Every batch costs calls and disk flushes on both the worker and the control plane, so a busy worker lets exits
// accumulate. A worker with few jobs never pauses.
func gatherFor(exits, running int) time.Duration {
	const forEach, most = 150 * time.Microsecond, 40 * time.Millisecond
	if running < 16 || exits >= min(many, running/4) {
		return 0
	}
	return min(time.Duration(running)*forEach, most)
}

// send reports results to the control plane until the session ends. It calls the function take to get each batch.
func (s *session) send(take func(context.Context, int) []*result) {
	wait := newBackoff()
	for {
		batch := take(s.ctx, entropy.MaxBatch)
		if len(batch) == 0 {
			return
		}
		batch = slices.DeleteFunc(batch, func(r *result) bool { return !s.n.out.current(r) })
		if rest := s.complete(s.attach(batch)); len(rest) > 0 {
			wait.Wait(s.ctx)
			s.n.out.ready.put(rest...)
			continue
		}
		wait.Reset()
	}
}

// complete reports a batch of results to the control plane and handles the verdicts. It returns the results that must
// be reported again.
func (s *session) complete(batch []*result) (again []*result) {
	if len(batch) == 0 {
		return nil
	}
	items := make([]jobs.Completion, len(batch))
	byID := make(map[entropy.AssignmentID]*result, len(batch))
	for i, r := range batch {
		items[i] = r.exit.Completion
		items[i].Attached = r.attached
		announceFiles(&items[i], r)
		if unsaved := s.n.saves.losses(r.exit.ID()); len(r.losses)+len(unsaved) > 0 {
			items[i].Notes = slices.Concat(r.losses, items[i].Notes, unsaved)
		}
		byID[r.exit.ID()] = r
	}
	replies, err := s.n.conf.Service.Complete(s.ctx, jobs.CompleteRequest{Incarnation: s.reg.Incarnation, Items: items})
	var decided []*result
	var verdicts []jobs.Verdict
	for _, reply := range replies {
		r := byID[reply.AssignmentID]
		if r == nil {
			continue
		}
		delete(byID, reply.AssignmentID)
		if final(reply.Verdict) {
			s.n.noteDelivery(r, reply.Verdict)
			if reply.AwaitsFiles {
				s.n.out.follow(r)
				continue
			}
			decided, verdicts = append(decided, r), append(verdicts, reply.Verdict)
			continue
		}
		s.undecided(r, reply)
	}
	again = s.decide(decided, verdicts)
	for _, r := range byID { // the reply had no verdict for these results
		r.replayed = true
		again = append(again, r)
	}
	if err != nil {
		return s.handleCompleteError(again, err)
	}
	s.n.noteContact()
	return again
}

func final(v jobs.Verdict) bool {
	return v == jobs.VerdictAccepted || v == jobs.VerdictSuperseded || v == jobs.VerdictRefused
}

// handleCompleteError handles a failed Complete call, and returns the results to report again. If the control plane
// rejected the whole request, it bisects the batch to find the offending result, and sets that result aside.
func (s *session) handleCompleteError(rest []*result, err error) []*result {
	if s.ctx.Err() == nil {
		s.endIfStale(err)
		s.n.logCallError("results could not be reported; they stay in the spool", err)
	}
	switch entropy.ErrorCode(err) {
	case entropy.CodeInvalid, entropy.CodeTooLarge:
	default:
		return rest
	}
	if len(rest) == 1 && rest[0].attaches {
		s.n.out.detach(rest[0])
		return nil
	}
	if len(rest) == 1 {
		c := &rest[0].exit.Completion
		if errors.Is(err, entropy.ErrProxyLimit) && (len(c.Artifacts) > 0 || c.Outcome == jobs.OutcomeSucceeded && len(c.Result) > 0) {
			s.giveUp(rest[0], "its result could not be reported: "+err.Error())
			return nil
		}
		s.n.log.Error("the control plane rejected a result; it is parked in the spool", slog.String("assignment_id", string(rest[0].exit.ID())))
		s.n.out.park(rest[0])
		return nil
	}
	half := len(rest) / 2
	return append(s.complete(rest[:half]), s.complete(rest[half:])...)
}

// decide records verdicts in the spools. It returns the results whose verdict could not be recorded; they must be
// reported again.
func (s *session) decide(rs []*result, verdicts []jobs.Verdict) (again []*result) {
	for _, ex := range s.n.executors() {
		var ds []spool.Decision
		var mine []*result
		for i, r := range rs {
			if r.ex == ex {
				ds = append(ds, spool.Decision{AssignmentID: r.exit.ID(), Verdict: verdicts[i]})
				mine = append(mine, r)
			}
		}
		if len(mine) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), callTimeout)
		err := ex.decide(ctx, ds)
		cancel()
		if err != nil {
			s.n.log.Error("cannot write decisions to the spool", slog.Any("error", err))
			again = append(again, mine...)
			continue
		}
		s.count(mine, ds)
		s.n.logs.forget(ds)
		s.n.saves.forget(ds)
		s.n.out.remove(mine)
		for _, d := range ds {
			s.n.forgetUnknown(d.AssignmentID)
		}
	}
	return again
}

func (s *session) count(rs []*result, ds []spool.Decision) {
	for i, r := range rs {
		s.n.counters.delivered.Add(1)
		switch {
		case ds[i].Verdict == jobs.VerdictSuperseded:
			s.n.counters.superseded.Add(1)
		case ds[i].Verdict == jobs.VerdictAccepted && r.replayed:
			s.n.counters.replayed.Add(1)
		}
	}
}

// undecided handles a verdict that is not final, so the result stays in the spool.
func (s *session) undecided(r *result, reply jobs.CompletionReply) {
	switch reply.Verdict {
	case jobs.VerdictNotFound:
		s.n.keepUnknown(r)
	case jobs.VerdictReupload:
		s.reupload(r, reply.Missing, reply.Message)
	default: // retry, or an unknown verdict from a newer control plane
		if r.wait == nil {
			r.wait = newBackoff()
		}
		go func() {
			r.wait.Wait(s.ctx)
			s.n.out.ready.put(r)
		}()
	}
}

// reupload queues a result's artifacts for another upload, or gives up after maxReuploads.
func (s *session) reupload(r *result, missing []string, why string) {
	if r.attaches {
		s.n.out.detach(r)
		return
	}
	if r.reuploads++; r.reuploads > maxReuploads {
		s.giveUp(r, "its artifacts could not be stored: "+why)
		return
	}
	s.n.log.Warn("uploading artifacts again", slog.String("assignment_id", string(r.exit.ID())), slog.String("why", why))
	r.missing = missing
	s.n.out.route(r)
}

// giveUp drops a result's artifacts, which turns a success into a failure. It amends the exit in the spool, and
// pump then delivers the amended exit.
func (s *session) giveUp(r *result, why string) {
	x := r.exit
	x.Files = nil
	c := &x.Completion
	if c.Artifacts = nil; c.Outcome == jobs.OutcomeSucceeded {
		c.Outcome, c.Reason, c.Message, c.Result = jobs.OutcomeFailed, entropy.ReasonArtifact, handler.Cut(why), nil
	} else {
		c.Notes = append(slices.Clip(c.Notes), "its artifacts were not kept: "+why)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), callTimeout)
	defer cancel()
	if err := r.ex.amend(ctx, x); err != nil {
		s.n.log.Error("cannot write a changed result to the spool", slog.Any("error", err))
		go func() {
			newBackoff().Wait(s.ctx)
			s.n.out.uploads.put(r)
		}()
	}
}
