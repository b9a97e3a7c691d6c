package actors

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const verbEdit = "edit"

// Edit implements entropy.Service.
func (s *System) Edit(ctx context.Context, id entropy.JobID, r entropy.EditRequest) (result jobs.EditResult, err error) {
	r.Change.Set = cloneSpec(&r.Change.Set)
	e := &editing{s: s, cmd: jobs.Edit{EditRequest: r, Principal: core.PrincipalFrom(ctx).String()}}
	if err := e.run(ctx, id); err != nil {
		return result, err
	}
	if err := s.awaitRecalls(ctx, e.jobs); err != nil {
		return result, err
	}
	if result.Changed = e.changed; slices.Contains(r.Change.Fields(), "run_timeout") {
		if result.Problems, err = s.awaitLimits(ctx, e.jobs); err != nil {
			return result, err
		}
	}
	for _, j := range e.jobs {
		if j.Outdated() && (j.State == entropy.Running || j.Granted()) {
			result.Running++
		}
	}
	result.Job, err = s.Job(ctx, id)
	return result, err
}

// editLock returns a tenant's lock, which is held while it contains a value.
func (s *System) editLock(tenant string) chan struct{} {
	lock, _ := s.editLocks.LoadOrStore(tenant, make(chan struct{}, 1))
	return lock.(chan struct{})
}

// lockEdits serializes a tenant's edits, so that each is applied to the spec that was admitted. Stopping and releasing an
// array with MaxFailures take the lock too, so that neither sees half of the other.
func (s *System) lockEdits(ctx context.Context, tenant string) (unlock func(), err error) {
	lock := s.editLock(tenant)
	select {
	case lock <- struct{}{}:
		return func() {
			<-lock
			retry.Wake(s.failed) // settleFailures skips a locked tenant
		}, nil
	case <-ctx.Done():
		return nil, bell.Canceled(ctx)
	}
}

// editing is one call of Edit. It admits all its changes before it makes any.
type editing struct {
	s       *System
	cmd     jobs.Edit
	arrays  []entropy.JobID // the array, and the arrays that retry its members
	jobs    []*entropy.Job
	changed int
}

func (e *editing) run(ctx context.Context, id entropy.JobID) error {
	j, err := e.s.jobs.Find(ctx, id)
	if err != nil {
		return err
	}
	request, err := e.s.gate.BeginEdit(ctx, j)
	if err == nil {
		err = request.Seal(ctx, j, &e.cmd.Change)
	}
	if err != nil {
		return err
	}
	unlock, err := e.s.lockEdits(ctx, j.TenantName())
	if err != nil {
		return err
	}
	defer unlock()
	defer request.Done()
	if j, err = e.s.jobs.Find(ctx, id); err != nil { // another edit may have held the lock
		return err
	}
	if err := e.collect(ctx, j); err != nil {
		return err
	}
	if err := e.admit(ctx, request); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // a caller that leaves must not leave an array half edited
	if err := e.editArrays(ctx); err != nil {
		return err
	}
	return e.editJobs(ctx)
}

// collect finds the unfinished jobs and arrays that an edit of j changes.
func (e *editing) collect(ctx context.Context, j *entropy.Job) (err error) {
	switch {
	case j.Array != nil:
		err = e.collectMembers(ctx, j)
	case j.Version == 0:
		return jobdir.NotMade(j)
	case e.cmd.MaxRunning != nil || e.cmd.MaxFailures != nil:
		return entropy.Errorf(entropy.CodeInvalid, "job %s is not an array, so it has no limit on running or failing members", j.ID)
	case !j.State.Terminal():
		e.jobs = []*entropy.Job{j}
	}
	if err != nil || len(e.jobs)+len(e.arrays) > 0 {
		return err
	}
	kind := entropy.KindJob
	if j.Array != nil {
		kind = jobs.KindArray
	}
	if _, done, err := e.lookup(ctx, kind, j.ID); err != nil || done {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict, "%s %s has already ended; entropy retry takes the same flags, and runs it again", kind, j.ID)
}

func (e *editing) collectMembers(ctx context.Context, whole *entropy.Job) (err error) {
	if e.jobs, err = e.s.jobs.Members(ctx, whole.ID, unfinishedStates); err != nil {
		return err
	}
	if !whole.State.Terminal() {
		e.arrays = []entropy.JobID{whole.ID}
	}
	if whole.OriginalArray() != whole.ID {
		return nil
	}
	retries, err := e.s.jobs.RetriesOf(ctx, whole)
	for _, j := range retries {
		if j.State.Terminal() {
			continue
		}
		if e.jobs = append(e.jobs, j); j.Spec.Array != nil && !slices.Contains(e.arrays, j.Spec.Array.Of) {
			e.arrays = append(e.arrays, j.Spec.Array.Of)
		}
	}
	return err
}

