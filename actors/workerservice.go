package actors

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/fleet"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// caller identifies the calling worker by its credential, and returns its ID and session.
func (s *System) caller(ctx context.Context) (entropy.WorkerID, es.Ref, error) {
	p := core.PrincipalFrom(ctx)
	if p.Role != core.RoleWorker {
		return "", es.Ref{}, entropy.Errorf(entropy.CodeForbidden, "only a registered worker may make this call")
	}
	ref, ok := s.sessionOf(entropy.WorkerID(p.Name))
	if !ok {
		return "", es.Ref{}, entropy.Errorf(entropy.CodeStale, "worker %s is not registered", p.Name).WithHint("register first")
	}
	return entropy.WorkerID(p.Name), ref, nil
}

// checkedCaller is like caller, but also checks that the call comes from the worker's latest registration. The
// incarnation is the number of that registration.
func (s *System) checkedCaller(ctx context.Context, incarnation uint64) (entropy.WorkerID, error) {
	w, ref, err := s.caller(ctx)
	if err != nil {
		return "", err
	}
	if _, err = ref.Ask(ctx, &fleet.Check{Incarnation: incarnation}).Await(ctx); err == nil {
		err = s.saveHeard(ctx, w)
	}
	return w, err
}

// Register implements service.WorkerService.
func (s *System) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	return s.register(ctx, &fleet.Register{Registration: r})
}

func (s *System) register(ctx context.Context, m *fleet.Register) (jobs.Registered, error) {
	p, r := core.PrincipalFrom(ctx), m.Registration
	switch {
	case p.Role != core.RoleWorker && p.Role != core.RoleJoin:
		return jobs.Registered{}, entropy.Errorf(entropy.CodeForbidden, "a %s credential cannot register a worker", p.Role)
	case p.KeyHash != "" && p.KeyHash != r.KeyHash:
		return jobs.Registered{}, entropy.Errorf(entropy.CodeForbidden, "key_hash does not match the presented key")
	}
	if err := core.ValidateID("worker name", p.Name); err != nil {
		return jobs.Registered{}, err
	}
	if err := s.ops.Writable(); err != nil {
		return jobs.Registered{}, err
	}
	id := entropy.WorkerID(p.Name)
	if _, ok := s.sessionOf(id); !ok { // validate first, so that a failed first registration leaves no session behind
		if _, _, err := (&jobs.Worker{ID: id}).Register(r, s.cfg.Now()); err != nil {
			return jobs.Registered{}, err
		}
	}
	ref, err := s.session(id, nil, s.listening.Now())
	if err != nil {
		return jobs.Registered{}, err
	}
	if m.Successor, err = s.isSuccessor(ctx, id, r.KeyHash); err != nil {
		return jobs.Registered{}, err
	}
	m.Accounts = nil // they have their own events
	reply, err := answer[jobs.Registered](ctx, ref.Ask(ctx, m))
	reply.Gossip, reply.Level = s.gossip.Load(), core.Level
	reply.Held = s.trees.markHeld(r.Inventory, reply.Held)
	if err == nil {
		err = cmp.Or(s.addLeaseTTLs(ctx, r.Inventory, reply.Held), s.saveHeard(ctx, id))
	}
	if err == nil && r.Labels[uidrange.Label] != "" {
		err = s.accounts.Adopt(ctx, id, r.Accounts)
	}
	return reply, err
}

// addLeaseTTLs adds the lease TTL of each running assignment to the verdicts for a registering worker.
func (s *System) addLeaseTTLs(ctx context.Context, inventory []entropy.Held, verdicts []jobs.HeldVerdict) error {
	held := make(map[entropy.AssignmentID]entropy.Held, len(inventory))
	for _, h := range inventory {
		held[h.AssignmentID] = h
	}
	for i, v := range verdicts {
		if v.Verdict != jobs.VerdictKeep && v.Verdict != jobs.VerdictReattached {
			continue
		}
		j, err := (&jobPort{s}).Live(ctx, held[v.AssignmentID])
		if err != nil {
			return err
		}
		if j != nil {
			verdicts[i].TTL = j.Lease.TTL
		}
	}
	return nil
}

