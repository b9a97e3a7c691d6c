package shipped

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// Store provides jobs and their files to a [Merge].
type Store interface {
	// Job returns a job or an array.
	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	// Jobs returns the job that a dependency refers to or, for an array, its members. Unsuccessful jobs include all their
	// attempts.
	Jobs(ctx context.Context, d entropy.Dependency) ([]*entropy.Job, error)
	Open(ctx context.Context, file *Source) (io.ReadCloser, error)
}

// Is reports whether a job is a batch job whose directory was shipped, that is, uploaded with the job.
func Is(spec *entropy.JobSpec) bool { return spec.Batch != nil && dirid.ModeOf(spec).MayBeInCopy() }

// IsHere is like [Is], for a --here job.
func IsHere(spec *entropy.JobSpec) bool { return spec.Here != nil && dirid.ModeOf(spec).MayBeInCopy() }

// Continues reports whether [Is] or [IsHere] is true: later attempts and dependent jobs start with the job's changes.
func Continues(spec *entropy.JobSpec) bool { return Is(spec) || IsHere(spec) }

// Resumes reports whether a retry starts with the changes of the job that it retries. Any other starts with its project and
// the changes of its dependencies.
func Resumes(j *entropy.Job) bool {
	return j.Spec.Labels[joblabel.Resumed] != "" || slices.ContainsFunc(j.Checkpoints, func(c jobs.Checkpoint) bool { return c.From != "" })
}

// Name returns the job's number in the form used in the name of its output file.
func Name(j *entropy.Job) string {
	if m := j.Spec.Array; m != nil && m.Number != 0 {
		return fmt.Sprintf("%d_%d", m.Number, m.Index)
	}
	if j.Number == 0 {
		return string(j.ID)
	}
	return strconv.FormatUint(j.Number, 10)
}

// LastSaved returns two attempts of a job, either of which may be nil. The first is the latest attempt whose first node
// saved its working directory. The second is the latest attempt after that which ran and ended without saving.
func LastSaved(j *entropy.Job) (saved, lost *entropy.Attempt) {
	for i := range slices.Backward(j.Attempts) {
		t := &j.Attempts[i]
		if hasSaved(j, t) {
			return t, lost
		}
		if t.StartedAt != nil && t.End != "" && (t.Reason != entropy.ReasonArtifact || t.Usage != nil) { // otherwise the attempt never started a process
			lost = cmp.Or(lost, t)
		}
	}
	return nil, lost
}

func hasSaved(j *entropy.Job, t *entropy.Attempt) bool {
	return deliveryOf(t, 0).Changes != nil && t.EndedAt != nil || InArtifacts(j, t)
}

// WorkerOf returns the worker that ran one of an attempt's assignments.
func WorkerOf(t *entropy.Attempt, id entropy.AssignmentID) entropy.WorkerID {
	if len(t.Members) > 0 {
		return t.Members[t.Member(id)].WorkerID
	}
	return t.WorkerID
}

// CheckpointSender returns the worker that has yet to upload the last checkpoint of a canceled job, or "".
func CheckpointSender(j *entropy.Job) entropy.WorkerID {
	for i := range j.Attempts {
		for _, d := range j.Attempts[i].Deliveries {
			if d.Checkpoint && j.AwaitsFiles(d.AssignmentID) {
				return WorkerOf(&j.Attempts[i], d.AssignmentID)
			}
		}
	}
	return ""
}

// Unsaved returns the message for an attempt that ended without saving its files.
func Unsaved(j *entropy.Job, t *entropy.Attempt) string {
	if slices.ContainsFunc(t.Deliveries, func(d jobs.FileDelivery) bool { return d.Recovered }) {
		return fmt.Sprintf("attempt %d of job %s on worker %s ended without saving its files for later runs", t.Number, Name(j), t.WorkerID)
	}
	return fmt.Sprintf("attempt %d of job %s on worker %s ended without saving its files", t.Number, Name(j), t.WorkerID)
}

