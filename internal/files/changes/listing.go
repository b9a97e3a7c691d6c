package changes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// change is one entry that a job wrote or inherited.
type change struct {
	shipped.Entry
	from    *entropy.Job  // the job whose changes include it
	project *entropy.Tree // what its attempt ran
	dated   time.Time     // its modification time in the user's directory
	index   int           // its position among the listed changes
}

// startedFrom reports whether the change was derived from a version.
func (c *change) startedFrom(version string) bool {
	return slices.Contains(c.Replaces, fmt.Sprintf("%.16s", version))
}

// listing collects the changes of the jobs in one fetch.
type listing struct {
	Observer
	*remote
	added map[entropy.JobID]bool
	asked map[string]bool // the names of the jobs that are fetched, as opposed to their predecessors

	writes    shipped.Writes
	of        map[*shipped.Entry]*change
	artifacts []*change
	left      map[string]string // the versions in the combined directory; see changes

	ownDir            string       // set if the files go to the directory of a batch or --here job
	omitted           bool         // a brief fetch has left out artifacts
	stored            *entropy.Job // the first job whose changes were read
	inPlace           bool         // some job ran in the user's directory
	conflicts, failed []string
	earlier           []string // the folders of earlier attempts' files
	lost              []string // the folders of recovered files
	warned            []string // the workers' warnings that were printed
	missing           error    // the first reason why the fetch is incomplete
	lacks             []error  // all that lack has recorded
	partial           error    // see CheckSucceeded
}

const maxConflicts = 8

func newListing(service entropy.Service, o Observer) *listing {
	return &listing{Observer: o, remote: newRemote(service, o.Patience), added: map[entropy.JobID]bool{}, asked: map[string]bool{},
		of: map[*shipped.Entry]*change{}, left: map[string]string{}}
}

// changes returns the entries of the combined directory in the order in which they are stored, followed by the artifacts.
// It also returns the contested paths.
func (l *listing) changes() (all []*change, contested []shipped.Entry) {
	contested = l.writes.Resolve(func(e shipped.Entry, from *shipped.Entry) {
		c := *l.of[from]
		c.Entry, all = e, append(all, &c)
	})
	slices.SortStableFunc(all, func(a, b *change) int { return a.index - b.index })
	all = append(all, l.artifacts...)
	for _, c := range slices.Backward(all) {
		if l.left[c.Path] = versionOf(&c.Entry); c.Contested() {
			l.left[c.Path] = untouchable
		}
	}
	return all, contested
}

// wrote reports whether the jobs have, or have replaced, a version of a path.
func (l *listing) wrote(name, version string) bool {
	return slices.ContainsFunc(l.writes.Of(name), func(e *shipped.Entry) bool {
		return versionOf(e) == version || version == absent && e.Kind == shipped.Gone || l.of[e].startedFrom(version)
	})
}

// askedWrote reports whether one of the fetched jobs wrote a change, or the same content to its path.
func (l *listing) askedWrote(c *change) bool {
	return l.asked[c.Job()] || slices.ContainsFunc(l.writes.Of(c.Path), func(e *shipped.Entry) bool { return l.asked[e.Job()] && e.Version() == c.Version() })
}

// lack records why some changes cannot be fetched. It ignores nil.
func (l *listing) lack(err error) {
	if err == nil {
		return
	}
	if l.lacks = append(l.lacks, err); l.missing == nil {
		l.missing = err
	} else {
		l.Notef("warning: %v", err)
	}
}

// undeliveredError reports files that the control plane does not have and will not get, or whose names this system refuses.
type undeliveredError struct{ error }

func (e undeliveredError) Unwrap() error { return e.error }

// Undelivered reports whether a fetch failed for a reason that repeating it cannot remove.
func Undelivered(err error) bool { return errors.As(err, new(undeliveredError)) }

func notEnded(j *entropy.Job) error {
	err := entropy.Errorf(entropy.CodeConflict, "job %s is %s; fetch it again when it has ended", shipped.Name(j), j.State)
	if j.State == entropy.Running && j.Array == nil {
		return err.WithHint("to copy a file as it is now, run: entropy run --in %s -- cat FILE > COPY", shipped.Name(j))
	}
	return err
}