// answer waits for a worker session's reply to q, and returns it as a T.
func answer[T any](ctx context.Context, q es.Question) (out T, err error) {
	v, err := q.Await(ctx)
	if err != nil {
		return out, err
	}
	if p, ok := v.(*T); ok && p != nil {
		out = *p
	}
	return out, nil
}

// Claim implements service.WorkerService.
func (s *System) Claim(ctx context.Context, r jobs.ClaimRequest) (jobs.ClaimReply, error) {
	w, ref, err := s.caller(ctx)
	if err != nil {
		return jobs.ClaimReply{}, err
	}
	needsAccounts := s.needsAccounts(w)
	if needsAccounts && !s.accounts.Reported(w) && core.Generation(s.cfg.Journal.Position().Epoch) > 0 {
		return jobs.ClaimReply{}, entropy.Errorf(entropy.CodeStale, "a restore or promotion may have lost accounts that %s has", w).WithHint("register again")
	}
	reply, err := answer[jobs.ClaimReply](ctx, ref.Ask(ctx, &fleet.Claim{ClaimRequest: r}))
	reply.Assignments, reply.Ahead = s.markUntrusted(s.withLostLocks(ctx, reply.Assignments)), s.markUntrusted(reply.Ahead)
	reply.Assignments, reply.Ahead = s.openVariables(ctx, reply.Assignments), s.openVariables(ctx, reply.Ahead)
	if needsAccounts {
		reply.Assignments, reply.Ahead = s.accounts.Fill(ctx, reply.Assignments), s.accounts.Fill(ctx, reply.Ahead)
	}
	return reply, err
}

// markUntrusted sets Untrusted in the assignments that are not an admin's. It changes a copy, because the worker's session
// keeps the list.
func (s *System) markUntrusted(list []jobs.Assignment) []jobs.Assignment {
	if s.cfg.User == nil {
		return list
	}
	list = slices.Clone(list)
	for i := range list {
		if i > 0 && list[i].Submitter == list[i-1].Submitter {
			list[i].Untrusted = list[i-1].Untrusted
		} else {
			list[i].Untrusted = !rights.AdminOwns(list[i].Submitter, s.cfg.User)
		}
	}
	return list
}

// openVariables returns the assignments with their sealed variables in plain text. It leaves out those for which that
// fails, and cancels a job whose variables are gone for good.
func (s *System) openVariables(ctx context.Context, list []jobs.Assignment) []jobs.Assignment {
	if !slices.ContainsFunc(list, func(a jobs.Assignment) bool { return sealed.Hashes(a.Spec.Env) != nil }) {
		return list
	}
	opened := make([]jobs.Assignment, 0, len(list))
	for _, a := range list {
		var err error
		if a.Spec.Env, err = s.cfg.Variables.Open(a.Spec.Env); err == nil {
			opened = append(opened, a)
			continue
		}
		s.cfg.Logger.Error("cannot read a job's variables", "job_id", a.JobID, "error", err)
		if entropy.ErrorCode(err) == entropy.CodeInvalid { // if this fails too, the job is assigned again after its ack timeout
			_, _ = s.jobs.Command(ctx, a.JobID, &job.Command{Cmd: jobs.Cancel{Message: entropy.AsError(err).Message}})
		}
	}
	return opened
}

// needsAccounts reports whether a worker runs jobs under users' lasting accounts.
func (s *System) needsAccounts(w entropy.WorkerID) bool {
	info, _ := s.registry.Info(w)
	return info.Labels[uidrange.Label] != ""
}

// Heartbeat implements service.WorkerService.
func (s *System) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	w, ref, err := s.caller(ctx)
	if err != nil {
		return jobs.HeartbeatReply{}, err
	}
	reply, err := answer[jobs.HeartbeatReply](ctx, ref.Ask(ctx, &fleet.Beat{Heartbeat: h}))
	reply.Gossip, reply.Tunnels, reply.Level = s.gossip.Load(), s.tunnels.Waiting(w), core.Level
	if err == nil {
		s.recordLimits(w, h.Limits)
		s.parkUploads(w, h.Held)
		s.unknown.Heard(w, &h)
		reply.Directives.Limits = s.limits.Of(w)
		s.relaySaves(ctx, w, h.Evacuation.Bounded())
		if s.cfg.Heard != nil {
			reply.Proceed = s.cfg.Heard(w, h.Held)
		}
		s.extendLeases(ctx, w, &h, &reply)
		err = s.limitRenewal(ctx, w, &reply)
	}
	return reply, err
}

