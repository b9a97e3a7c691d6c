package actors

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/checkpoints"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/mail"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/jobref"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// cloning creates retries of finished jobs as one atomic group. It first collects the jobs and assigns their
// new IDs, and then creates the new jobs.
type cloning struct {
	s         *System
	request   *admission.Request
	tickets   admission.Tickets
	principal string // the caller, among whose operations op.ID is unique
	op        entropy.Operation
	resume    bool // the new jobs inherit the files, checkpoints, states and messages of the old
	actors    mail.Resumption
	waited    time.Duration          // for checkpoints that are still being uploaded
	changes   *entropy.RetryChanges  // applied to the jobs that the request names; may be nil
	implied   bool                   // the jobs added from now on are dependents, which the request did not name
	cautious  bool                   // skip a dependent if it is another user's, or if its retry was canceled or has run
	skipped   map[entropy.JobID]bool // the jobs and arrays that were skipped because they are another user's
	units     []unit
	to        map[entropy.JobID]entropy.JobID // maps the ID of an old job or array to its replacement
	partial   map[entropy.JobID]bool          // the old arrays whose replacement lacks some of their unsuccessful members
	runs      *reruns.Index
	edits     map[entropy.JobID][]arrayChange // caches editsOf
}

// unit is one item to retry: a finished job, or an array together with the members that will run again.
type unit struct {
	job     *entropy.Job
	array   *jobs.Array
	whole   *entropy.Job // the array, summarized as a job
	members []jobdir.Member
	rerun   bool // a successful original array runs again, so the new array is not labeled as its retry
	changes *entropy.RetryChanges
	implied bool                 // it is retried as a dependent
	after   []entropy.Dependency // dependencies of the new job or array
}

func (u *unit) id() entropy.JobID {
	if u.array != nil {
		return u.array.ID
	}
	return u.job.ID
}

// jobs returns the old jobs that run again.
func (u *unit) jobs() (jobs []*entropy.Job) {
	if u.job != nil {
		return []*entropy.Job{u.job}
	}
	for _, m := range u.members {
		jobs = append(jobs, m.Current)
	}
	return jobs
}

func (s *System) newCloning(ctx context.Context, op entropy.Operation, dryRun bool) (*cloning, error) {
	r, err := s.gate.Begin(ctx, dryRun)
	return &cloning{s: s, request: r, tickets: make(admission.Tickets), principal: rights.Scope(core.PrincipalFrom(ctx)), op: op,
		to: make(map[entropy.JobID]entropy.JobID), partial: make(map[entropy.JobID]bool), runs: reruns.NewIndex(s.cfg.Journal),
		edits: make(map[entropy.JobID][]arrayChange), actors: mail.Resumption{Service: s.mailService, Now: s.cfg.Now}}, err
}

// newID returns the ID of an old job's replacement. Repeating the operation yields the same ID.
func (c *cloning) newID(old entropy.JobID) entropy.JobID {
	if id := c.to[old]; id != "" {
		return id
	}
	if c.op.ID == "" {
		return entropy.JobID(entropy.NewID())
	}
	return c.derivedID(old)
}

func (c *cloning) derivedID(old entropy.JobID) entropy.JobID {
	return operation.DerivedID("clone", c.principal, c.op.ID, string(old))
}

// addJob adds a finished job to the set to retry.
func (c *cloning) addJob(ctx context.Context, old *entropy.Job) error {
	if !old.State.Terminal() {
		return notEnded(old)
	}
	if err := c.checkNotRepaired(ctx, old); err != nil {
		return err
	}
	c.units = append(c.units, unit{job: old, changes: c.changes, implied: c.implied})
	c.to[old.ID] = c.newID(old.ID)
	return nil
}

// checkNotRepaired refuses any run of a member that a retry has repaired, because another retry would replace its result.
func (c *cloning) checkNotRepaired(ctx context.Context, old *entropy.Job) error {
	if old.OriginalArray() == "" {
		return nil
	}
	runs, err := c.earlierRuns(ctx, old)
	if run := reruns.Current(runs); err == nil && run != nil && run.State == entropy.Succeeded && run.Spec.Labels[jobs.LabelRetryOf] != "" {
		return entropy.Errorf(entropy.CodeConflict, "this member was already retried, and has succeeded as job %s", jobref.Of(run)).
			WithHint("to run it again outside its array: entropy clone %s", jobref.Of(run))
	}
	return err
}