// add lists the changes of a job, or of an array's members. If asked is true, it also lists their artifacts.
func (l *listing) add(ctx context.Context, j *entropy.Job, asked bool) error {
	jobs, indexes, err := members(ctx, l.service, j)
	if err != nil {
		return err
	}
	if !j.State.Terminal() {
		l.lack(notEnded(j))
	} else {
		l.lack(CheckMembers(j))
	}
	if asked {
		l.partial = CheckSucceeded(j, jobs)
	}
	return l.inOrder(ctx, jobs, l.loadStates, func(i int) error {
		m := jobs[i]
		if l.asked[shipped.Name(m)] = asked; !m.State.Terminal() {
			l.missing = cmp.Or(l.missing, notEnded(m))
			return l.addLost(ctx, m)
		}
		m, err := Await(ctx, l.service, m, l.Notef)
		if err != nil {
			return err
		}
		if err = l.addJob(ctx, m, j.Array != nil && m.State != entropy.Succeeded); err != nil || !asked || m.FilesDeletedAt != nil {
			return err
		}
		if j.Array == nil {
			l.addArtifacts(m, "")
		} else {
			l.addArtifacts(m, strconv.Itoa(indexes[i]))
		}
		return nil
	})
}

// loadStates reads the changes that addJob will need.
func (l *listing) loadStates(ctx context.Context, j *entropy.Job) {
	for _, t := range current(j) {
		if !j.State.Terminal() || j.FilesDeletedAt != nil {
			return
		} else if shipped.InArtifacts(j, &t) {
			_, _ = shipped.ReadArtifacts(j, &t, l.reader(ctx)) // see inOrder
		}
		for _, d := range t.Deliveries {
			if d.Changes != nil {
				_, _ = shipped.ReadTree(j, &t, &d, l.reader(ctx))
			}
		}
	}
}

// addJob lists the changes of a finished job's attempts. The files of a failed member
// of an array go aside.
func (l *listing) addJob(ctx context.Context, j *entropy.Job, failedMember bool) error {
	if shipped.RanInPlace(j) {
		l.inPlace = true
		return nil
	}
	if l.lack(cmp.Or(j.CheckFiles(), CheckArrived(j))); j.FilesDeletedAt != nil {
		return nil
	}
	if !shipped.Continues(&j.Spec) && j.Attempt > len(j.Attempts) && len(j.Deliveries()) > 0 {
		l.Notef("warning: job %s keeps only the changes of its last %d attempts", shipped.Name(j), len(j.Attempts))
	}
	if err := l.addAttempts(ctx, j, failedMember); err != nil || !shipped.Continues(&j.Spec) {
		return err
	}
	if saved, _ := shipped.LastSaved(j); saved == nil {
		if err := l.addPredecessors(ctx, j); err != nil {
			return err
		}
	}
	return l.addParent(ctx, j)
}

// current returns the attempts whose changes count. Those of a batch or --here job include the changes of earlier attempts.
func current(j *entropy.Job) []entropy.Attempt {
	if shipped.Continues(&j.Spec) {
		return shipped.SinceSaved(j)
	}
	return j.Attempts
}

// addAttempts lists the changes and the recovered files of the attempts that have ended. Each path comes from the last one
// that wrote it. The other files of an earlier attempt go aside, unless the job is made to continue its work.
func (l *listing) addAttempts(ctx context.Context, j *entropy.Job, failedMember bool) error {
	writer, name := map[string]int{}, shipped.Name(j) // writer has the last attempt that wrote each path
	last, continues := 0, shipped.Continues(&j.Spec) || j.Spec.Actor || j.Spec.Checkpoint != nil
	for _, t := range slices.Backward(current(j)) {
		if t.EndedAt == nil {
			continue
		}
		states, err := l.readAttempt(ctx, j, &t)
		if err != nil {
			return err
		}
		if t.Usage != nil || len(states) > 0 {
			last = max(last, t.Number)
		}
		for _, s := range states {
			s.Entries = slices.DeleteFunc(s.Entries, func(e shipped.Entry) bool {
				writer[e.Path] = max(writer[e.Path], t.Number)
				return writer[e.Path] != t.Number
			})
			unfinished := func(e shipped.Entry) bool {
				return e.Failed && e.Job() == name && e.Kind != tree.Dir && e.Kind != shipped.Gone
			}
			if t.Number < last && !continues {
				l.earlier = append(l.earlier, moveToAttempt(&s, j, &t, "")...)
			} else if failedMember {
				s.SetFailedAside(j)
			} else if !l.Brief && slices.ContainsFunc(s.Entries, unfinished) && !slices.Contains(l.failed, name) {
				l.failed = append(l.failed, name)
			}
			l.addState(j, &t, &s)
		}
	}
	return l.addLost(ctx, j)
}

