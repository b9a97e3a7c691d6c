package mail

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorrows"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// EndIndex lists the terminal events ("ends") of each actor's descendants in journal order. It loads as much of
// an actor's list as is asked for, updates it on each commit, and drops its older part when the actor saves its state.
type EndIndex struct {
	Jobs   func(context.Context, entropy.JobFilter) (entropy.JobPage, error)
	Events func(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error)
	Bell   *bell.Bell
	Job    func(context.Context, entropy.JobID) (*entropy.Job, error)
	// History, if not nil, finds the newer ends without reading the older jobs.
	History actorrows.History
	// Open reports whether a job is an unfinished descendant of an actor. It must keep returning true until
	// Follow has seen the job's end.
	Open func(actor, id entropy.JobID) bool

	mu     sync.Mutex
	actors map[entropy.JobID]*endList
	newest uint64 // the seq of the last end that Follow has seen
}

type end struct {
	seq   uint64
	id    entropy.JobID
	state entropy.State
	at    time.Time
	child bool // true for a direct child, false for a deeper descendant
}

type endList struct {
	floor   uint64 // the list has every end after this seq
	loading int    // reads in progress
	ends    []end  // by seq; only appended to
	seqs    map[entropy.JobID]uint64
}

func (l *endList) add(e end) {
	if l.seqs[e.id] == 0 {
		l.ends, l.seqs[e.id] = append(l.ends, e), e.seq
	}
}

// upTo returns the number of ends up to seq.
func (l *endList) upTo(seq uint64) int {
	i, _ := slices.BinarySearchFunc(l.ends, seq+1, func(e end, seq uint64) int { return cmp.Compare(e.seq, seq) })
	return i
}

// spareEnds is how many old ends stay in memory, so that a reader that lags a little causes no reload.
const spareEnds = 256

// trim drops most of the ends up to seq.
func (x *EndIndex) trim(actor entropy.JobID, seq uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if l := x.actors[actor]; l != nil && l.loading == 0 {
		for range l.upTo(seq) - spareEnds {
			if e := l.ends[0]; l.seqs[e.id] == e.seq {
				delete(l.seqs, e.id)
			}
			l.floor, l.ends = max(l.floor, l.ends[0].seq), l.ends[1:]
		}
	}
}

// forgetID lets a new job have its own end, even if a pruned job had its ID.
func (x *EndIndex) forgetID(j *entropy.Job) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, actor := range j.Ancestors() {
		if l := x.actors[actor]; l != nil {
			delete(l.seqs, j.ID)
		}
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
	if n := len(events); n > 0 && events[n-1].Type == jobs.JobStateSaved {
		x.trim(j.ID, cmp.Or(j.Actor.Ends, events[n-1].Seq))
	}
	if len(events) > 0 && events[0].Type == entropy.JobSubmitted {
		x.forgetID(j)
	}
	e, ended := endOf(j, events)
	if !ended {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.newest = e.seq
	delete(x.actors, j.ID)
	for _, actor := range j.Ancestors() {
		if l := x.actors[actor]; l != nil {
			e.child = j.Parent() == actor
			l.add(e)
			x.Bell.Ring(endsKey(actor))
		}
	}
}

// with loads an actor's ends after seq if necessary, and passes its list to f while holding the lock.
func (x *EndIndex) with(ctx context.Context, actor *entropy.Job, seq uint64, f func(*endList)) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.actors == nil {
		x.actors = map[entropy.JobID]*endList{}
	}
	l := x.actors[actor.ID]
	if l == nil {
		if l = (&endList{floor: math.MaxUint64, seqs: map[entropy.JobID]uint64{}}); !actor.State.Terminal() {
			x.actors[actor.ID] = l
		}
	}
	if l.floor > seq {
		l.loading++
		x.mu.Unlock()
		stored, err := x.read(ctx, actor, seq)
		x.mu.Lock()
		if l.loading--; err != nil {
			return err
		}
		l.ends = slices.Clone(l.ends) // copy before sorting: another caller may be reading the slice
		for _, e := range stored {
			if e.seq <= x.newest || !x.Open(actor.ID, e.id) { // otherwise Follow has yet to see this end and will add it in order
				l.add(e)
			}
		}
		slices.SortFunc(l.ends, func(a, b end) int { return cmp.Compare(a.seq, b.seq) })
		l.floor = min(l.floor, seq)
	}
	f(l)
	return nil
}

