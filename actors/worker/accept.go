package worker

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/internal/handler"
)

// claims asks for work while there are free slots, one claim at a time, until
// ctx or the session ends.
func (s *session) claims(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	defer s.n.slots.dropAhead()
	s.work.Go(func() { s.startSuccessors(ctx) })
	s.deliverFirst(ctx)
	for seq := uint64(1); ; seq++ {
		want, ahead := s.awaitNeed(ctx)
		if want+ahead == 0 || !s.n.awaitSpace(ctx) || !s.awaitSupervisor(ctx) || !s.n.paceUnusable(ctx) {
			return
		}
		asked := boottime.Now()
		reply, ok := s.claim(ctx, seq, min(want, entropy.MaxBatch), ahead)
		if !ok {
			return
		}
		s.n.counters.claimed.Add(int64(len(reply.Assignments)))
		fresh, busy := s.n.slots.reserve(s.takeGrants(reply.Assignments, seq, asked))
		s.n.slots.stock(&reply, ahead, time.Now())
		s.take(fresh)
		if len(reply.Assignments) > 0 || boottime.Now()-asked < longPoll-time.Second { // two clocks may differ a little
			s.polls.wake()
		}
		for _, a := range busy {
			s.work.Go(func() { s.takeWhenFree(a) })
		}
	}
}

// awaitNeed blocks until the worker has free slots or wants jobs ahead, and returns how many of
// each. Both are 0 when ctx ends.
func (s *session) awaitNeed(ctx context.Context) (want, ahead int) {
	for ctx.Err() == nil {
		if ahead, want = s.aheadWanted(), s.n.slots.free(); want+ahead > 0 && !s.n.draining() {
			return want, ahead
		}
		select {
		case <-s.n.slots.freed:
		case <-ctx.Done():
		}
	}
	return 0, 0
}

// paceUnusable delays a claim while the allowlist cannot be read, and reports false when ctx ends.
// The worker keeps claiming, because its refusals tell users what is wrong.
func (n *Node) paceUnusable(ctx context.Context) bool {
	if n.allow == nil {
		return true
	}
	if _, err := n.allow.Policy(); err == nil {
		return true
	}
	select {
	case <-time.After(time.Second):
		return true
	case <-ctx.Done():
		return false
	}
}

// deliverFirst waits until what was done before the session is delivered, or has
// taken too long.
func (s *session) deliverFirst(ctx context.Context) {
	t := time.NewTimer(deliverFirst)
	defer t.Stop()
	select {
	case <-s.n.out.settled():
	case <-t.C:
	case <-ctx.Done():
	}
}

// claim makes one claim. If its answer is lost it is repeated as it was, so that
// the set that was meant for it is not lost with it.
func (s *session) claim(ctx context.Context, seq uint64, want, ahead int) (entropy.ClaimReply, bool) {
	req := entropy.ClaimRequest{Incarnation: s.reg.Incarnation, ClaimSeq: seq, Want: want, Ahead: ahead,
		Grants: s.acceptsGrants(), Wait: entropy.Duration(longPoll)}
	wait := newBackoff()
	for ctx.Err() == nil {
		cctx, cancel := context.WithTimeout(ctx, longPoll+pollSlack)
		reply, err := s.n.conf.Service.Claim(cctx, req)
		cancel()
		if err == nil {
			s.n.touched()
			return reply, true
		}
		if ctx.Err() != nil {
			break
		}
		s.failed(err)
		s.n.trouble("claim failed", err)
		wait.Wait(ctx)
		if (ahead > 0 || req.Grants) && entropy.ErrorCode(err) == entropy.CodeInvalid { // an older control plane has taken over
			s.end(errStale)
			break
		}
		_ = s.sendReturns(ctx) // before these jobs are assigned again; reportGrants repeats it
	}
	s.unanswered = &req
	return entropy.ClaimReply{}, false
}

