package actors

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	apijobs "github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/jobref"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// jobOperation is a cancel, hold or similar request for one job, or for a whole array.
type jobOperation struct {
	id   entropy.JobID
	op   entropy.Operation
	verb string // recorded with the operation's ID, to detect reuse of that ID for another request
	cmd  apijobs.JobCommand
}

// newJobOperation returns the request for a verb other than retry. Only prioritize uses priority.
func newJobOperation(ctx context.Context, verb entropy.Verb, id entropy.JobID, op entropy.Operation, priority int) *jobOperation {
	o, principal := &jobOperation{id: id, op: op, verb: string(verb)}, core.PrincipalFrom(ctx).String()
	switch verb {
	case entropy.VerbCancel:
		o.cmd = apijobs.Cancel{Message: op.Reason, Operation: op.ID, Principal: principal}
	case entropy.VerbHold:
		o.cmd = apijobs.Hold{Message: op.Reason, Operation: op.ID, Principal: principal}
	case entropy.VerbRelease:
		o.cmd = apijobs.Unhold{Operation: op.ID, Principal: principal}
	case entropy.VerbPrioritize:
		o.cmd = apijobs.Reprioritize{Priority: priority, Operation: op.ID, Principal: principal}
	}
	return o
}

// Cancel implements entropy.Service.
func (s *System) Cancel(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	return s.operate(ctx, newJobOperation(ctx, entropy.VerbCancel, id, op, 0))
}

// Hold implements entropy.Service.
func (s *System) Hold(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	return s.operate(ctx, newJobOperation(ctx, entropy.VerbHold, id, op, 0))
}

// Release implements entropy.Service.
func (s *System) Release(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	return s.operate(ctx, newJobOperation(ctx, entropy.VerbRelease, id, op, 0))
}

// Prioritize implements entropy.Service.
func (s *System) Prioritize(ctx context.Context, id entropy.JobID, priority int, op entropy.Operation) (*entropy.Job, error) {
	if err := s.gate.MayPrioritize(ctx, priority); err != nil {
		return nil, err
	}
	return s.operate(ctx, newJobOperation(ctx, entropy.VerbPrioritize, id, op, priority))
}

// Requeue implements entropy.Service.
func (s *System) Requeue(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	if _, err := s.jobs.FindJob(ctx, id); err != nil {
		return nil, err
	}
	return s.operate(ctx, &jobOperation{id, op, "requeue", apijobs.Requeue{Operation: op.ID, Principal: core.PrincipalFrom(ctx).String()}})
}

// operate carries out an operation, and returns once a canceled or held job can no longer start.
func (s *System) operate(ctx context.Context, o *jobOperation) (*entropy.Job, error) {
	j, err := s.record(ctx, o)
	if err != nil {
		return nil, err
	}
	jobs := []*entropy.Job{j}
	err = s.awaitRecalls(ctx, jobs)
	return jobs[0], err
}

// record commits an operation, unless it is a repeat.
func (s *System) record(ctx context.Context, o *jobOperation) (*entropy.Job, error) {
	record, done, err := s.ops.Lookup(ctx, o.op, o.verb, core.Entity(entropy.KindJob, string(o.id)))
	if err != nil {
		return nil, err
	}
	j, err := s.jobs.Find(ctx, o.id) // check first, so that a command for an unknown job creates nothing
	switch {
	case err != nil || done:
		return j, err
	case j.Array != nil:
		return s.operateOnRuns(ctx, o, j)
	case j.Version == 0:
		return nil, jobdir.NotMade(j)
	}
	out, err := s.jobs.Command(ctx, o.id, &job.Command{Operation: record, Cmd: o.cmd})
	if err != nil {
		if s.ops.Repeated(ctx, record, err) == nil {
			return s.jobs.Find(ctx, o.id)
		}
		return nil, err
	}
	if _, releases := o.cmd.(apijobs.Unhold); releases && j.Spec.Named != nil {
		_, err = s.turns.EndBackoff(ctx, j)
	}
	return out.Job.Clone(), err // the actor's copy must not be modified
}

