package mail

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// EndIndex lists the terminal events ("ends") of each actor's descendants in journal order. It loads an actor's
// list on first use, and then updates it on each commit.
type EndIndex struct {
	Jobs   func(context.Context, entropy.JobFilter) (entropy.JobPage, error)
	Events func(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error)
	Bell   *bell.Bell
	// Open reports whether a job is an unfinished descendant of an actor. It must keep returning true until
	// Follow has seen the job's end.
	Open func(actor, id entropy.JobID) bool

	mu     sync.Mutex
	actors map[entropy.JobID]*endList
}

type end struct {
	seq   uint64
	id    entropy.JobID
	state entropy.State
	at    time.Time
	child bool // true for a direct child, false for a deeper descendant
}

type endList struct {
	loaded bool
	ends   []end // by seq; only appended to
	seqs   map[entropy.JobID]uint64
}

func (l *endList) add(e end) {
	if l.seqs[e.id] == 0 {
		l.ends, l.seqs[e.id] = append(l.ends, e), e.seq
	}
}

func endsKey(actor entropy.JobID) string { return "ends:" + string(actor) }

// endOf returns the job's terminal event, if events contains it.
func endOf(j *entropy.Job, events []entropy.Event) (end, bool) {
	for i := range events {
		if e := &events[i]; e.Type == entropy.JobSucceeded || e.Type == entropy.JobFailed || e.Type == entropy.JobCanceled {
			return end{seq: e.Seq, id: j.ID, state: j.State, at: e.TS}, true
		}
	}
	return end{}, false
}

// Follow notes a commit of a job's events. It does not block.
func (x *EndIndex) Follow(j *entropy.Job, events []entropy.Event) {
	e, ended := endOf(j, events)
	if !ended {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.actors, j.ID)
	for _, actor := range j.Ancestors() {
		if l := x.actors[actor]; l != nil {
			e.child = j.Parent() == actor
			l.add(e)
			x.Bell.Ring(endsKey(actor))
		}
	}
}

// with loads an actor's list if necessary, and passes it to f while holding the lock.
func (x *EndIndex) with(ctx context.Context, actor *entropy.Job, f func(*endList)) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.actors == nil {
		x.actors = map[entropy.JobID]*endList{}
	}
	l := x.actors[actor.ID]
	if l == nil {
		if l = (&endList{seqs: map[entropy.JobID]uint64{}}); !actor.State.Terminal() {
			x.actors[actor.ID] = l
		}
	}
	if !l.loaded {
		x.mu.Unlock()
		stored, err := x.read(ctx, actor)
		x.mu.Lock()
		if err != nil {
			return err
		}
		l.ends = slices.Clone(l.ends) // copy before sorting: another caller may be reading the slice
		for _, e := range stored {
			if !x.Open(actor.ID, e.id) { // if still open, Follow has yet to see this end and will add it in order
				l.add(e)
			}
		}
		slices.SortFunc(l.ends, func(a, b end) int { return cmp.Compare(a.seq, b.seq) })
		l.loaded = true
	}
	f(l)
	return nil
}

func (x *EndIndex) read(ctx context.Context, actor *entropy.Job) (ends []end, _ error) {
	for j, err := range pages.Jobs(ctx, x.Jobs, entropy.JobFilter{Ancestor: actor.ID, OmitEnv: true}) {
		if err != nil {
			return nil, err
		}
		for version, found := j.Version, false; j.State.Terminal() && j.DescendsFrom(actor) && !found; version-- {
			events, err := x.Events(ctx, j.ID, version, version)
			if err != nil {
				return nil, err
			}
			var e end
			if e, found = endOf(j, events); len(events) == 0 { // a journal repair lost the terminal event, so approximate it
				e, found = end{seq: max(j.Number, 1), id: j.ID, state: j.State}, true
			}
			if e.child = j.Parent() == actor.ID; found {
				ends = append(ends, e)
			}
		}
	}
	return ends, nil
}

// after returns the terminal events of an actor's descendants that come after journal position seq. The caller must not
// modify them.
func (x *EndIndex) after(ctx context.Context, actor *entropy.Job, seq uint64) (ends []end, err error) {
	err = x.with(ctx, actor, func(l *endList) {
		i, _ := slices.BinarySearchFunc(l.ends, seq+1, func(e end, seq uint64) int { return cmp.Compare(e.seq, seq) })
		ends = l.ends[i:]
	})
	return ends, err
}

// Waking returns the journal position at which a direct child of a sleeping actor job last ended. It returns 0 if none
// has ended after position seq.
func (x *EndIndex) Waking(ctx context.Context, sleeper *entropy.Job, seq uint64) (uint64, error) {
	ends, err := x.after(ctx, sleeper, seq)
	for _, e := range slices.Backward(ends) {
		if e.child {
			return e.seq, nil
		}
	}
	return 0, err
}

// among returns the descendants in ids that have ended, and the position to continue from.
func (x *EndIndex) among(ctx context.Context, actor *entropy.Job, ids []entropy.JobID) (entropy.EndPage, error) {
	page, unknown := entropy.EndPage{IDs: []entropy.JobID{}}, error(nil)
	err := x.with(ctx, actor, func(l *endList) {
		for _, id := range ids {
			if l.seqs[id] != 0 {
				page.IDs = append(page.IDs, id)
			} else if !x.Open(actor.ID, id) {
				unknown = entropy.Errorf(entropy.CodeNotFound, "%.200s is an array, or is not a descendant of job %s", id, actor.ID)
				return
			}
		}
		slices.SortFunc(page.IDs, func(a, b entropy.JobID) int { return cmp.Compare(l.seqs[a], l.seqs[b]) })
		if n := len(l.ends); n > 0 {
			page.Next = l.ends[n-1].seq
		}
	})
	return page, cmp.Or(err, unknown)
}