// Directives implements service.WorkerService.
func (s *System) Directives(ctx context.Context, q jobs.DirectivesRequest) (jobs.Directives, error) {
	w, ref, err := s.caller(ctx)
	if err != nil {
		return jobs.Directives{}, err
	}
	d, err := answer[jobs.Directives](ctx, ref.Ask(ctx, &fleet.Poll{DirectivesRequest: q}))
	d.Limits = s.limits.Of(w)
	return d, err
}

// Leave implements service.WorkerService.
func (s *System) Leave(ctx context.Context, r jobs.LeaveRequest) error {
	_, ref, err := s.caller(ctx)
	if err == nil {
		_, err = ref.Ask(ctx, &fleet.Leave{LeaveRequest: r}).Await(ctx)
	}
	return err
}

// Ack implements service.WorkerService.
func (s *System) Ack(ctx context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error) {
	w, err := s.checkedCaller(ctx, r.Incarnation)
	if err != nil {
		return nil, err
	}
	if len(r.Ended) > 0 && len(r.Items) <= entropy.MaxBatch { // assign prefetched jobs before sending their ACKs
		if _, err := s.scheduler.Ask(ctx, &scheduler.Confirm{Worker: w, AckRequest: r}).Await(ctx); err != nil {
			return nil, err
		}
	}
	results, err := s.askEach(ctx, len(r.Items), func(i int) (entropy.JobID, entropy.AssignmentID, jobs.JobCommand) {
		h := r.Items[i]
		ack := jobs.Ack{AssignmentID: h.AssignmentID, WorkerID: w, Ran: h.Ran.D()}
		if h.Place != nil {
			ack.Place = *h.Place
		}
		return h.JobID, h.AssignmentID, ack
	})
	for i, x := range results {
		if entropy.ErrorCode(x.Err()) == entropy.CodeConflict { // the job is on hold or was edited, so free its slot without waiting for the ACK timeout
			s.jobs.Tell(string(r.Items[i].JobID), &job.Command{Cmd: jobs.GiveBack{AssignmentID: x.AssignmentID, WorkerID: w, Cause: entropy.CauseReturned}})
		}
	}
	return results, err
}

// Refuse implements service.WorkerService.
func (s *System) Refuse(ctx context.Context, r jobs.RefuseRequest) ([]jobs.ItemResult, error) {
	w, err := s.checkedCaller(ctx, r.Incarnation)
	if err != nil {
		return nil, err
	}
	return s.askEach(ctx, len(r.Items), func(i int) (entropy.JobID, entropy.AssignmentID, jobs.JobCommand) {
		x := r.Items[i]
		cause := jobs.CauseRefused
		if x.Transient && x.Message == "" { // returned unstarted; a stopping worker does this with any assignment
			cause = entropy.CauseReturned
		} else if x.Transient {
			cause = jobs.CauseTransient
		}
		return x.JobID, x.AssignmentID, jobs.GiveBack{AssignmentID: x.AssignmentID, WorkerID: w, Cause: cause, Message: x.Message}
	})
}

// askEach sends one command per item of a batch and gathers the results in order.
func (s *System) askEach(ctx context.Context, n int, item func(int) (entropy.JobID, entropy.AssignmentID, jobs.JobCommand)) ([]jobs.ItemResult, error) {
	if n > entropy.MaxBatch {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%d items in one call, at most %d are allowed", n, entropy.MaxBatch)
	}
	results := make([]jobs.ItemResult, n)
	questions := make([]es.Question, n)
	asked := make([]bool, n)
	for i := range n {
		id, a, cmd := item(i)
		results[i].AssignmentID = a
		if err := core.ValidateID("job id", string(id)); err != nil {
			results[i].Error = entropy.AsError(err)
			continue
		}
		questions[i], asked[i] = s.jobs.Ask(ctx, string(id), &job.Command{Cmd: cmd}), true
	}
	for i := range n {
		if asked[i] {
			out, err := jobdir.Await(ctx, questions[i])
			if results[i].Error = entropy.AsError(err); err == nil && out.Job.Spec.Nodes != nil {
				results[i].Places = out.Job.Places()
			}
		}
	}
	return results, nil
}