// Bulk implements entropy.Service.
func (s *System) Bulk(ctx context.Context, r entropy.BulkRequest) (entropy.BulkReply, error) {
	if err := r.Validate(); err != nil {
		return entropy.BulkReply{}, err
	}
	ctx = apijobs.WithOriginal(ctx, false) // a superseded run must never be retried in bulk
	if r.Verb == entropy.VerbPrioritize {
		if err := s.gate.MayPrioritize(ctx, r.Priority); err != nil {
			return entropy.BulkReply{}, err
		}
	}
	if len(r.Failed) > 0 || r.Dependents { // serialize bulk retries, so that two cannot retry the same job
		select {
		case s.recovering <- struct{}{}:
			defer func() { <-s.recovering }()
		case <-ctx.Done():
			return entropy.BulkReply{}, ctx.Err()
		}
	}
	if len(r.Failed) > 0 {
		return s.retryFailed(ctx, &r)
	}
	if r.DryRun {
		return s.countMatches(ctx, &r)
	}
	if err := s.ops.Writable(); err != nil {
		return entropy.BulkReply{}, err
	}
	if r.Dependents || r.Changes != nil {
		return s.retryDependents(ctx, &r)
	}
	ids, next := r.IDs, ""
	unmade := 0
	var refused []apijobs.BulkItem
	if len(ids) == 0 {
		for _, a := range s.selectedLazyArrays(&r) {
			if _, err := s.feeder.Ask(ctx, newJobOperation(ctx, r.Verb, a.ID, r.Operation, r.Priority)).Await(ctx); err != nil {
				return entropy.BulkReply{}, err
			}
			if now, err := s.jobs.Array(ctx, a.ID); err == nil && now != nil && now.Rest != nil { // the feeder may have created more members meanwhile
				unmade += now.Rest.Count
			}
		}
		page, err := s.latestRuns(ctx, r.Selected())
		if err != nil {
			return entropy.BulkReply{}, err
		}
		next = page.Next
		ids, refused = s.spareNamed(ctx, &r, page.Jobs)
	}
	items, err := s.bulkItems(ctx, &r, ids)
	if err != nil {
		return entropy.BulkReply{}, err
	}
	items = append(items, refused...)
	return entropy.BulkReply{Matched: int64(len(items) + unmade), Items: items, Next: next}, nil
}

// latestRuns reads a page of the jobs that a filter selects. Listings, exports and bulk requests all use it.
func (s *System) latestRuns(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	return s.jobs.Latest(ctx, f, s.cfg.Journal.Jobs)
}

// countSelected counts the stored jobs that a request by filter would act on.
func (s *System) countSelected(ctx context.Context, r *entropy.BulkRequest) (int64, error) {
	f := r.Selected()
	n, err := s.cfg.Journal.CountJobs(ctx, f)
	if err == nil {
		n, err = s.jobs.CountLatest(ctx, f, n)
	}
	if err != nil || r.Verb != entropy.VerbRetry && len(r.Except)+len(r.Only) == 0 {
		return n, err
	}
	f.OmitEnv = true
	for j, err := range pages.Jobs(ctx, s.latestRuns, f) {
		if err != nil {
			return 0, err
		}
		if ok, _ := s.selectsJob(ctx, r, j); !ok {
			n--
		}
	}
	return max(n, 0), nil
}

// spareNamed returns the jobs to act on, among those that a filter selected, and an error for each of the others.
func (s *System) spareNamed(ctx context.Context, r *entropy.BulkRequest, selected []*entropy.Job) (ids []entropy.JobID, refused []apijobs.BulkItem) {
	for _, j := range selected {
		if ok, err := s.selectsJob(ctx, r, j); ok {
			ids = append(ids, j.ID)
		} else if err != nil {
			refused = append(refused, apijobs.BulkItem{ID: j.ID, Error: entropy.AsError(err)})
		}
	}
	return ids, refused
}

// selectsJob reports whether a request acts on a job that its filter matches. If not, the error is the reason to report, if any.
// A retry skips the jobs that have been retried, and brings back only the actors that the filter names.
func (s *System) selectsJob(ctx context.Context, r *entropy.BulkRequest, j *entropy.Job) (bool, error) {
	if excepts(r, j) {
		return false, nil
	}
	if r.Verb != entropy.VerbRetry || r.Filter.Number != 0 {
		return true, nil
	}
	if !removed(j) {
		return s.isLatestRun(ctx, r, j)
	}
	if latest, err := s.checkLatest(ctx, j); !latest || r.Filter.NamesActors() {
		return latest, err
	}
	return false, entropy.Errorf(entropy.CodeConflict, "actor %q was not brought back; select it by name, or by the label %s=%s",
		j.Spec.Named, apijobs.LabelKind, j.Spec.Named.Kind)
}

