package memjournal

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The default page sizes, used when a filter sets no limit.
const (
	defaultEventLimit = 1000
	defaultListLimit  = 100
)

// Reader implements the queries of [actors.Journal] by scanning a store. That interface documents them.
type Reader struct {
	Queries
	Store  *Store
	before func() error
}

// NewReader returns a reader of a store. The function argument, if not nil, is called once at the start of each query.
// It may block, and its error fails the query.
func NewReader(s *Store, before func() error) Reader {
	r := Reader{Store: s, before: before}
	r.Each = func(f func(*entropy.Job) error) error { return r.eachIf(anyJob, f) }
	return r
}

func anyJob(*entropy.Job) bool { return true }

func (r Reader) begin() error {
	if r.before == nil {
		return nil
	}
	return r.before()
}

// Job returns a job, or CodeNotFound.
func (r Reader) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	if j, ok := r.Store.State(core.Entity(entropy.KindJob, string(id))).(*entropy.Job); ok {
		return j.Clone(), nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "job %s not found", id)
}

// eachIf calls f for every job for which want returns true, oldest first, until f returns an error.
func (r Reader) eachIf(want func(*entropy.Job) bool, f func(*entropy.Job) error) error {
	if err := r.begin(); err != nil {
		return err
	}
	for j := range r.Store.AllJobs() {
		if !want(j) {
			continue
		}
		if err := f(j); err != nil {
			return err
		}
	}
	return nil
}

// countBy counts the jobs for which want returns true, grouped by key.
func countBy[K comparable, N int | int64](r Reader, want func(*entropy.Job) bool, key func(*entropy.Job) K) (map[K]N, error) {
	counts := make(map[K]N)
	return counts, r.eachIf(want, func(j *entropy.Job) error {
		counts[key(j)]++
		return nil
	})
}

// Jobs returns a page of the summaries of jobs, newest first.
func (r Reader) Jobs(_ context.Context, f entropy.JobFilter) (page entropy.JobPage, err error) {
	if err := r.begin(); err != nil {
		return page, err
	}
	page.Jobs, page.Next, err = newestFirst(slices.Collect(r.Store.AllJobs()), f.Selects, f.Cursor, f.Limit)
	for i, j := range page.Jobs {
		page.Jobs[i] = j.Summary()
	}
	return page, err
}

// newestFirst returns a page of a list that is sorted oldest first. A cursor is the number of
// items that are still to be looked at.
func newestFirst[T any](list []T, selects func(T) bool, cursor string, limit int) (page []T, next string, err error) {
	left, err := strconv.Atoi(cmp.Or(cursor, strconv.Itoa(len(list))))
	if err != nil || left < 0 || left > len(list) || limit < 0 {
		return nil, "", entropy.Errorf(entropy.CodeInvalid, "invalid cursor or limit")
	}
	page = []T{}
	for i, item := range slices.Backward(list[:left]) {
		if !selects(item) {
			continue
		}
		if len(page) == min(cmp.Or(limit, defaultListLimit), entropy.MaxBatch) {
			return page, strconv.Itoa(i + 1), nil
		}
		page = append(page, item)
	}
	return page, "", nil
}

// Counts returns the number of jobs in each state.
func (r Reader) Counts(context.Context) (map[entropy.State]int64, error) {
	return countBy[entropy.State, int64](r, func(j *entropy.Job) bool { return !j.LiveActor() }, func(j *entropy.Job) entropy.State { return j.State })
}

// Retried returns, for each queue, the number of jobs that count against the limit on concurrent retries.
func (r Reader) Retried(context.Context) (map[string]int, error) {
	return countBy[string, int](r, (*entropy.Job).Retried, (*entropy.Job).QueueName)
}

// Waiting returns the number of unfinished jobs without a lease, by tenant.
func (r Reader) Waiting(context.Context) (map[string]int, error) {
	return countBy[string, int](r, func(j *entropy.Job) bool { return !j.State.Terminal() && j.Lease == nil }, (*entropy.Job).TenantName)
}

// EachPast calls f for every job that ended at or after since, or has begun and not
// ended. It does not filter by GPUs.
func (r Reader) EachPast(_ context.Context, since time.Time, _ bool, f func(*entropy.Job) error) error {
	return r.eachIf(func(j *entropy.Job) bool {
		if j.FinishedAt == nil {
			return len(j.Attempts) > 0
		}
		return !j.FinishedAt.Before(since)
	}, f)
}

// EachQueued calls f for every pending job.
func (r Reader) EachQueued(_ context.Context, f func(*entropy.Job) error) error {
	return r.eachIf(func(j *entropy.Job) bool { return j.State == entropy.Pending }, f)
}

// EachLeased calls f for every job that holds a lease.
func (r Reader) EachLeased(_ context.Context, f func(*entropy.Job) error) error {
	return r.eachIf(func(j *entropy.Job) bool { return j.Lease != nil }, f)
}

// EachWake calls f for every job whose WakeAt is set.
func (r Reader) EachWake(_ context.Context, f func(entropy.JobID, time.Time) error) error {
	listed := func(j *entropy.Job) bool { return !j.WakeAt().IsZero() || j.Actor.Unsettled() }
	return r.eachIf(listed, func(j *entropy.Job) error { return f(j.ID, j.WakeAt()) })
}