// addArray adds an array's unsuccessful members to the set to retry, or every member if all succeeded.
func (c *cloning) addArray(ctx context.Context, id entropy.JobID) error {
	a, t, err := c.s.jobs.Tally(ctx, id)
	if err == nil && a == nil {
		err = entropy.Errorf(entropy.CodeNotFound, "array %s not found", id)
	}
	if err != nil {
		return err
	}
	whole := a.Job(&t)
	states, err := c.statesToRetry(ctx, a, whole)
	if err != nil {
		return err
	}
	members, err := c.s.jobs.ToRetry(ctx, whole, c.newID(id), states)
	if err != nil {
		return err
	}
	c.addMembers(unit{array: a, whole: whole, members: members, rerun: states == nil && whole.OriginalArray() == id, changes: c.changes}, c.newID(id))
	return nil
}

// statesToRetry checks that an array can be retried, and returns the states of the members that run again; nil means all.
func (c *cloning) statesToRetry(ctx context.Context, a *jobs.Array, whole *entropy.Job) ([]entropy.State, error) {
	id := a.ID
	if !whole.State.Terminal() {
		return nil, notEnded(whole)
	}
	states := []entropy.State{entropy.Failed, entropy.Canceled}
	if whole.State == entropy.Succeeded {
		states = nil
	}
	n, err := c.s.cfg.Journal.CountJobs(ctx, entropy.JobFilter{Array: id, States: states})
	switch {
	case err != nil:
		return nil, err
	case n > jobs.MaxGroup:
		return nil, entropy.Errorf(entropy.CodeTooLarge, "cannot retry %d members of array %s: one retry creates at most %d jobs", n, id, jobs.MaxGroup).
			WithHint("retry the failed members individually with entropy retry --array %s, or submit the array again", id)
	case n == 0 && a.Rest == nil:
		return nil, entropy.Errorf(entropy.CodeNotFound, "the members of array %s were removed by the retention policy", id).WithHint("submit the array again")
	}
	return states, nil
}

// addMembers adds the array unit u to the set to retry. next is the ID of the new array that will hold the retried members.
func (c *cloning) addMembers(u unit, next entropy.JobID) {
	u.implied = c.implied
	c.units, c.to[u.array.ID] = append(c.units, u), next
	for _, m := range u.members {
		c.to[m.Original.ID] = entropy.MemberID(next, m.Index)
		c.to[m.Current.ID] = c.to[m.Original.ID]
	}
}

// accept creates the new jobs atomically.
func (c *cloning) accept(ctx context.Context) error {
	g, err := jobs.NewGroup(nil, c.principal, c.s.clock.Now())
	if err != nil {
		return err
	}
	jobs := c.s.jobs.WithRetries(c.plannedMembers())
	for i := range c.units {
		u := &c.units[i]
		if u.after, err = c.dependencies(ctx, jobs, u); err != nil {
			return err
		}
		if err := c.make(ctx, g, u); err != nil {
			return err
		}
	}
	if c.resume && !inherits(g) {
		if u := &c.units[0]; u.job != nil && u.job.FilesDeletedAt != nil { // the inputs may be gone too, so do not suggest a plain retry
			return checkpoints.CannotResume(u.id(), "lost its checkpoints when its files were deleted").WithHint("submit the job again")
		}
		return checkpoints.CannotResume(c.units[0].id(), "has no checkpoint")
	}
	_, err = c.s.acceptGroup(ctx, c.request, g, c.tickets, nil)
	return err
}

func (c *cloning) make(ctx context.Context, g *jobs.Group, u *unit) (err error) {
	if u.array == nil {
		j, err := c.groupJob(ctx, u, u.job, nil)
		if err != nil {
			return err
		}
		return g.AddJob(j)
	}
	old, id := u.array, c.to[u.array.ID]
	next := &jobs.Array{ID: id, Version: 1, SpecHash: string(operation.DerivedID("retry", old.SpecHash, string(old.ID))),
		Spec: old.Spec, Count: len(u.members), First: old.FirstOfRest(), MaxRunning: old.MaxRunning, MaxFailures: old.MaxFailures,
		CreatedAt: c.s.cfg.Now().UTC().Truncate(time.Millisecond)}
	if n := len(u.members); n > 0 {
		next.First, next.Last = u.members[0].Index, u.members[n-1].Index
		next.Spec.Batch = retriedBatch(u.members[0].Current)
		last := newest(u.members).Current.Spec // it has the changes of earlier retries
		if err := c.applyMissedEdits(ctx, newest(u.members).Current, &last); err != nil {
			return err
		}
		next.Spec.Project, next.Spec.Setup, next.Spec.Resources, next.Spec.RunTimeout = last.Project, last.Setup, last.Resources, last.RunTimeout
		next.Spec.Here, next.Spec.Git = last.Here, ""
	}
	if r := old.Rest; r != nil { // the array was canceled before all its members were created
		next.Rest, next.Count, next.Last = &jobs.ArrayRest{Count: r.Count, Replace: r.Replace}, next.Count+r.Count, old.Last
	}
	waited := len(u.members) > 0 && failedForDependency(newest(u.members).Current)
	if u.limitTimes(&next.Spec, waited); waited && old.Rest != nil {
		next.Rest.Held = old.Rest.Held
	}
	next.Spec.RetryOf = old.ID
	labelRetry(&next.Spec, old.Job(new(jobs.ArrayTally)).OriginalArray())
	if u.rerun {
		labelRetry(&next.Spec, "")
	}
	next.Spec.After = u.after
	if c.tickets[id], err = c.admitArray(ctx, u, &next.Spec); err != nil {
		return err
	}
	jobs := make([]jobs.GroupJob, len(u.members))
	for i, m := range u.members {
		member := &entropy.ArrayMember{Of: id, Index: m.Index, MaxRunning: old.MaxRunning, MaxFailures: old.MaxFailures}
		if jobs[i], err = c.groupJob(ctx, u, m.Current, member); err != nil {
			return err
		}
	}
	return g.AddArray(next, jobs)
}