// readAttempt returns the states that an attempt's nodes saved, and prints its warnings.
func (l *listing) readAttempt(ctx context.Context, j *entropy.Job, t *entropy.Attempt) (states []shipped.State, err error) {
	for _, note := range t.Notes { // an attached client has seen them in the job's output
		if j.Spec.Console == nil && reasons.Warning.In(note) && len(l.warned) < maxConflicts && !slices.Contains(l.warned, note) {
			l.warned = append(l.warned, note)
			l.Notef("job %s: %s", shipped.Name(j), note)
		}
	}
	if shipped.InArtifacts(j, t) {
		l.stored = cmp.Or(l.stored, j)
		if states, err = shipped.ReadArtifacts(j, t, l.reader(ctx)); err != nil {
			return nil, err
		}
	} else if j.Spec.Project != nil && t.StartedAt != nil && t.Usage == nil && len(t.Deliveries)+len(shipped.LostCopies(j, t)) == 0 {
		l.Notef("warning: %s", shipped.Unsaved(j, t))
	}
	for _, d := range t.Deliveries {
		if !d.Recovered {
			s, err := l.readDelivery(ctx, j, t, &d)
			if states = append(states, s); err != nil {
				return nil, err
			}
		}
	}
	return states, nil
}

// readDelivery returns the changes of a delivery, and records what is missing from them.
func (l *listing) readDelivery(ctx context.Context, j *entropy.Job, t *entropy.Attempt, d *jobs.FileDelivery) (shipped.State, error) {
	if d.Problem != "" && !d.Pending { // CheckArrived reports the others
		l.lack(undeliveredError{fmt.Errorf("job %s on worker %s: %s", shipped.Name(j), shipped.WorkerOf(t, d.AssignmentID), d.Problem)})
	}
	if d.Changes == nil {
		return shipped.State{}, nil
	}
	s, err := shipped.ReadTree(j, t, d, l.reader(ctx))
	if code := entropy.ErrorCode(err); code == entropy.CodeNotFound || code == entropy.CodeInvalid {
		l.lack(err)
		return shipped.State{}, nil
	}
	l.stored = cmp.Or(l.stored, j)
	return s, err
}

func (l *listing) addState(j *entropy.Job, t *entropy.Attempt, s *shipped.State) {
	for _, text := range s.Conflicts {
		if len(l.conflicts) < maxConflicts && !slices.Contains(l.conflicts, text) {
			l.conflicts = append(l.conflicts, text)
		}
	}
	slices.SortFunc(s.Entries, func(a, b shipped.Entry) int { return shipped.ByContent(&a, &b) })
	project := j.SpecOf(t).Project
	for _, e := range s.Entries {
		if c := (&change{Entry: e, from: j, project: project, index: len(l.of)}); l.writes.Add(&c.Entry) {
			l.of[&c.Entry] = c
		}
	}
}

// addPredecessors lists the changes that a batch or --here job would have started with, if it saved none itself.
func (l *listing) addPredecessors(ctx context.Context, j *entropy.Job) error {
	from, err := shipped.Inherited(ctx, l.service.Job, j)
	if err != nil {
		return err
	}
	if j.Spec.RetryOf != "" {
		from = slices.Insert(from, 0, entropy.Dependency{Job: j.Spec.RetryOf})
	}
	for _, d := range from {
		id := d.Job
		if l.added[id] || id == j.Spec.RetryOf && !shipped.Resumes(j) {
			continue
		}
		l.added[id] = true
		up, err := l.service.Job(ctx, id)
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
			l.lack(err)
		case err != nil:
			return err
		case !shipped.Continues(&up.Spec) || up.Principal != j.Principal || !shipped.SameDirectory(&up.Spec, &j.Spec):
		default:
			if err := l.add(ctx, up, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// addParent lists the changes of the job that submitted a batch job; see [shipped.Encloses].
func (l *listing) addParent(ctx context.Context, j *entropy.Job) error {
	if j.Spec.Batch == nil || j.Parent() == "" || l.added[j.Parent()] {
		return nil
	}
	l.added[j.Parent()] = true
	parent, err := l.service.Job(ctx, j.Parent())
	switch code := entropy.ErrorCode(err); {
	case code == entropy.CodeNotFound || code == entropy.CodeForbidden: // pruned, or hidden from an actor
		return nil
	case err != nil || !shipped.Encloses(parent, j) || parent.FilesDeletedAt != nil:
		return err
	}
	return l.add(ctx, parent, false)
}

// predecessors returns the job that a job retries, and the dependencies whose files it may get.
func predecessors(spec *entropy.JobSpec) (ids []entropy.JobID) {
	if spec.RetryOf != "" {
		ids = append(ids, spec.RetryOf)
	}
	for _, d := range shipped.Dependencies(spec) {
		ids = append(ids, d.Job)
	}
	return ids
}
