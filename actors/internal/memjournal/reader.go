package memjournal

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
)

// defaultEventLimit is the size of a page of events when the filter sets none.
const defaultEventLimit = 1000

// Reader answers the queries of [actors.Journal] by scanning a store; see there for
// their contracts. The remaining queries come from entropytest, given
// [Reader.EachJob] and [Reader.AllActions].
type Reader struct {
	Store *Store
	// Before, if not nil, is called once at the start of each query. It may block,
	// and its error fails the query.
	Before func() error
}

func (r Reader) begin() error {
	if r.Before == nil {
		return nil
	}
	return r.Before()
}

// Job returns a job, or CodeNotFound.
func (r Reader) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	if j, ok := r.Store.State(entropy.Entity(entropy.KindJob, string(id))).(*entropy.Job); ok {
		return j, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "there is no job %s", id)
}

// EachJob calls f for every job, oldest first, until f returns an error.
func (r Reader) EachJob(f func(*entropy.Job) error) error {
	return r.eachIf(func(*entropy.Job) bool { return true }, f)
}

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

// countBy counts the jobs that want selects, by key.
func countBy[K comparable, N int | int64](r Reader, want func(*entropy.Job) bool, key func(*entropy.Job) K) (map[K]N, error) {
	counts := make(map[K]N)
	return counts, r.eachIf(want, func(j *entropy.Job) error {
		counts[key(j)]++
		return nil
	})
}

// Jobs returns all jobs that the filter selects, in one page.
func (r Reader) Jobs(_ context.Context, f entropy.JobFilter) (page entropy.JobPage, err error) {
	err = r.eachIf(f.Selects, func(j *entropy.Job) error {
		page.Jobs = append(page.Jobs, j)
		return nil
	})
	return page, err
}

// Counts returns the number of jobs in each state.
func (r Reader) Counts(context.Context) (map[entropy.State]int64, error) {
	return countBy[entropy.State, int64](r, func(*entropy.Job) bool { return true }, func(j *entropy.Job) entropy.State { return j.State })
}

// Retried returns the number of jobs that take up a retry slot, by queue.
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
	return r.eachIf(func(j *entropy.Job) bool { return !j.WakeAt().IsZero() }, func(j *entropy.Job) error { return f(j.ID, j.WakeAt()) })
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
func (r Reader) Workers(context.Context) ([]*entropy.Worker, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	return slices.Collect(all[*entropy.Worker](r.Store, entropy.KindWorker)), nil
}

// AllActions returns all actions, oldest first.
func (r Reader) AllActions() ([]*entropy.Action, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	return slices.Collect(all[*entropy.Action](r.Store, entropy.KindAction)), nil
}

// Document returns a document, or CodeNotFound.
func (r Reader) Document(_ context.Context, entity string) (entropy.Document, error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	if d, ok := r.Store.State(entity).(entropy.Document); ok {
		return d, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "there is no %s", entity)
}

// Documents calls f with every document of a kind, by ID.
func (r Reader) Documents(_ context.Context, kind string, f func(entropy.Document) error) error {
	if err := r.begin(); err != nil {
		return err
	}
	byID := func(a, b *head) int { return strings.Compare(a.entity, b.entity) }
	for _, h := range slices.SortedFunc(slices.Values(r.Store.headsOf(kind)), byID) {
		if err := f(r.Store.load(h).(entropy.Document)); err != nil {
			return err
		}
	}
	return nil
}

// UnmadeArrays returns the arrays that have unmade members, by ID.
func (r Reader) UnmadeArrays(ctx context.Context) (arrays []*entropy.Array, err error) {
	err = r.Documents(ctx, entropy.KindArray, func(d entropy.Document) error {
		if a := d.(*entropy.Array); a.Unmade() > 0 {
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
func (r Reader) Operation(_ context.Context, principal, id string) (*entropy.OperationRecord, error) {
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

// LoadLiveness returns the saved liveness. It does not call Before.
func (r Reader) LoadLiveness(context.Context) (actors.Liveness, error) {
	return r.Store.Liveness(), nil
}

// Position returns the position of the newest event. It does not call Before.
func (r Reader) Position() entropy.Position { return position(r.Store.Log()) }

func position(log []entropy.Event) entropy.Position {
	return entropy.Position{Epoch: 1, Seq: uint64(len(log))}
}