// admitArray runs the admission checks on the spec that the members of a new array share. If the spec's project or
// setup comes from an earlier retry, the new array belongs to the owner of that retry.
func (c *cloning) admitArray(ctx context.Context, u *unit, spec *entropy.JobSpec) (*admission.Ticket, error) {
	x := admission.Retry{Old: u.whole, Array: u.whole, Changes: u.changes, Spec: spec}
	inherited := !reflect.DeepEqual(spec.Project, u.whole.Spec.Project) || !reflect.DeepEqual(spec.Setup, u.whole.Spec.Setup)
	if ticket, err := c.request.AdmitRetry(ctx, x); err != nil || !inherited {
		return ticket, err
	}
	x.Old = newest(u.members).Current
	return c.request.AdmitRetry(ctx, x)
}

func (c *cloning) groupJob(ctx context.Context, u *unit, old *entropy.Job, member *entropy.ArrayMember) (jobs.GroupJob, error) {
	spec := retried(old)
	if err := c.applyMissedEdits(ctx, old, &spec); err != nil {
		return jobs.GroupJob{}, err
	}
	u.limitTimes(&spec, failedForDependency(old))
	spec.After, spec.Array = u.after, member
	if c.resume && dirid.ModeOf(&spec).UsesSubmitDir() && old.FilesDeletedAt == nil {
		spec.Labels = admission.WithLabel(spec.Labels, joblabel.Resumed, "yes")
	}
	if u.rerun {
		labelRetry(&spec, "")
	}
	ticket, err := c.request.AdmitRetry(ctx, admission.Retry{Old: old, Array: u.whole, Changes: u.changes, Spec: &spec})
	if err != nil {
		return jobs.GroupJob{}, err
	}
	c.tickets[c.to[old.ID]] = ticket
	hash, err := spec.SpecHash()
	j := jobs.GroupJob{ID: c.to[old.ID], Hash: hash, Spec: spec, Hold: old.Held && failedForDependency(old)}
	if c.resume && err == nil {
		j.Inherited, err = c.inheritance(ctx, old)
	}
	if c.resume && err == nil && old.ActorResumable() {
		j.Then, err = c.actors.Commands(ctx, old, j.ID)
	}
	return j, err
}

// failedForDependency reports whether a job failed because of a dependency, without starting. The retry of such a job
// keeps the job's hold and its NotBefore time.
func failedForDependency(j *entropy.Job) bool {
	return j.State == entropy.Failed && j.Reason == entropy.ReasonDependency
}

// limitTimes adjusts the time window of a retry's spec. It keeps NotBefore only if the old job failed while waiting for
// a dependency (waited), and NotAfter only if the job is retried as a dependent rather than by explicit request.
func (u *unit) limitTimes(spec *entropy.JobSpec, waited bool) {
	if !waited {
		spec.NotBefore = nil
	}
	if !u.implied {
		spec.NotAfter = nil
	}
}

// labelRetry labels the spec of a retried array or array member with the ID of the original array. If original is "",
// the spec starts a new chain of retries.
func labelRetry(spec *entropy.JobSpec, original entropy.JobID) {
	spec.Labels = admission.WithLabel(spec.Labels, jobs.LabelRetryOf, string(original))
}

// newest returns the member whose current job was created last.
func newest(members []jobdir.Member) jobdir.Member {
	return slices.MaxFunc(members, func(x, y jobdir.Member) int {
		return cmp.Compare(x.Current.CreatedAt.UnixNano(), y.Current.CreatedAt.UnixNano())
	})
}