// take brings claimed assignments to their start, in the background. Those
// with inputs go each for itself: their transfer holds up nobody else. It overwrites as.
func (s *session) take(as []entropy.Assignment) {
	plain := as[:0]
	var refused []entropy.Refusal
	space, gone := s.n.hasSpace(), false
	for i := range as {
		a := &as[i]
		if followsPredecessors(&a.Spec) {
			own := *a
			s.work.Go(func() { s.takeLikePredecessors(own) })
			continue
		}
		if err := s.n.preflight(a, space); err != nil {
			refused = append(refused, refusal(a, err, s.n.draining() || outOfResources(err) || entropy.ErrorCode(err) == entropy.CodeUnavailable))
			continue
		}
		if s.n.gpusGone(s.ctx, a) {
			gone = true
			refused = append(refused, refusal(a, entropy.Errorf(entropy.CodeUnavailable, "a GPU assigned to it is no longer reachable, or other programs use it"), true))
			continue
		}
		if a.Members > 0 {
			own := *a
			s.work.Go(func() { s.takeMember(own) })
			continue
		}
		if answered := s.n.out.awaitSuccess(a); answered != nil {
			own := *a
			s.work.Go(func() { s.takeAfter(answered, own) })
			continue
		}
		if !a.NeedsFetch() {
			plain = append(plain, *a)
			continue
		}
		own := *a
		s.work.Go(func() { s.takeWithInputs(own) })
	}
	if len(refused) > 0 {
		s.work.Go(func() {
			if s.refuse(refused); gone {
				s.end(errChanged) // the fabric is to know which GPUs are left
			}
		})
	}
	if len(plain) > 0 {
		s.work.Go(func() { s.begin(plain) })
	}
}

// takeWhenFree takes an assignment once the attempts that still own its slot or GPUs are
// gone. If they are not in good time before its ACK is due, it is given back.
func (s *session) takeWhenFree(a entropy.Assignment) {
	ctx, cancel := context.WithTimeout(s.ctx, acceptBudget(&a))
	defer cancel()
	if s.n.slots.awaitGPUs(ctx, &a) {
		s.take([]entropy.Assignment{a})
		return
	}
	s.refuse([]entropy.Refusal{refusal(&a, entropy.Errorf(entropy.CodeUnavailable, "its slot or GPU is still in use by an attempt that is stopping"), true)})
}

// takeAfter lets the result of an earlier attempt arrive before the ACK, which would supersede it.
func (s *session) takeAfter(answered <-chan struct{}, a entropy.Assignment) {
	select {
	case <-answered:
	case <-time.After(acceptBudget(&a)):
	case <-s.ctx.Done():
	}
	a.AckTimeout /= 2
	s.take([]entropy.Assignment{a})
}

// acceptBudget is how long an assignment may wait here before it is ACKed.
func acceptBudget(a *entropy.Assignment) time.Duration {
	if a.AckTimeout > 0 {
		return a.AckTimeout.D() / 2
	}
	return 5 * time.Second
}

func refusal(a *entropy.Assignment, err error, transient bool) entropy.Refusal {
	return entropy.Refusal{JobID: a.JobID, AssignmentID: a.AssignmentID, Message: handler.Cut(err.Error()), Transient: transient}
}

// preflight says why an assignment cannot run here, before it is ACKed. Space
// is whether the disk has room.
func (n *Node) preflight(a *entropy.Assignment, space bool) error {
	if err := entropy.ValidateID("assignment", string(a.AssignmentID)); err != nil {
		return err
	}
	if n.draining() {
		return entropy.Errorf(entropy.CodeUnavailable, "the worker is draining")
	}
	if !space {
		return n.diskFull()
	}
	ex := n.executorFor(a)
	if ex == nil {
		return entropy.Errorf(entropy.CodeInvalid, "this worker does not run jobs of this kind")
	}
	if err := n.placeBatch(a); err != nil {
		return err
	}
	if err := ex.check(a); err != nil {
		return err
	}
	_, err := n.allowed(a)
	return err
}

// allowed returns how the node's owner lets a job run here, or why they do not.
func (n *Node) allowed(a *entropy.Assignment) (run exact.Run, err error) {
	if n.allow == nil {
		return run, nil
	}
	if err := n.allowSetup(a); err != nil {
		return run, err
	}
	program := ""
	if a.Spec.Image == "" && a.Spec.Handler == "" && !a.Guest() {
		if program, err = supervisor.Lookup(&a.Spec); err != nil {
			return run, err
		}
	}
	return n.allow.Check(a, program)
}