// isLatestRun reports whether no retry has replaced a job, except the one that this request has made before it was repeated.
func (s *System) isLatestRun(ctx context.Context, r *entropy.BulkRequest, j *entropy.Job) (bool, error) {
	if j.OriginalArray() != "" || !reruns.Unsuccessful(j) { // a listing has only the latest runs of members
		return true, nil
	}
	runs, err := reruns.NewIndex(s.cfg.Journal).Runs(ctx, j)
	if err != nil || reruns.Current(runs).ID == j.ID {
		return err == nil, err
	}
	if r.Operation.ID == "" {
		return false, nil
	}
	c := cloning{s: s, principal: rights.Scope(core.PrincipalFrom(ctx)), op: partOf(ctx, r.Operation, j.ID), resume: r.Resume,
		to: make(map[entropy.JobID]entropy.JobID)}
	made, err := c.findRepeat(ctx, j)
	return made != nil, err
}

// excepts reports whether a request leaves out a job. Its lists can name the job, its array, or the array that it retries.
func excepts(r *entropy.BulkRequest, j *entropy.Job) bool {
	original := j.OriginalArray()
	names := func(id entropy.JobID) bool {
		return id == j.ID || original != "" && id == original || j.Spec.Array != nil && id == j.Spec.Array.Of
	}
	return slices.ContainsFunc(r.Except, names) || len(r.Only) > 0 && !slices.ContainsFunc(r.Only, names)
}

// bulkItems applies a request's verb to each job separately.
func (s *System) bulkItems(ctx context.Context, r *entropy.BulkRequest, ids []entropy.JobID) ([]apijobs.BulkItem, error) {
	jobs, errs := make([]*entropy.Job, len(ids)), make([]error, len(ids))
	apply := func(i int) { jobs[i], errs[i] = s.bulkItem(ctx, r, ids[i]) }
	switch {
	case r.Verb == entropy.VerbRetry:
		for _, round := range s.retryOrder(ctx, ids) {
			jobdir.Parallel(len(round), func(i int) { apply(round[i]) })
		}
	case r.Verb == entropy.VerbRelease && len(r.IDs) > 0: // the jobs are queued in the order in which they were named
		for i := range ids {
			apply(i)
		}
	default:
		jobdir.Parallel(len(ids), apply)
	}
	if err := s.awaitRecalls(ctx, jobs); err != nil {
		return nil, err
	}
	items := make([]apijobs.BulkItem, len(ids))
	for i, j := range jobs {
		item := &items[i]
		if item.ID, item.Error = ids[i], entropy.AsError(errs[i]); errs[i] != nil {
			continue
		}
		if item.State = j.State; r.Verb == entropy.VerbRetry {
			item.New = j.ID
		} else if r.WithJobs {
			item.Job = j
		}
	}
	return items, nil
}

// selectedLazyArrays returns the arrays whose not yet created members match a request. Only the first page of a
// request selects any. Search terms are matched against the fields that all members share.
func (s *System) selectedLazyArrays(r *entropy.BulkRequest) (arrays []*apijobs.Array) {
	f := r.Selected()
	if f.Cursor != "" || r.Verb == entropy.VerbRetry {
		return nil
	}
	for _, x := range s.lazyArrays.all() {
		member := entropy.Job{ID: x.array.ID, State: x.state(), Spec: x.array.Spec, Principal: x.array.Principal,
			Lineage: x.array.Lineage, CreatedAt: x.array.CreatedAt}
		if f.Number == 0 { // members match their array's number in a text search, but not in a filter by number
			member.Number = x.array.Number
		}
		member.Spec.Array = &entropy.ArrayMember{Of: x.array.ID}
		member.Held = x.array.Rest != nil && x.array.Rest.Held
		if f.Selects(&member) && !excepts(r, &member) {
			arrays = append(arrays, x.array)
		}
	}
	return arrays
}

// countMatches counts the jobs that a request selects.
func (s *System) countMatches(ctx context.Context, r *entropy.BulkRequest) (reply entropy.BulkReply, err error) {
	reply.Items = []apijobs.BulkItem{}
	if len(r.IDs) == 0 {
		reply.At = s.cfg.Now()
		reply.Matched, err = s.countSelected(ctx, r)
		for _, a := range s.selectedLazyArrays(r) {
			reply.Matched += int64(a.Unmade())
		}
		return reply, err
	}
	for i := 0; i < len(r.IDs) && r.Verb == entropy.VerbRetry; i++ {
		if err := s.checkRetry(ctx, r, r.IDs[i]); err != nil {
			reply.Items = append(reply.Items, apijobs.BulkItem{ID: r.IDs[i], Error: entropy.AsError(err)})
		}
	}
	at, err := s.jobs.Standings(ctx, r.IDs)
	reply.Matched = int64(len(at))
	return reply, err
}