// retried returns the spec for a retry of old.
func retried(old *entropy.Job) entropy.JobSpec {
	spec := old.Spec
	spec.RetryOf, spec.Batch, spec.Git = old.ID, retriedBatch(old), "" // a shared directory may have another commit by now
	labelRetry(&spec, old.OriginalArray())
	spec.Labels = admission.WithLabel(spec.Labels, reruns.LabelFirstRun, reruns.FirstRun(old))
	spec.Labels = admission.WithLabel(spec.Labels, joblabel.Resumed, "")
	spec.Array = nil   // the retry is not a member of the old array
	spec.Console = nil // no client is attached to the retry
	return spec
}

// retriedBatch returns the sbatch settings for a retry of the given job. The retry of an unsuccessful array member
// keeps the original SLURM_ARRAY_JOB_ID; see [slurm.RetriedArray].
func retriedBatch(old *entropy.Job) *entropy.Batch {
	if old.Spec.Batch == nil {
		return nil
	}
	b, number := *old.Spec.Batch, slurm.RetriedArray(&old.Spec)
	if m := old.Spec.Array; old.State == entropy.Succeeded {
		number = ""
	} else if number == "" && m != nil && m.Number != 0 {
		number = strconv.FormatUint(m.Number, 10)
	}
	b.Variables = admission.WithLabel(b.Variables, slurm.ArrayJobID, number)
	return &b
}

func notEnded(j *entropy.Job) error {
	return entropy.Errorf(entropy.CodeConflict, "job %s is %s; only a finished job can be retried", j.ID, j.State).WithHint("cancel it first, or wait")
}

// resume is like Retry, but the new jobs start from the files and checkpoints of the jobs that they replace.
func (s *System) resume(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	old, err := s.jobs.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	if old.State == entropy.Lost || removed(old) { // it resumes anyway
		return s.Retry(ctx, id, op)
	}
	return s.clone(ctx, old, op, true)
}

// clone retries a finished job. For an array it retries the members that did not succeed, or every member if
// all succeeded.
func (s *System) clone(ctx context.Context, old *entropy.Job, op entropy.Operation, resume bool) (_ *entropy.Job, err error) {
	c, err := s.newCloning(ctx, op, false)
	if err != nil {
		return nil, err
	}
	if c.resume = resume; op.ID != "" {
		if made, err := c.findRepeat(ctx, old); made != nil || err != nil {
			return made, err
		}
	}
	if old.Array != nil {
		err = c.addArray(ctx, old.ID)
	} else {
		err = c.addJob(ctx, old)
	}
	if err == nil {
		err = c.accept(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.jobs.Find(ctx, c.to[old.ID])
}

// findRepeat detects a duplicate request. If this operation has already created a retry of the given job, findRepeat
// returns that retry. Otherwise it stores the ID for the new retry in c.to and returns nil.
func (c *cloning) findRepeat(ctx context.Context, old *entropy.Job) (*entropy.Job, error) {
	id := c.newID(old.ID)
	if old.Array == nil && !c.resume { // use the same ID as earlier releases, so that their retries are found
		id = operation.DerivedID("retry", c.principal, c.op.ID)
	}
	made, err := c.s.jobs.Find(ctx, id)
	if err == nil && made.Spec.RetryOf == old.ID && rights.Newer(old, made) { // the match retries a pruned job with the same ID
		id = operation.DerivedID(string(id), strconv.FormatUint(old.Number, 10))
		made, err = c.s.jobs.Find(ctx, id)
	}
	if c.to[old.ID] = id; entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && made.Spec.RetryOf != old.ID {
		return nil, nil
	}
	return made, err
}

// checkRetry dry-runs the retry of one job or array. An unfinished job yields a conflict error, but any other
// error takes precedence.
func (s *System) checkRetry(ctx context.Context, r *entropy.BulkRequest, id entropy.JobID) error {
	old, err := s.jobs.Find(ctx, id)
	if err != nil {
		return err
	}
	if removed(old) && r.Changes == nil && !r.Dependents {
		_, err := s.turns.Revive(ctx, old, true)
		return err
	}
	c, err := s.newCloning(ctx, entropy.Operation{}, true)
	if err != nil {
		return err
	}
	if old.State.Terminal() {
		return c.retry(ctx, r, []entropy.JobID{id})
	}
	c.units, c.to[id] = []unit{{job: old, changes: r.Changes}}, c.newID(id)
	return cmp.Or(c.accept(ctx), notEnded(old))
}

func inherits(g *jobs.Group) bool {
	return slices.ContainsFunc(g.Jobs, func(j jobs.GroupJob) bool {
		return len(j.Inherited)+len(j.Then) > 0 || j.Spec.Labels[joblabel.Resumed] != ""
	})
}