// refuse gives assignments back. It is repeated until it is answered; without an
// answer the fabric takes them back by itself.
func (s *session) refuse(items []entropy.Refusal) {
	s.n.counters.refused.Add(int64(len(items)))
	wait := newBackoff()
	for s.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
		_, err := s.n.conf.Service.Refuse(ctx, entropy.RefuseRequest{Incarnation: s.reg.Incarnation, Items: items})
		cancel()
		if err == nil {
			break
		}
		s.failed(err)
		if !unreachable(err) {
			s.n.log.Warn("cannot report a refused assignment", slog.Any("error", err))
			break
		}
		wait.Wait(s.ctx)
	}
	for _, r := range items {
		s.n.log.Info("assignment refused", slog.String("job_id", string(r.JobID)), slog.String("why", r.Message))
		s.n.accepting.forget(r.AssignmentID)
		s.n.slots.release(r.AssignmentID)
	}
}

// begin ACKs assignments and starts those whose ACK was answered well.
func (s *session) begin(as []entropy.Assignment) {
	s.start(s.ack(as), halt{})
}

// ack accepts assignments and returns those that the fabric agreed to. The
// trust in their leases counts from before the first try. It overwrites as.
func (s *session) ack(as []entropy.Assignment) []entropy.Assignment { return s.ackInPlaceOf(as, nil) }

// ackInPlaceOf is ack for assignments that were claimed ahead, and take the slots of ended ones.
func (s *session) ackInPlaceOf(as []entropy.Assignment, ended []entropy.Held) []entropy.Assignment {
	items := make([]entropy.Held, len(as))
	for i := range as {
		items[i] = entropy.Held{JobID: as[i].JobID, AssignmentID: as[i].AssignmentID}
		s.n.accepting.note(&as[i])
	}
	sent := boottime.Now()
	results := s.sendAck(items, ended)
	agreed := as[:0]
	for i := range as {
		a := &as[i]
		switch {
		case results == nil && s.ctx.Err() != nil, results != nil && undecided(results[i].Error) && !a.NeedsFetch():
			s.n.slots.suspend(*a)
			continue
		case results == nil:
		case results[i].Error == nil:
			s.n.slots.acked(a.AssignmentID, deadline.Trust(sent, s.ttl(a)))
			agreed = append(agreed, *a)
			continue
		case len(ended) > 0: // as is usual when another worker was free
			s.n.log.Debug("a job that was claimed ahead is not started here", slog.String("job_id", string(a.JobID)), slog.String("why", results[i].Error.Message))
			s.n.slots.dropAhead() // the scheduler has dropped the others too
		default:
			s.n.log.Info("assignment was taken back before it began", slog.String("job_id", string(a.JobID)), slog.String("why", results[i].Error.Message))
		}
		s.n.accepting.forget(a.AssignmentID)
		s.n.slots.release(a.AssignmentID)
	}
	return agreed
}

func (s *session) ttl(a *entropy.Assignment) time.Duration {
	if a.TTL > 0 {
		return a.TTL.D()
	}
	return s.reg.LeaseTTL.D()
}

// sendAck repeats an ACK until it is answered. Nil means that it was not, and
// that nothing may start.
func (s *session) sendAck(items, ended []entropy.Held) []entropy.ItemResult {
	wait := newBackoff()
	for s.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
		results, err := s.n.conf.Service.Ack(ctx, entropy.AckRequest{Incarnation: s.reg.Incarnation, Items: items, Ended: ended})
		cancel()
		if err == nil && len(results) == len(items) {
			s.n.touched()
			return results
		}
		if err == nil {
			err = fmt.Errorf("%d answers to %d ACKs", len(results), len(items))
		}
		if s.ctx.Err() == nil {
			s.failed(err)
			s.n.trouble("ACK failed", err)
		}
		if !unreachable(err) {
			return nil
		}
		wait.Wait(s.ctx)
	}
	return nil
}

// start hands ACKed assignments to their executors. Those that are halted are only
// recorded, and their end is reported.
// The end of the session does not interrupt it: the fabric counts on them.
func (s *session) start(as []entropy.Assignment, h halt) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	for _, ex := range s.n.executors() {
		var items []supervisor.StartItem
		var ids []entropy.AssignmentID
		for i := range as {
			a := &as[i]
			if s.n.executorFor(a) != ex {
				continue
			}
			if items == nil {
				items, ids = make([]supervisor.StartItem, 0, len(as)-i), make([]entropy.AssignmentID, 0, len(as)-i)
			}
			items = append(items, s.n.startItem(a, h))
			ids = append(ids, a.AssignmentID)
			s.n.slots.setTerms(a.AssignmentID, supervisor.TermsOf(&a.Spec, boottime.Now())) // its run timeout counts from now
			s.n.pacer.begin(a, boottime.Now())
		}
		if len(items) > 0 {
			s.startOn(ctx, ex, items, ids)
		}
	}
}