// Leases returns the assignments that hold a lease at a worker.
func (r Reader) Leases(_ context.Context, w entropy.WorkerID) (held []entropy.Held, err error) {
	err = r.eachIf(func(j *entropy.Job) bool { return j.Lease != nil && j.Lease.WorkerID == w }, func(j *entropy.Job) error {
		held = append(held, entropy.Held{JobID: j.ID, AssignmentID: j.Lease.AssignmentID})
		return nil
	})
	return held, err
}

// Workers returns all workers, oldest first.
func (r Reader) Workers(context.Context) ([]*jobs.Worker, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	return slices.Collect(all[*jobs.Worker](r.Store, core.KindWorker)), nil
}

// Actions returns a page of actions, newest first.
func (r Reader) Actions(_ context.Context, f entropy.ActionFilter) (entropy.ActionPage, error) {
	if err := r.begin(); err != nil {
		return entropy.ActionPage{}, err
	}
	return SelectActions(slices.Collect(all[*actions.Action](r.Store, actions.KindAction)), f)
}

// SelectActions returns one page of the actions in list that match f, newest first. The list must be sorted oldest first.
func SelectActions(list []*actions.Action, f entropy.ActionFilter) (page entropy.ActionPage, err error) {
	page.Actions, page.Next, err = newestFirst(list, f.Selects, f.Cursor, f.Limit)
	return page, err
}

// Document returns a document, or CodeNotFound.
func (r Reader) Document(_ context.Context, entity string) (core.Document, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	if d, ok := r.Store.State(entity).(core.Document); ok {
		return d, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "there is no %s", entity)
}

// Documents calls f with every document of a kind, by ID.
func (r Reader) Documents(_ context.Context, kind string, f func(core.Document) error) error {
	if err := r.begin(); err != nil {
		return err
	}
	byID := func(a, b *head) int { return strings.Compare(a.entity, b.entity) }
	for _, h := range slices.SortedFunc(slices.Values(r.Store.headsOf(kind)), byID) {
		if err := f(r.Store.load(h).(core.Document)); err != nil {
			return err
		}
	}
	return nil
}

// UnmadeArrays returns the arrays whose members have not all been created yet, sorted by ID.
func (r Reader) UnmadeArrays(ctx context.Context) (arrays []*jobs.Array, err error) {
	err = r.Documents(ctx, jobs.KindArray, func(d core.Document) error {
		if a := d.(*jobs.Array); a.Unmade() > 0 {
			arrays = append(arrays, a)
		}
		return nil
	})
	return arrays, err
}

// Events returns a page of the events that the filter selects by entity and type.
func (r Reader) Events(_ context.Context, f entropy.EventFilter) (entropy.EventPage, error) {
	if err := r.begin(); err != nil {
		return entropy.EventPage{}, err
	}
	log := r.Store.Log()
	page := entropy.EventPage{Next: position(log)}
	if f.Latest {
		return page, nil
	}
	if f.After.Seq > page.Next.Seq || f.After != (entropy.Position{}) && f.After.Epoch != page.Next.Epoch {
		return page, entropy.Errorf(entropy.CodeConflict, "position %s does not belong to this journal", f.After).
			WithHint("start again from the beginning")
	}
	for i := f.After.Seq; i < uint64(len(log)); i++ {
		if len(page.Events) == cmp.Or(f.Limit, defaultEventLimit) {
			page.Next.Seq = i
			break
		}
		e := &log[i]
		ofType := f.Type == "" || f.Type == e.Type || strings.HasSuffix(f.Type, ".") && strings.HasPrefix(e.Type, f.Type)
		if ofType && (f.Entity == "" || f.Entity == e.EntityID) {
			page.Events = append(page.Events, *e)
		}
	}
	return page, nil
}

// LastClaim returns a worker's newest claim and the assignments it was granted.
func (r Reader) LastClaim(_ context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error) {
	if err := r.begin(); err != nil {
		return 0, 0, nil, err
	}
	r.Store.mu.Lock()
	defer r.Store.mu.Unlock()
	c := r.Store.claims[w]
	return c.incarnation, c.seq, c.items, nil
}

// Operation returns the record of a completed operation, or nil.
func (r Reader) Operation(_ context.Context, principal, id string) (*core.OperationRecord, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	r.Store.mu.Lock()
	defer r.Store.mu.Unlock()
	if op, ok := r.Store.ops[operationKey{principal, id}]; ok {
		return &op, nil
	}
	return nil, nil
}

// LoadLiveness returns the saved record of worker liveness. It does not call the hook passed to [NewReader].
func (r Reader) LoadLiveness(context.Context) (actors.Liveness, error) {
	return r.Store.Liveness(), nil
}

// Position returns the position of the newest event. It does not call the hook passed to [NewReader].
func (r Reader) Position() entropy.Position { return position(r.Store.Log()) }

func position(log []entropy.Event) entropy.Position {
	return entropy.Position{Epoch: 1, Seq: uint64(len(log))}
}