// read returns at least the stored ends after seq.
func (x *EndIndex) read(ctx context.Context, actor *entropy.Job, seq uint64) (ends []end, err error) {
	add := func(j *entropy.Job) error {
		e, err := x.readEnd(ctx, actor, j)
		if e.seq != 0 {
			ends = append(ends, e)
		}
		return err
	}
	if x.History != nil {
		err = x.History.EachEnded(ctx, actor.ID, seq, add)
		return ends, err
	}
	for j, err := range pages.Jobs(ctx, x.Jobs, entropy.JobFilter{Ancestor: actor.ID, OmitEnv: true}) {
		if err == nil {
			err = add(j)
		}
		if err != nil {
			return nil, err
		}
	}
	return ends, nil
}

// readEnd returns the end of j, or zero unless j is a finished descendant of the actor.
func (x *EndIndex) readEnd(ctx context.Context, actor, j *entropy.Job) (e end, _ error) {
	for version := j.Version; j.State.Terminal() && j.DescendsFrom(actor) && e.seq == 0; version-- {
		events, err := x.Events(ctx, j.ID, version, version)
		if err != nil {
			return end{}, err
		}
		if e, _ = endOf(j, events); len(events) == 0 { // a journal repair lost the terminal event, so approximate it
			e = end{seq: max(j.Number, 1), id: j.ID, state: j.State}
		}
		e.child = j.Parent() == actor.ID
	}
	return e, nil
}

// after returns the terminal events of an actor's descendants that come after journal position seq. The caller must not
// modify them.
func (x *EndIndex) after(ctx context.Context, actor *entropy.Job, seq uint64) (ends []end, err error) {
	err = x.with(ctx, actor, seq, func(l *endList) { ends = l.ends[l.upTo(seq):] })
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
func (x *EndIndex) among(ctx context.Context, actor *entropy.Job, ids []entropy.JobID) (jobs.EndPage, error) {
	page, seqs := jobs.EndPage{IDs: []entropy.JobID{}}, map[entropy.JobID]uint64{}
	if version := actor.ActorRecord().Saved; version != 0 { // earlier ends need not be loaded
		saved, err := x.Events(ctx, actor.ID, version, version)
		if err != nil {
			return page, err
		}
		for i := range saved {
			page.Next = saved[i].Seq
		}
	}
	err := x.with(ctx, actor, page.Next, func(l *endList) {
		for _, id := range ids {
			if seqs[id] = l.seqs[id]; seqs[id] != 0 || !x.Open(actor.ID, id) {
				page.IDs = append(page.IDs, id)
			}
		}
		if n := len(l.ends); n > 0 {
			page.Next = max(page.Next, l.ends[n-1].seq)
		}
	})
	for _, id := range page.IDs {
		if err == nil && seqs[id] == 0 {
			seqs[id], err = x.seqOf(ctx, actor, id)
		}
	}
	slices.SortFunc(page.IDs, func(a, b entropy.JobID) int { return cmp.Compare(seqs[a], seqs[b]) })
	return page, err
}

// seqOf reads the position of one descendant's end.
func (x *EndIndex) seqOf(ctx context.Context, actor *entropy.Job, id entropy.JobID) (uint64, error) {
	var e end
	j, err := x.Job(ctx, id)
	if err == nil {
		e, err = x.readEnd(ctx, actor, j)
	}
	if err == nil && e.seq == 0 || entropy.ErrorCode(err) == entropy.CodeNotFound {
		return 0, entropy.Errorf(entropy.CodeNotFound, "%.200s is an array, or is not a descendant of job %s", id, actor.ID)
	}
	return e.seq, err
}