func (e *editing) admit(ctx context.Context, request *admission.Edit) error {
	if text, _ := json.Marshal(e.cmd.Change); len(text)*len(e.jobs) > jobs.MaxGroupSize { // admission refuses invalid JSON
		return entropy.Errorf(entropy.CodeTooLarge, "an edit of %d bytes for each of %d jobs exceeds %d MiB in total",
			len(text), len(e.jobs), jobs.MaxGroupSize>>20)
	}
	for _, id := range e.arrays {
		if err := request.AdmitArray(ctx, id, &e.cmd); err != nil {
			return err
		}
	}
	for _, j := range e.jobs {
		if err := request.AdmitJob(ctx, j, &e.cmd); err != nil {
			return err
		}
	}
	size, err := request.Reserve(ctx)
	if err != nil {
		return err
	}
	return e.s.messageRoom(ctx, int(size))
}

// editArrays edits the templates, and adds the members that were created from the old ones meanwhile.
func (e *editing) editArrays(ctx context.Context) error {
	known := make(map[entropy.JobID]bool, len(e.jobs))
	for _, j := range e.jobs {
		known[j.ID] = true
	}
	for _, id := range e.arrays {
		record, done, err := e.lookup(ctx, jobs.KindArray, id)
		if err != nil {
			return err
		} else if done {
			continue
		}
		v, err := e.s.feeder.Ask(ctx, &arrayEdit{id, &e.cmd, record}).Await(ctx)
		if err != nil {
			return err
		}
		if a := v.(*jobs.Array); a.Last >= jobs.MaxArray {
			open, err := e.s.openMembers(ctx, id)
			if err != nil {
				return err
			}
			e.changed += a.Unmade()
			e.jobs = append(e.jobs, slices.DeleteFunc(open, func(j *entropy.Job) bool { return known[j.ID] })...)
		}
	}
	return nil
}

// editJobs edits the jobs, and replaces them with their new states.
func (e *editing) editJobs(ctx context.Context) error {
	listed, errs, changed := slices.Clone(e.jobs), make([]error, len(e.jobs)), make([]bool, len(e.jobs))
	for _, waiting := range []bool{false, true} { // running members go first, so that a new MaxRunning counts them
		jobdir.Parallel(len(listed), func(i int) {
			if admission.Waits(listed[i]) == waiting {
				e.jobs[i], changed[i], errs[i] = e.editJob(ctx, listed[i].ID)
			}
		})
	}
	for i := range changed {
		if changed[i] {
			e.changed++
		}
	}
	return cmp.Or(errs...)
}

func (e *editing) editJob(ctx context.Context, id entropy.JobID) (j *entropy.Job, changed bool, err error) {
	record, done, err := e.lookup(ctx, entropy.KindJob, id)
	if err != nil {
		return nil, false, err
	}
	if !done {
		cmd := e.cmd
		cmd.Operation = partOf(ctx, cmd.Operation, id)
		switch out, err := e.s.jobs.Command(ctx, id, &job.Command{Cmd: cmd, Operation: record}); {
		case err == nil:
			return out.Job, !out.Decision.Repeat, nil
		case len(e.arrays) == 0 || entropy.ErrorCode(err) != entropy.CodeConflict: // a member may end meanwhile
			return nil, false, err
		}
	}
	j, err = e.s.cfg.Journal.Job(ctx, id)
	return j, done, err
}

func (e *editing) lookup(ctx context.Context, kind string, id entropy.JobID) (record *core.OperationRecord, done bool, err error) {
	return e.s.ops.Lookup(ctx, partOf(ctx, e.cmd.Operation, id), verbEdit, core.Entity(kind, string(id)))
}

// arrayEdit asks the feeder to edit an array's template. The reply is the *jobs.Array.
type arrayEdit struct {
	id     entropy.JobID
	cmd    *jobs.Edit
	record *core.OperationRecord
}

func (f *feeder) edit(ctx context.Context, m *arrayEdit) (*jobs.Array, error) {
	a, err := f.s.jobs.Array(ctx, m.id)
	if a == nil {
		return nil, cmp.Or[error](err, entropy.Errorf(entropy.CodeNotFound, "array %s not found", m.id))
	}
	ch, err := a.Edit(m.cmd, f.s.cfg.Now())
	unchanged := *a
	unchanged.Version++
	if ch.Operation = m.record; err == nil && !reflect.DeepEqual(ch.State, &unchanged) { // each event stores the whole template
		_, err = f.s.cfg.Journal.Append(ctx, ch)
	}
	return a, err
}