// Complete implements service.WorkerService.
func (s *System) Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	if len(r.Items) > entropy.MaxBatch {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%d completions in one call, at most %d are allowed", len(r.Items), entropy.MaxBatch)
	}
	w, err := s.checkedCaller(ctx, r.Incarnation)
	if err != nil {
		return nil, err
	}
	replies := make([]jobs.CompletionReply, len(r.Items))
	questions := make([]es.Question, len(r.Items))
	for i := range r.Items {
		replies[i].AssignmentID = r.Items[i].AssignmentID
		if err := checkCompletion(&r.Items[i]); err != nil {
			replies[i].Verdict, replies[i].Message = jobs.VerdictRefused, err.Error()
		}
	}
	unpublished := s.content.StoreResults(ctx, r.Items, replies)
	for i := range r.Items { // send all commands before waiting, so that they share a commit
		if replies[i].Verdict == "" {
			cmd := jobs.Complete{Completion: r.Items[i], WorkerID: w, Unpublished: unpublished[i]}
			cmd.Attached = nil
			questions[i] = s.jobs.Ask(ctx, string(cmd.JobID), &job.Command{Cmd: cmd})
		}
	}
	for i := range r.Items {
		if replies[i].Verdict == "" {
			s.awaitVerdict(ctx, &r.Items[i], questions[i], &replies[i])
		}
	}
	return replies, nil
}

func checkCompletion(c *jobs.Completion) error {
	if err := core.ValidateID("job id", string(c.JobID)); err != nil {
		return err
	}
	if err := core.ValidateID("assignment id", string(c.AssignmentID)); err != nil {
		return err
	}
	switch c.Outcome {
	case jobs.OutcomeSucceeded, jobs.OutcomeFailed, jobs.OutcomeStopped:
	default:
		return entropy.Errorf(entropy.CodeInvalid, "invalid outcome %q: must be succeeded, failed or stopped", c.Outcome)
	}
	if len(c.Artifacts) > jobs.MaxJobArtifacts || len(c.Result) > jobs.MaxResult {
		return entropy.Errorf(entropy.CodeTooLarge, "a completion may have at most %d artifacts and a result of at most %d bytes",
			jobs.MaxJobArtifacts, jobs.MaxResult)
	}
	if d := c.Delivery; d != nil && d.Changes != nil && (d.Changes.Size < 0 || len(c.Blobs) == 0 || c.Blobs[len(c.Blobs)-1].SHA256 != d.Changes.SHA256) {
		return entropy.Errorf(entropy.CodeInvalid, "the changes of a delivery need a size, and their manifest as the last blob")
	}
	for _, a := range c.Artifacts {
		if !jobs.LocalPath(a.Name) || !core.ValidSHA256(a.SHA256) || a.Size < 0 || a.Replaces != "" && !core.ValidSHA256(a.Replaces) {
			return entropy.Errorf(entropy.CodeInvalid, "artifact %q has an invalid name, sha256 or size", a.Name)
		}
	}
	return nil
}

func (s *System) awaitVerdict(ctx context.Context, c *jobs.Completion, q es.Question, reply *jobs.CompletionReply) {
	out, err := jobdir.Await(ctx, q)
	switch entropy.ErrorCode(err) {
	case "":
		reply.Verdict, reply.Repeat, reply.Message = out.Decision.Verdict, out.Decision.Repeat, out.Decision.Message
		s.checkpoints.Drop(out.Job)
		s.roomWaits.remove(c.AssignmentID)
		reply.AwaitsFiles = out.Job != nil && out.Job.AwaitsFiles(c.AssignmentID)
	case entropy.CodeForbidden, entropy.CodeInvalid:
		reply.Verdict, reply.Message = jobs.VerdictRefused, err.Error()
	default:
		reply.Verdict, reply.Message = jobs.VerdictRetry, err.Error()
	}
	staged := len(c.Artifacts) > 0 || c.Delivery != nil && !c.Delivery.Pending
	if staged && !reply.AwaitsFiles && (reply.Verdict == jobs.VerdictAccepted || reply.Verdict == jobs.VerdictSuperseded) {
		s.cfg.Store.Discard(c.AssignmentID) // uploads that were not published are kept for inspection
	}
}
