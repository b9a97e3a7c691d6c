package actors

import (
	"maps"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// graph is the dependency graph. It tracks the blocked jobs and the number of unfinished members of each array.
// It is loaded at startup and then updated in commit order. It only indicates which jobs to recheck; the
// journal determines whether a job may start. It is safe for concurrent use.
type graph struct {
	mu         sync.Mutex
	waiting    map[entropy.JobID]*waitingJob
	downstream map[entropy.JobID][]entropy.JobID // dependents of each job or array; may list jobs that no longer wait
	arrays     map[entropy.JobID]*openArray      // unfinished arrays
}

// openArray is an array with members that have not ended.
type openArray struct {
	open int
	bad  bool // a member failed or was canceled, and the dependents were already rechecked
}

// waitingJob is a job that is blocked on dependencies.
type waitingJob struct {
	after []entropy.Dependency // from its spec
	open  []entropy.JobID      // dependencies not known to have ended, without duplicates
}

func newGraph() *graph {
	return &graph{waiting: make(map[entropy.JobID]*waitingJob), downstream: make(map[entropy.JobID][]entropy.JobID), arrays: make(map[entropy.JobID]*openArray)}
}

// open returns the number of an array's members that have not ended.
func (g *graph) open(array entropy.JobID) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	if a := g.arrays[array]; a != nil {
		return a.open
	}
	return 0
}

// wait adds a blocked job and its dependencies.
func (g *graph) wait(id entropy.JobID, after []entropy.Dependency) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := &waitingJob{after: after, open: make([]entropy.JobID, 0, len(after))}
	for _, d := range after {
		w.open = append(w.open, d.Job)
	}
	slices.Sort(w.open)
	w.open = slices.Compact(w.open)
	for _, up := range w.open {
		g.downstream[up] = append(g.downstream[up], id)
	}
	g.waiting[id] = w
}

// blocked returns how many jobs wait for others.
func (g *graph) blocked() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return int64(len(g.waiting))
}

// settled removes a job that is no longer blocked.
func (g *graph) settled(id entropy.JobID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.waiting, id)
}

// after returns a job's dependencies, and whether it is blocked.
func (g *graph) after(id entropy.JobID) ([]entropy.Dependency, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w, ok := g.waiting[id]
	if !ok {
		return nil, false
	}
	return w.after, true
}

// array increases an array's count of unfinished members by the given number.
func (g *graph) array(id entropy.JobID, open int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.arrays[id] == nil {
		g.arrays[id] = new(openArray)
	}
	g.arrays[id].open += open
}

// ended records the end of a job. It returns the dependents to recheck, and the array that ended with the job,
// if any.
func (g *graph) ended(j *entropy.Job) (look []entropy.JobID, array entropy.JobID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	good := j.State == entropy.Succeeded
	look = g.appendAffected(look, j.ID, true, good)
	if j.Spec.Array == nil {
		return look, ""
	}
	return g.membersEnded(look, j.Spec.Array.Of, 1, good)
}

// canceled records that n members of an array were canceled before they were created. Its results are the same
// as those of ended.
func (g *graph) canceled(of entropy.JobID, n int) (look []entropy.JobID, array entropy.JobID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.membersEnded(nil, of, n, false)
}

func (g *graph) membersEnded(look []entropy.JobID, of entropy.JobID, n int, good bool) (_ []entropy.JobID, array entropy.JobID) {
	a := g.arrays[of]
	if a == nil { // the array was not loaded; that is a bug elsewhere, but harmless here
		return look, ""
	}
	if a.open -= n; a.open == 0 {
		delete(g.arrays, of)
		return g.appendAffected(look, of, true, good), of
	}
	if good || a.bad { // recheck only after the first failure: there may be many dependents and many failures
		return look, ""
	}
	a.bad = true
	return g.appendAffected(look, of, false, false), ""
}

// appendAffected finds the blocked jobs that may now start or fail because of the job or array with the ID up, and
// appends them to the given slice. The all argument is true if that dependency has ended, and false if only one of its
// members has failed. The good argument is false after a failure or cancellation.
func (g *graph) appendAffected(look []entropy.JobID, up entropy.JobID, all, good bool) []entropy.JobID {
	for _, id := range g.downstream[up] {
		w := g.waiting[id]
		if w == nil {
			continue
		}
		if all {
			w.close(up)
		}
		if len(w.open) == 0 || !good && w.needs(up) {
			look = append(look, id)
		}
	}
	if all {
		delete(g.downstream, up)
	}
	return look
}

// close records that a dependency has ended.
func (w *waitingJob) close(up entropy.JobID) {
	if i, found := slices.BinarySearch(w.open, up); found {
		w.open = slices.Delete(w.open, i, i+1)
	}
}

// needs reports whether the job waits for the success of another.
func (w *waitingJob) needs(up entropy.JobID) bool {
	return slices.ContainsFunc(w.after, func(d entropy.Dependency) bool { return d.Job == up && d.On != jobs.OnEnd })
}

// prune is called after a check has found a job still blocked. It removes the job's dependencies that the check saw as
// ended; those may have ended before the job was added to the graph. It returns true if no dependency is left. That
// means that the remaining ones ended during the check, so the check must be repeated.
func (g *graph) prune(id entropy.JobID, at map[entropy.JobID]jobs.Standing) (again bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.waiting[id]
	if w == nil {
		return false
	}
	w.open = slices.DeleteFunc(w.open, func(up entropy.JobID) bool { return at[up].State.Terminal() })
	return len(w.open) == 0
}

// all returns every job that waits, sorted.
func (g *graph) all() []entropy.JobID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Sorted(maps.Keys(g.waiting))
}