// RanInPlace reports whether a job ran in the submitter's directory rather than in a copy.
func RanInPlace(j *entropy.Job) bool {
	saved, last := LastSaved(j)
	if mode := dirid.ModeOf(j.SpecOf(cmp.Or(saved, last))); mode != dirid.Either {
		return mode == dirid.InPlace && cmp.Or(saved, last) != nil
	}
	unstored := func(d jobs.FileDelivery) bool { return d.Pending || d.Problem != "" }
	return saved == nil && last != nil && last.Usage != nil && !slices.ContainsFunc(last.Deliveries, unstored) &&
		(last.Usage.Setup == 0 || last.Usage.Setup < last.Usage.Wall) // otherwise the setup did not finish, and the command never ran
}

// SameDirectory reports whether two jobs from sbatch or --here were submitted from one directory.
func SameDirectory(a, b *entropy.JobSpec) bool {
	x, y := dirid.Placement(a), dirid.Placement(b)
	return x != nil && y != nil && x.Dir.Path == y.Dir.Path
}

// Skip leaves a job out of the merge.
func (m *Merge) Skip(id entropy.JobID) {
	if m.added == nil {
		m.added, m.followed = map[entropy.JobID]bool{}, map[entropy.JobID]bool{}
	}
	m.added[id] = true
}

// Add merges the directory that j saved, and that of the job that submitted it; see [Encloses]. If j is merged as a member
// of its array and did not succeed, its own files go aside.
func (m *Merge) Add(ctx context.Context, j *entropy.Job, asMember bool) error {
	m.Skip(j.ID)
	saved, lost := LastSaved(j)
	if lost != nil && !RanInPlace(j) && (lost.End != entropy.EndSucceeded || saved != nil) {
		m.notef("%s", Unsaved(j, lost))
		if j.Spec.Here == nil && len(j.Checkpoints) > 0 && j.State.Terminal() {
			m.notef("the files in the checkpoint of job %s are not passed on or fetched; to continue from it, run: entropy retry --resume %s", Name(j), j.ID)
		}
	}
	failed := asMember && j.State != entropy.Succeeded
	if saved == nil || failed {
		if err := m.addDependencies(ctx, j); err != nil {
			return err
		}
	}
	if err := m.AddAttempt(ctx, j, saved, failed); err != nil || j.Parent() == "" || m.added[j.Parent()] {
		return err
	}
	m.Skip(j.Parent())
	parents, err := m.available(ctx, entropy.Dependency{Job: j.Parent()})
	if i := slices.IndexFunc(parents, func(p *entropy.Job) bool { return Encloses(p, j) }); i >= 0 {
		return m.Add(ctx, parents[i], false)
	}
	return err
}

// Encloses reports whether a job that has ended shares its directory with a batch job that it submitted.
func Encloses(parent, j *entropy.Job) bool {
	return Is(&parent.Spec) && Is(&j.Spec) && SameDirectory(&parent.Spec, &j.Spec) && parent.State.Terminal() && parent.Number < j.Number
}

func (m *Merge) notef(format string, args ...any) {
	m.Notes = appendNew(m.Notes, fmt.Sprintf(format, args...))
}

// available returns the jobs that a dependency refers to, except those whose files can no longer be read.
func (m *Merge) available(ctx context.Context, d entropy.Dependency) ([]*entropy.Job, error) {
	jobs, err := m.Store.Jobs(ctx, d)
	switch entropy.ErrorCode(err) {
	case entropy.CodeNotFound, entropy.CodeInvalid, entropy.CodeForbidden:
		return nil, nil
	}
	return slices.DeleteFunc(jobs, func(j *entropy.Job) bool { return j.FilesDeletedAt != nil }), err
}

// AddAttempt merges the files that an attempt's nodes saved, if t is not nil. For failed, see [State.SetFailedAside].
func (m *Merge) AddAttempt(ctx context.Context, j *entropy.Job, t *entropy.Attempt, failed bool) (err error) {
	open := func(file *Source) (io.ReadCloser, error) { return m.Store.Open(ctx, file) }
	var states []State
	switch {
	case t == nil:
	case InArtifacts(j, t):
		states, err = ReadArtifacts(j, t, open)
	default:
		states = make([]State, max(1, len(t.Members)))
		for rank := 0; rank < len(states) && err == nil; rank++ {
			if d := deliveryOf(t, rank); d.Changes != nil {
				states[rank], err = ReadTree(j, t, &d, open)
			} else {
				m.notef("the files of job %s are not available", writerName(j, rank))
			}
		}
	}
	for i := range states {
		if failed {
			states[i].SetFailedAside(j)
		}
		m.addState(&states[i])
	}
	return err
}

