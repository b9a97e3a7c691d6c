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
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// change is one entry that a job wrote or inherited.
type change struct {
	shipped.Entry
	from    *entropy.Job  // the job whose changes include it
	project *entropy.Tree // what its attempt ran
	dated   time.Time     // its modification time in the user's directory
	shared  bool          // several of the listed jobs inherited it

	// These are set if its member of an array collides with another; see findCollisions.
	folder string          // the member's folder, without .files
	rivals map[string]bool // the versions that members wrote at this path, if they differ
	extra  bool            // this is the copy for the folder
}

// startedFrom reports whether the change was derived from a version.
func (c *change) startedFrom(version string) bool {
	return slices.Contains(c.Replaces, fmt.Sprintf("%.16s", version))
}

// member names the array member that wrote the change, for use after a path. It returns "" for other jobs.
func (c *change) member() string {
	if m := c.from.Spec.Array; m != nil && c.Job() == shipped.Name(c.from) {
		return fmt.Sprintf(" (member %d)", m.Index)
	}
	return ""
}

// listing collects the changes of the jobs in one fetch.
type listing struct {
	Observer
	*remote
	added map[entropy.JobID]bool

	own, inherited []*change
	byPath         map[string][]*change

	ownDir                      string       // set if the files go to the directory of a --here job
	omitted                     bool         // a brief fetch has left out artifacts
	stored                      *entropy.Job // the first job whose changes were read
	inPlace                     bool         // some job ran in the user's directory
	conflicts, failed, repeated []string
	lost                        []string // the folders of recovered files
	warned                      []string // the workers' warnings that were printed
	missing                     error    // the first reason why the fetch is incomplete
	lacks                       []error  // all that lack has recorded
}

const maxConflicts = 8

func newListing(service entropy.Service, o Observer) *listing {
	return &listing{Observer: o, remote: newRemote(service, o.Patience), added: map[entropy.JobID]bool{}, byPath: map[string][]*change{}}
}

// changes returns the changes in order of precedence. It omits an inherited one that another member has replaced.
func (l *listing) changes() []*change {
	return slices.Concat(l.own, slices.DeleteFunc(slices.Clone(l.inherited), func(c *change) bool {
		return slices.ContainsFunc(l.byPath[c.Path], func(later *change) bool { return later.At.After(c.At) && later.Supersedes(&c.Entry) })
	}))
}