// bulkItem carries out the request's verb on one job.
func (s *System) bulkItem(ctx context.Context, r *entropy.BulkRequest, id entropy.JobID) (*entropy.Job, error) {
	op := partOf(ctx, r.Operation, id)
	switch {
	case r.Resume:
		return s.resume(ctx, id, op)
	case r.Verb == entropy.VerbRetry:
		return s.Retry(ctx, id, op)
	}
	return s.record(ctx, newJobOperation(ctx, r.Verb, id, op, r.Priority))
}

// operateOnRuns carries out an operation on the unfinished members of an array and on their retries. It is not atomic,
// but repeating it after an error completes it.
func (s *System) operateOnRuns(ctx context.Context, o *jobOperation, whole *entropy.Job) (*entropy.Job, error) {
	ctx = apijobs.WithOriginal(ctx, false)
	err := s.jobs.AddRetries(ctx, whole)
	var retries []entropy.JobID
	if err == nil && core.PrincipalFrom(ctx).Role != core.RoleJob { // a retry is outside the tree of an actor
		retries, err = jobref.RetryIDs(ctx, s.cfg.Journal, whole, unfinishedStates)
	}
	switch state := whole.StateWithRetries(); {
	case err != nil:
	case !whole.State.Terminal():
		err = s.operateOnArray(ctx, o, whole)
	case !state.Terminal() && core.PrincipalFrom(ctx).Role == core.RoleJob:
		return nil, entropy.Errorf(entropy.CodeForbidden, "only retries of array %s are unfinished, and a job can change only its descendants", whole.ID)
	case len(retries) == 0 && (o.verb != "cancel" || state != entropy.Canceled):
		ended := entropy.Errorf(entropy.CodeConflict, "every member of array %s has already finished", whole.ID)
		if whole.Array.Retries != nil && state != entropy.Failed && state != entropy.Canceled {
			return nil, ended
		}
		return nil, ended.WithHint("rerun the members that did not succeed with entropy retry %s", whole.ID)
	}
	for i := 0; i < len(retries) && err == nil; i++ {
		err = s.operateOnRetry(ctx, *o, retries[i])
	}
	if err != nil {
		return nil, err
	}
	return s.Job(ctx, whole.ID)
}

// operateOnRetry extends an operation on an array to a job or array that retries members, unless that has ended meanwhile.
func (s *System) operateOnRetry(ctx context.Context, o jobOperation, id entropy.JobID) error {
	o.id, o.op = id, partOf(ctx, o.op, id)
	j, err := s.jobs.Find(ctx, id)
	if err == nil && j.Array != nil {
		return s.operateOnArray(ctx, &o, j)
	} else if err == nil {
		_, err = s.operate(ctx, &o)
	}
	if entropy.ErrorCode(err) == entropy.CodeConflict {
		return nil
	}
	return err
}

// operateOnArray carries out an operation on every unfinished member of an array, but not on their retries.
func (s *System) operateOnArray(ctx context.Context, o *jobOperation, whole *entropy.Job) error {
	if whole.Array.MaxFailures > 0 {
		unlock, err := s.lockEdits(ctx, whole.TenantName())
		if err != nil {
			return err
		}
		defer unlock()
	}
	if whole.Array.Last >= apijobs.MaxArray { // handle uncreated members first, so that the listing below includes any created meanwhile
		if _, err := s.feeder.Ask(ctx, o).Await(ctx); err != nil {
			return err
		}
	}
	open, err := s.openMembers(ctx, whole.ID)
	if err != nil {
		return err
	}
	errs := make([]error, len(open))
	changed := make([]*entropy.Job, len(open))
	for _, running := range []bool{false, true} { // running jobs go last, or waiting ones would start in the slots that a cancel frees
		jobdir.Parallel(len(open), func(i int) {
			if part := *o; running == (open[i].State == entropy.Running) {
				part.id, part.op = open[i].ID, partOf(ctx, o.op, open[i].ID)
				changed[i], errs[i] = s.record(ctx, &part)
			}
		})
	}
	for _, err := range errs {
		if err != nil && entropy.ErrorCode(err) != entropy.CodeConflict { // a conflict means that the job ended meanwhile
			return err
		}
	}
	return s.awaitRecalls(ctx, changed)
}

// partOf derives the operation on one job from an operation on many.
func partOf(ctx context.Context, op entropy.Operation, id entropy.JobID) entropy.Operation {
	if op.ID != "" {
		op.ID = string(operation.DerivedID("part", core.PrincipalFrom(ctx).String(), op.ID, string(id)))
	}
	return op
}