// startItem returns what an executor needs to start an assignment.
func (n *Node) startItem(a *entropy.Assignment, h halt) supervisor.StartItem {
	item := supervisor.StartItem{Assignment: *a, Trust: n.slots.trust(a.AssignmentID),
		MaxLog: n.conf.MaxLog, Note: strings.Trim(n.beginCheckpoints(a)+"; "+n.hiddenGPUs(a), "; "),
		GPUs: n.grant(a), Limits: n.conf.Limits.of(a), Secrets: n.revealed(a.AssignmentID),
		Key: n.keyOf(a.AssignmentID), Broken: h.why, Stopped: h.reason, SpoolsOutput: len(a.Spec.Secrets) == 0}
	n.confine(&item, a)
	item.As = n.accountOf(a)
	return item
}

// confine has a job begin as the node's owner allows it: by the file and in the directory
// that were looked at, whatever has become of their names.
func (n *Node) confine(item *supervisor.StartItem, a *entropy.Assignment) {
	run, err := n.allowed(a)
	if err != nil && item.Broken == "" {
		item.Broken = err.Error()
	}
	item.Same, item.Program = run, run.Program.Path
	if item.Assignment.Spec.Batch != nil {
		item.Worker = n.conf.Name
	}
	if run.Dir != "" {
		item.Assignment.Spec.Cwd = run.Dir
	}
}

func (s *session) startOn(ctx context.Context, ex executor, items []supervisor.StartItem, ids []entropy.AssignmentID) {
	errs, err := s.startPatiently(ctx, ex, items)
	for _, id := range ids {
		s.n.accepting.forget(id)
	}
	if err != nil {
		// Not named by the next heartbeat, their leases end and they run elsewhere.
		s.n.log.Error("acknowledged assignments could not be started", slog.Any("error", err), slog.Int("count", len(ids)))
		s.n.slots.release(ids...)
		return
	}
	var broken []entropy.AssignmentID
	for i, err := range errs {
		if err != nil {
			s.n.log.Error("an acknowledged assignment could not be started", slog.Any("error", err), slog.String("assignment_id", string(ids[i])))
			broken = append(broken, ids[i])
		}
	}
	s.n.slots.settle(ids, ex)
	if len(broken) > 0 {
		s.n.slots.release(broken...)
	}
	if stops := s.n.wanted.stops(ids); len(stops) > 0 { // directed while they were on their way
		s.n.stop(stops)
	}
}

// takeWithInputs fetches an assignment's inputs, the checkpoint that it resumes
// from and its secrets first. What cannot be fetched is given back; what takes longer than the fabric waits for an ACK is ACKed
// meanwhile.
func (s *session) takeWithInputs(a entropy.Assignment) {
	if err := s.n.checkUnlocked(s.ctx, &a); err != nil {
		s.refuse([]entropy.Refusal{refusal(&a, err, true)})
		return
	}
	fetched := make(chan error, 1)
	defer s.n.secrets.Delete(a.AssignmentID)
	ctx, cancel := s.n.fetches.begin(s.ctx, a.AssignmentID)
	defer cancel()
	var acked atomic.Bool
	go func() { fetched <- s.n.equipPatiently(ctx, &a, &acked) }()
	timer := time.NewTimer(acceptBudget(&a))
	defer timer.Stop()
	select {
	case err := <-fetched:
		if err != nil {
			s.n.dropDir(&a)
			s.refuse([]entropy.Refusal{refusal(&a, err, entropy.ErrorCode(err) != entropy.CodeInvalid)})
			return
		}
		s.begin([]entropy.Assignment{a})
	case <-timer.C:
		acked.Store(true)
		agreed := s.ack([]entropy.Assignment{a})
		if len(agreed) == 0 {
			cancel()
			if err := <-fetched; err != nil {
				s.n.log.Debug("fetching inputs was given up", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
			}
			s.n.dropDir(&a)
			return
		}
		s.start(agreed, s.fetched(ctx, fetched))
	}
}