// wrote reports whether the jobs have, or have replaced, a version of a path.
func (l *listing) wrote(name, version string) bool {
	return slices.ContainsFunc(l.byPath[name], func(c *change) bool { return versionOf(&c.Entry) == version || c.startedFrom(version) })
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

// add lists the changes of a job, or of an array's members. If artifacts is true, it also lists those.
func (l *listing) add(ctx context.Context, j *entropy.Job, artifacts bool) error {
	jobs, indexes, err := members(ctx, l.service, j)
	if err != nil {
		return err
	}
	folders := map[entropy.JobID]string{}
	for i, index := range indexes {
		folders[jobs[i].ID] = strconv.Itoa(index)
	}
	switch pruned := CheckMembers(j); {
	case !j.State.Terminal():
		l.lack(notEnded(j))
	case pruned != nil:
		l.lack(pruned)
	case j.Array != nil && len(jobs) < j.Array.Count:
		l.Notef("warning: %d of %d members never started", j.Array.Count-len(jobs), j.Array.Count)
	}
	if artifacts && !l.Brief {
		l.noteUnsuccessful(j, jobs)
	}
	if j.Spec.Here != nil { // the last saved version wins, as it does for a dependent job
		ended := func(m *entropy.Job) time.Time { return *cmp.Or(m.FinishedAt, &m.CreatedAt) }
		slices.SortStableFunc(jobs, func(a, b *entropy.Job) int { return ended(b).Compare(ended(a)) })
	}
	return l.inOrder(ctx, jobs, l.loadTrees, func(i int) error {
		m := jobs[i]
		if !m.State.Terminal() {
			l.missing = cmp.Or(l.missing, notEnded(m))
			return l.addLost(ctx, m)
		}
		m, err := Await(ctx, l.service, m, l.Notef)
		if err != nil {
			return err
		}
		first := len(l.own)
		if err = l.addJob(ctx, m); err == nil && artifacts && m.FilesDeletedAt == nil {
			l.addArtifacts(m, folders[m.ID], l.own[first:])
		}
		return err
	})
}

// noteUnsuccessful warns of an array's members that have failed or were canceled. Many of those have written no file.
func (l *listing) noteUnsuccessful(array *entropy.Job, members []*entropy.Job) {
	if n := len(slices.DeleteFunc(slices.Clone(members), func(m *entropy.Job) bool { return !reruns.Unsuccessful(m) })); n > 0 && array.Array != nil {
		l.Notef("warning: %d of %d members did not succeed, so their results are missing or incomplete; see: entropy job %s", n, array.Array.Count, ref(array))
	}
}

// loadTrees reads the changes that addJob will need.
func (l *listing) loadTrees(ctx context.Context, j *entropy.Job) {
	for _, t := range current(j) {
		for _, d := range t.Deliveries {
			if d.Changes != nil && j.State.Terminal() && j.FilesDeletedAt == nil {
				_, _ = l.tree(ctx, j, &t, &d) // see inOrder
			}
		}
	}
}

// addJob lists the changes of a finished job's attempts. As in a local rerun, a later attempt's file wins.
func (l *listing) addJob(ctx context.Context, j *entropy.Job) (err error) {
	if shipped.RanInPlace(j) {
		l.inPlace = true
		return nil
	}
	if l.lack(cmp.Or(j.CheckFiles(), CheckArrived(j))); j.FilesDeletedAt != nil {
		return nil
	}
	attempts, own, inherited := current(j), len(l.own), len(l.inherited)
	if t := j.LastAttempt(); j.Spec.Here == nil && t != nil && len(j.Deliveries()) > len(t.Deliveries) {
		if l.repeated = append(l.repeated, shipped.Name(j)); j.Attempt > len(attempts) {
			l.Notef("warning: job %s keeps only the changes of its last %d attempts", shipped.Name(j), len(attempts))
		}
	}
	writer := map[string]int{} // the last attempt that wrote each path
	for i := len(attempts) - 1; i >= 0 && err == nil; i-- {
		err = l.addAttempt(ctx, j, &attempts[i], writer)
	}
	wrote := func(c *change) bool {
		return c.Job() == shipped.Name(j) && c.Kind != tree.Dir && c.Kind != shipped.Gone
	}
	if files := slices.Concat(l.own[own:], l.inherited[inherited:]); j.State != entropy.Succeeded {
		if i := slices.IndexFunc(files, wrote); i >= 0 && !slices.Contains(l.failed, shipped.Name(j)+files[i].member()) {
			l.failed = append(l.failed, shipped.Name(j)+files[i].member())
		}
	}
	if err == nil {
		err = l.addLost(ctx, j)
	}
	if saved, _ := shipped.LastSaved(j); err == nil && shipped.IsHere(&j.Spec) && saved == nil {
		return l.addPredecessors(ctx, j)
	}
	return err
}

// current returns the attempts whose changes count. Those of a --here job include the changes of earlier attempts.
func current(j *entropy.Job) []entropy.Attempt {
	if j.Spec.Here != nil {
		return shipped.SinceSaved(j)
	}
	return j.Attempts
}

func (l *listing) addAttempt(ctx context.Context, j *entropy.Job, t *entropy.Attempt, writer map[string]int) error {
	for _, note := range t.Notes { // an attached client has seen them in the job's output
		if j.Spec.Console == nil && reasons.Warning.In(note) && len(l.warned) < maxConflicts && !slices.Contains(l.warned, note) {
			l.warned = append(l.warned, note)
			l.Notef("job %s: %s", shipped.Name(j), note)
		}
	}
	if j.Spec.Project != nil && t.StartedAt != nil && t.Usage == nil && len(t.Deliveries)+len(shipped.LostCopies(j, t)) == 0 {
		l.Notef("warning: %s", shipped.Unsaved(j, t))
	}
	byRank := func(a, b jobs.FileDelivery) int { return t.Member(a.AssignmentID) - t.Member(b.AssignmentID) }
	for _, d := range slices.SortedFunc(slices.Values(t.Deliveries), byRank) {
		if d.Recovered {
			continue
		}
		s, err := l.readDelivery(ctx, j, t, &d)
		if err != nil {
			return err
		}
		s.Entries = slices.DeleteFunc(s.Entries, func(e shipped.Entry) bool {
			writer[e.Path] = max(writer[e.Path], t.Number)
			return writer[e.Path] != t.Number
		})
		l.addState(j, t, &s)
	}
	return nil
}

// readDelivery returns the changes of a delivery, and records what is missing from them.
func (l *listing) readDelivery(ctx context.Context, j *entropy.Job, t *entropy.Attempt, d *jobs.FileDelivery) (shipped.State, error) {
	if d.Problem != "" && !d.Pending { // CheckArrived reports the others
		l.lack(undeliveredError{fmt.Errorf("job %s on worker %s: %s", shipped.Name(j), shipped.WorkerOf(t, d.AssignmentID), d.Problem)})
	}
	if d.Changes == nil {
		return shipped.State{}, nil
	}
	s, err := l.tree(ctx, j, t, d)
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
		c, list := &change{Entry: e, from: j, project: project}, &l.own
		if !e.At.Equal(*t.EndedAt) {
			list = &l.inherited
			if i := slices.IndexFunc(l.byPath[e.Path], func(old *change) bool { return old.Writer == e.Writer && old.At.Equal(e.At) }); i >= 0 {
				l.byPath[e.Path][i].shared = true
				continue
			}
		}
		*list, l.byPath[e.Path] = append(*list, c), append(l.byPath[e.Path], c)
	}
}

// addPredecessors lists the changes that a --here job would have started with, if it saved none itself.
func (l *listing) addPredecessors(ctx context.Context, j *entropy.Job) error {
	for _, id := range predecessors(&j.Spec) {
		if l.added[id] {
			continue
		}
		l.added[id] = true
		up, err := l.service.Job(ctx, id)
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound:
			l.lack(err)
		case err != nil:
			return err
		case !dirid.ModeOf(&up.Spec).MayBeInCopy() || up.Principal != j.Principal || !shipped.SameDirectory(&up.Spec, &j.Spec):
		case up.Spec.Batch != nil:
			l.Notef("warning: job %s saved no files, so fetch its dependency %s separately", shipped.Name(j), shipped.Name(up))
		default:
			if err := l.add(ctx, up, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// predecessors returns the job that a job retries, and its dependencies.
func predecessors(spec *entropy.JobSpec) (ids []entropy.JobID) {
	if spec.RetryOf != "" {
		ids = append(ids, spec.RetryOf)
	}
	for _, d := range spec.After {
		ids = append(ids, d.Job)
	}
	return ids
}
