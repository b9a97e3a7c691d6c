package actors

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/mail"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// TreeJournal is an optional extension of [Journal] that actor jobs require.
type TreeJournal interface {
	// EachDescendant calls f for every unfinished job that has ancestors.
	EachDescendant(ctx context.Context, f func(*entropy.Job) error) error
	// JobEvents returns a job's events whose versions are in the range [first, last], in order.
	JobEvents(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error)
}

// noTrees replaces the [TreeJournal] of a journal that does not implement it.
type noTrees struct{}

func (noTrees) EachDescendant(context.Context, func(*entropy.Job) error) error { return nil }

func (noTrees) JobEvents(context.Context, entropy.JobID, uint64, uint64) ([]entropy.Event, error) {
	return nil, entropy.Errorf(entropy.CodeInvalid, "this control plane's journal does not support mailboxes")
}

// trees tracks the unfinished descendants of actor jobs. It is updated on each commit, and is safe for concurrent
// use.
type trees struct {
	mu      sync.Mutex
	lineage map[entropy.JobID]*jobs.Lineage // the ancestors of each unfinished descendant
	below   map[entropy.JobID]*family       // by actor, for those with unfinished descendants
	leased  map[entropy.JobID]bool          // actors with a lease
	sizes   map[entropy.JobID]*treeSize     // cached number of jobs in each tree, by its root
}

// family is the unfinished descendants of one actor.
type family struct {
	descendants map[entropy.JobID]bool // the value is true if the job's cancellation was requested
	children    int
}

// treeNews collects the effects of one commit on the job trees.
type treeNews struct {
	loans []scheduler.Loan
	check []entropy.JobID // actors whose descendants may have to be canceled, or that may have to wake
}

func (s *System) loadTrees(ctx context.Context) error {
	t := &s.trees
	t.lineage, t.below = map[entropy.JobID]*jobs.Lineage{}, map[entropy.JobID]*family{}
	t.leased, t.sizes = map[entropy.JobID]bool{}, map[entropy.JobID]*treeSize{}
	return s.treeJournal.EachDescendant(ctx, func(j *entropy.Job) error {
		t.add(j, new(treeNews))
		s.retries.startDescendant(j)
		return nil
	})
}

// followTree applies a job's committed change to the job trees.
func (s *System) followTree(news *treeNews, before, j *entropy.Job, events []entropy.Event) {
	if !j.Spec.Actor && len(j.Ancestors()) == 0 {
		return
	}
	s.ends.Follow(j, events)
	if childless := s.trees.changed(news, before, j); childless {
		s.bell.Ring(mail.Key(j.Parent()))
	}
	if j.Spec.Actor && (j.State.Terminal() || before != nil && before.Mailbox != j.Mailbox) {
		s.bell.Ring(mail.Key(j.ID))
	}
}

// changed records a job's new state, and reports whether it has ended as its parent's last unfinished child.
func (t *trees) changed(news *treeNews, before, j *entropy.Job) (childless bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if j.Spec.Actor && j.Lease != nil {
		t.leased[j.ID] = true
	} else {
		delete(t.leased, j.ID)
	}
	if j.EndsDescendants() && t.below[j.ID] != nil && (before == nil || !before.EndsDescendants()) || j.Sleeping() && j.Spec.Named == nil {
		news.check = append(news.check, j.ID)
	}
	switch known := t.lineage[j.ID] != nil; {
	case len(j.Ancestors()) == 0:
		if size := t.sizes[j.ID]; size != nil && size.calls == 0 && j.State.Terminal() {
			delete(t.sizes, j.ID)
		}
	case !known && !j.State.Terminal():
		t.add(j, news)
		news.check = append(news.check, j.Ancestors()...) // an ancestor may have just been canceled
	case known && j.State.Terminal():
		if !t.leased[j.Parent()] {
			news.check = append(news.check, j.Parent())
		}
		return t.remove(j, news)
	case known && j.CancelRequested:
		t.add(j, news)
	}
	return false
}

// add notes an unfinished descendant, or updates it. The caller holds the lock.
func (t *trees) add(j *entropy.Job, news *treeNews) {
	for _, id := range j.Ancestors() {
		f := t.below[id]
		if f == nil {
			f = &family{descendants: map[entropy.JobID]bool{}}
			t.below[id] = f
			news.loans = append(news.loans, scheduler.Loan{Actor: id, Lends: true})
		}
		f.descendants[j.ID] = j.CancelRequested
	}
	if t.lineage[j.ID] == nil {
		t.lineage[j.ID] = j.Lineage
		t.below[j.Parent()].children++
	}
}

// remove forgets a descendant that has ended. The caller holds the lock.
func (t *trees) remove(j *entropy.Job, news *treeNews) (childless bool) {
	delete(t.lineage, j.ID)
	parent := t.below[j.Parent()]
	parent.children--
	for _, id := range j.Ancestors() {
		f := t.below[id]
		if delete(f.descendants, j.ID); len(f.descendants) == 0 {
			delete(t.below, id)
			news.loans = append(news.loans, scheduler.Loan{Actor: id})
		}
	}
	return parent.children == 0
}

// lenders returns the sorted IDs of the actor jobs that have unfinished descendants, and therefore lend their slots.
func (t *trees) lenders() []entropy.JobID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.below))
}

// unfinished counts an actor's unfinished children and descendants.
func (t *trees) unfinished(id entropy.JobID) (children, descendants int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f := t.below[id]; f != nil {
		return f.children, len(f.descendants)
	}
	return 0, 0
}

// isOpen reports whether a job is an unfinished descendant of an actor.
func (t *trees) isOpen(actor, id entropy.JobID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lineage[id] != nil && slices.Contains(t.lineage[id].Ancestors, actor)
}

// uncanceled returns the sorted IDs of an actor job's unfinished descendants whose cancellation has not been requested.
func (t *trees) uncanceled(id entropy.JobID) (ids []entropy.JobID) {
	t.mu.Lock()
	if f := t.below[id]; f != nil {
		for id, asked := range f.descendants {
			if !asked {
				ids = append(ids, id)
			}
		}
	}
	t.mu.Unlock()
	slices.Sort(ids)
	return ids
}

// withLineage adds the lineage to a queued job, because the journal's job summary omits it.
func (t *trees) withLineage(j *entropy.Job) *entropy.Job {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.lineage[j.ID]; l != nil && j.Lineage == nil {
		j.Lineage = l
	}
	return j
}

// markHeld tells a registering worker which of its assignments belong to job trees.
func (t *trees) markHeld(inventory []entropy.Held, verdicts []jobs.HeldVerdict) []jobs.HeldVerdict {
	inTree := map[entropy.AssignmentID]bool{}
	t.mu.Lock()
	for _, h := range inventory {
		inTree[h.AssignmentID] = t.leased[h.JobID] || t.lineage[h.JobID] != nil
	}
	t.mu.Unlock()
	verdicts = slices.Clone(verdicts) // the session keeps the original to answer a repeated request
	for i := range verdicts {
		verdicts[i].InTree = inTree[verdicts[i].AssignmentID]
	}
	return verdicts
}

// noteLeased notes a job that holds a lease when the control plane starts.
func (t *trees) noteLeased(j *entropy.Job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if j.Spec.Actor {
		t.leased[j.ID] = true
	}
}
