// Package jobdir finds jobs and arrays by ID, and sends commands to the jobs' actors.
//
// An ID may name a job, an array, or a member of a large array that has not been created yet. The last
// two are returned as jobs too, although the journal has no job for them.
package jobdir

import (
	"context"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Journal is the subset of the journal that a [Directory] reads.
type Journal interface {
	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error)
	Document(ctx context.Context, entity string) (core.Document, error)
	Documents(ctx context.Context, kind string, f func(core.Document) error) error
	States(ctx context.Context, ids []entropy.JobID) (map[entropy.JobID]entropy.State, error)
	Members(ctx context.Context, array entropy.JobID) (jobs.ArrayTally, error)
}

// Directory reads jobs from the journal and reaches their actors. It is safe for concurrent use.
type Directory struct {
	Journal    Journal
	Callers    *Callers // may be nil
	*es.Shards          // the jobs' actors; methods that only read the journal work while this is nil

	planned map[entropy.JobID][]*entropy.Job // retries that are about to be created, by original array; see WithRetries
}

// Find returns a job, or a synthetic job that represents an array or a member that has not been created yet.
func (dir *Directory) Find(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	if err := core.ValidateID("job id", string(id)); err != nil {
		return nil, err
	}
	if j := dir.Callers.find(ctx, id); j != nil {
		return j, nil
	}
	j, missing := dir.Journal.Job(ctx, id)
	if entropy.ErrorCode(missing) != entropy.CodeNotFound {
		return j, missing
	}
	a, t, err := dir.Tally(ctx, id)
	switch {
	case err != nil:
		return nil, err
	case a != nil:
		return a.Job(&t), nil
	}
	if m, err := dir.UnmadeMember(ctx, id); m != nil || err != nil {
		return m, err
	}
	return dir.Journal.Job(ctx, id) // look again: the member may have been created since the first lookup
}

// FindJob is Find, but refuses an array. Call it before a command, so that an unknown ID starts no actor.
func (dir *Directory) FindJob(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := dir.Find(ctx, id)
	if err == nil && j.Array != nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "%s is an array of %d jobs", id, j.Array.Count).
			WithHint("specify one member, such as %s", entropy.MemberID(id, j.Array.First))
	}
	return j, err
}

// Standings returns the states of jobs and arrays. Those that do not exist are absent.
func (dir *Directory) Standings(ctx context.Context, ids []entropy.JobID) (map[entropy.JobID]jobs.Standing, error) {
	states, err := dir.Journal.States(ctx, ids)
	if err != nil {
		return nil, err
	}
	at := make(map[entropy.JobID]jobs.Standing, len(ids))
	for _, id := range ids {
		if state, ok := states[id]; ok {
			at[id] = jobs.Standing{State: state}
			continue
		}
		_, t, err := dir.Tally(ctx, id)
		if err != nil {
			return nil, err
		}
		if len(t.States) > 0 {
			at[id] = jobs.Standing{State: t.State(), Bad: t.Bad, As: t.BadState}
		}
	}
	return at, nil
}

// Command asks a job's actor and awaits the answer. Never call it in an actor.
func (dir *Directory) Command(ctx context.Context, id entropy.JobID, c *job.Command) (*job.Outcome, error) {
	return Await(ctx, dir.Ask(ctx, string(id), c))
}

// Await waits for the outcome of a command.
func Await(ctx context.Context, q es.Question) (*job.Outcome, error) {
	v, err := q.Await(ctx)
	if err != nil {
		return nil, err
	}
	return v.(*job.Outcome), nil
}

// MayAccept returns nil if the calling worker's artifacts and logs for an assignment are still worth storing; see
// [entropy.Job.MayAccept].
func (dir *Directory) MayAccept(ctx context.Context, id entropy.JobID, a entropy.AssignmentID) error {
	if err := core.ValidateID("job id", string(id)); err != nil {
		return err
	}
	if err := core.ValidateID("assignment id", string(a)); err != nil {
		return err
	}
	w := entropy.WorkerID(core.PrincipalFrom(ctx).Name)
	_, err := dir.Ask(ctx, string(id), &job.MayAccept{AssignmentID: a, WorkerID: w}).Await(ctx)
	return err
}

// StartedAttempt returns the started attempt with a number, or the newest if number is 0; nil if there is none.
func StartedAttempt(j *entropy.Job, number int) *entropy.Attempt {
	for i := len(j.Attempts) - 1; i >= 0; i-- {
		if t := &j.Attempts[i]; t.StartedAt != nil && (number == 0 || t.Number == number) {
			return t
		}
	}
	return nil
}

// parallelism is how many jobs one call works on at once.
const parallelism = 64

// Parallel calls f for each of 0 to n-1 with bounded concurrency, and waits for all calls to return.
func Parallel(n int, f func(i int)) {
	var wg sync.WaitGroup
	next := make(chan int)
	for range min(n, parallelism) {
		wg.Go(func() {
			for i := range next {
				f(i)
			}
		})
	}
	for i := range n {
		next <- i
	}
	close(next)
	wg.Wait()
}