func writerName(j *entropy.Job, rank int) string {
	if rank > 0 {
		return Name(j) + onNode + strconv.Itoa(rank)
	}
	return Name(j)
}

// shippedAt returns when a job's directory was shipped, in Unix nanoseconds.
func shippedAt(j *entropy.Job) (at int64) {
	for i := len(j.Edits) - 1; i >= 0; i-- {
		if t := j.LastAttempt(); j.Edits[i].Change.Set.Project != nil && t != nil && i < t.Edits {
			return j.Edits[i].At.UnixNano()
		}
	}
	if b := j.Spec.Batch; b != nil {
		at, _ = strconv.ParseInt(b.Variables[TimeVariable], 10, 64) // 0 if the variable is not set
	}
	return cmp.Or(at, j.CreatedAt.UnixNano())
}

// addDependencies merges the directories that a job's dependencies saved, skipping those that no longer exist.
func (m *Merge) addDependencies(ctx context.Context, j *entropy.Job) error {
	from, err := Inherited(ctx, m.Store.Job, j)
	if err != nil {
		return err
	}
	for _, d := range from {
		if m.followed[d.Job] {
			continue
		}
		d.On, m.followed[d.Job] = jobs.OnEnd, true
		jobs, err := m.available(ctx, d)
		for i := 0; i < len(jobs) && err == nil; i++ {
			if err = m.Add(ctx, jobs[i], jobs[i].ID != d.Job); j.State.Terminal() && !jobs[i].State.Terminal() {
				m.conflicts = appendNew(m.conflicts, fmt.Sprintf(
					"conflict: job %s ended before job %s, so the chain lacks that job's last changes; fetch it separately", Name(j), Name(jobs[i])))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Inherited returns the dependencies from which a job inherits its directory's contents. A retry that does not resume replaces the
// earlier runs, whose files would contest its own. The caller must leave out the jobs of other owners and directories.
func Inherited(ctx context.Context, find func(context.Context, entropy.JobID) (*entropy.Job, error), j *entropy.Job) ([]entropy.Dependency, error) {
	from, replaced := Dependencies(&j.Spec), map[entropy.JobID]bool{}
	for i := 0; i < len(from) && len(from) > 1; i++ {
		clean, newer := false, j
		for id := from[i].Job; id != "" && !replaced[id]; id = newer.Spec.RetryOf {
			run, err := find(ctx, id)
			if code := entropy.ErrorCode(err); code == entropy.CodeNotFound || code == entropy.CodeForbidden {
				break
			} else if err != nil {
				return nil, err
			}
			if newer != j && run.Number >= newer.Number || run.Array != nil || !sharesFiles(run, j) { // submitted values of RetryOf can form a cycle
				break
			}
			replaced[id], clean, newer = clean, clean || !Resumes(run), run
		}
	}
	return slices.DeleteFunc(from, func(d entropy.Dependency) bool { return replaced[d.Job] }), nil
}

// sharesFiles reports whether j may get the changes of another job.
func sharesFiles(other, j *entropy.Job) bool {
	return Continues(&other.Spec) && SameDirectory(&other.Spec, &j.Spec) && other.TenantName() == j.TenantName() &&
		(j.Spec.Here == nil || other.Principal == j.Principal)
}

// Dependencies returns the dependencies that may pass on their files. For a --here job those are all.
func Dependencies(spec *entropy.JobSpec) (from []entropy.Dependency) {
	if spec.Here != nil {
		for i, d := range spec.After {
			if d.Into = slurm.ResultDir(i, false); !d.NeedsSuccess() {
				d.On = jobs.OnEnd
			}
			from = append(from, d)
		}
		return from
	}
	return slices.DeleteFunc(slices.Clone(spec.After), func(d entropy.Dependency) bool { return !slurm.IsResultDir(d.Into) })
}

// HasPredecessors reports whether an assignment may continue with the files of earlier jobs or attempts.
func HasPredecessors(a *jobs.Assignment) bool {
	if a.Spec.Here != nil {
		return IsHere(&a.Spec) && (len(a.Spec.After) > 0 || a.Restarts > 0 || a.Spec.RetryOf != "")
	}
	return len(Dependencies(&a.Spec)) > 0
}
