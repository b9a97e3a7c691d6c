package shipped

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// Store provides jobs and their files to a [Merge].
type Store interface {
	// Jobs returns the job that a dependency refers to or, for an array, its members. Unsuccessful jobs include all their
	// attempts.
	Jobs(ctx context.Context, d entropy.Dependency) ([]*entropy.Job, error)
	Open(ctx context.Context, file *Source) (io.ReadCloser, error)
}

// Is reports whether a job is a batch job whose directory was shipped, that is, uploaded with the job.
func Is(spec *entropy.JobSpec) bool { return spec.Batch != nil && dirid.ModeOf(spec).MayBeInCopy() }

// IsHere is like [Is], for a --here job.
func IsHere(spec *entropy.JobSpec) bool { return spec.Here != nil && dirid.ModeOf(spec).MayBeInCopy() }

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
	if j.Spec.Here != nil {
		return deliveryOf(t, 0).Changes != nil && t.EndedAt != nil
	}
	files, _ := filesOf(j, t)
	return len(files) > 0 && (len(t.Members) == 0 || t.Members[0].End != entropy.EndLost) && !deliveryOf(t, 0).Pending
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

func filesOf(j *entropy.Job, t *entropy.Attempt) (files []entropy.Artifact, attempt int) {
	if t.End == entropy.EndSucceeded {
		return j.Artifacts, 0
	}
	return t.Artifacts, t.Number
}

// Skip leaves a job out of the merge.
func (m *Merge) Skip(id entropy.JobID) {
	if m.added == nil {
		m.added = map[entropy.JobID]bool{}
	}
	m.added[id] = true
}

// Add merges the directory that j saved. If j was submitted by another job that used the same directory and has since
// finished, Add merges that job's saved directory too.
func (m *Merge) Add(ctx context.Context, j *entropy.Job) error {
	m.Skip(j.ID)
	m.equal.addJob(j)
	saved, lost := LastSaved(j)
	if lost != nil && !RanInPlace(j) && (lost.End != entropy.EndSucceeded || saved != nil) {
		m.notef("%s", Unsaved(j, lost))
		if j.Spec.Here == nil && len(j.Checkpoints) > 0 && j.State.Terminal() {
			m.notef("the files in the checkpoint of job %s are not passed on or fetched; to continue from it, run: entropy retry --resume %s", Name(j), j.ID)
		}
	}
	if err := m.AddAttempt(ctx, j, saved); err != nil || j.Parent() == "" || m.added[j.Parent()] {
		return err
	}
	m.Skip(j.Parent())
	parents, err := m.available(ctx, entropy.Dependency{Job: j.Parent()})
	for _, p := range parents {
		if Is(&p.Spec) && Is(&j.Spec) && p.Spec.Batch.Dir.Path == j.Spec.Batch.Dir.Path && p.State.Terminal() && p.Number < j.Number {
			return m.Add(ctx, p)
		}
	}
	return err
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

// AddAttempt merges the files that an attempt's nodes saved. If t is nil, it merges the state that the job inherits
// from its dependencies.
func (m *Merge) AddAttempt(ctx context.Context, j *entropy.Job, t *entropy.Attempt) error {
	if t == nil {
		s, err := m.dependenciesOf(ctx, j)
		m.addState(&s)
		return err
	}
	if j.Spec.Here != nil {
		return m.addTrees(j, t)
	}
	for rank, files := range filesByNode(j, t) {
		writer := writerName(j, rank)
		if len(files) == 0 && rank > 0 {
			m.notef("the files of job %s were not saved: worker %s was lost", writer, t.Members[rank].WorkerID)
			continue
		}
		s, err := m.stateOf(ctx, j, files, jobs.MemberAssignment(t.AssignmentID, rank))
		if err != nil {
			return fmt.Errorf("job %s: %w", writer, err)
		}
		for i := range s.Entries {
			e := &s.Entries[i]
			if e.Writer == "" && t.EndedAt != nil {
				e.sign(writer, *t.EndedAt, shippedAt(j))
			}
			if rank > 0 && e.Source != nil {
				own := *e
				own.Path, own.Writer, own.member = e.Source.Name, Name(j), true
				m.Members = append(m.Members, own)
			}
		}
		m.addState(&s)
	}
	return nil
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

// filesByNode returns the artifacts of an attempt by rank, and by their path on that node.
func filesByNode(j *entropy.Job, t *entropy.Attempt) []map[string]*Source {
	nodes := make([]map[string]*Source, max(1, len(t.Members)))
	for rank := range nodes {
		nodes[rank] = map[string]*Source{}
	}
	files, attempt := filesOf(j, t)
	first := slices.IndexFunc(files, func(a entropy.Artifact) bool { return a.Name == StateName(t.AssignmentID) }) // index of the first node's last file
	for i, a := range files {
		dir, name, _ := strings.Cut(a.Name, "/")
		number, member := strings.CutPrefix(dir, "member-")
		rank, _ := strconv.Atoi(number) // 0 if the text is not a number
		if !member || i <= first || name == "" || rank < 1 || rank >= len(nodes) {
			rank, name = 0, a.Name
		}
		nodes[rank][name] = &Source{Artifact: a, Job: j.ID, Attempt: attempt, Index: i}
	}
	return nodes
}

// StateFile returns the artifact with the [State] that a batch job's first node saved last, or nil.
func StateFile(j *entropy.Job) *Source {
	if t, _ := LastSaved(j); t != nil {
		return filesByNode(j, t)[0][StateName(t.AssignmentID)]
	}
	return nil
}

// stateOf reads the state that one node saved with its files.
func (m *Merge) stateOf(ctx context.Context, j *entropy.Job, files map[string]*Source, id entropy.AssignmentID) (State, error) {
	if files[StateName(id)] == nil {
		if Is(&j.Spec) {
			m.notef("job %s saved only regular files, without links and deletions: its disk may have been full", Name(j))
		}
		return m.deriveState(ctx, j, files)
	}
	r, err := m.Store.Open(ctx, files[StateName(id)])
	if err != nil {
		return State{}, err
	}
	defer r.Close()
	s, err := readState(r)
	var missing []string
	whole := s.Entries[:0]
	for _, e := range s.Entries {
		if e.Kind == tree.File {
			if e.Source = files[e.Path]; e.Source == nil {
				missing = append(missing, e.Path)
				continue
			}
			e.SHA256 = e.Source.SHA256
		}
		whole = append(whole, e)
	}
	if s.Entries = whole; len(missing) > 0 {
		m.notef("job %s could not save %s", Name(j), human.Some(missing, 5))
	}
	return s, err
}

// deriveState reconstructs the [State] of a node that saved its files but no state, as workers of earlier releases do.
func (m *Merge) deriveState(ctx context.Context, j *entropy.Job, files map[string]*Source) (State, error) {
	before, err := m.dependenciesOf(ctx, j)
	s, got := State{Conflicts: before.Conflicts}, before.index()
	for name, file := range files {
		e := Entry{Kind: tree.File, Path: name, SHA256: file.SHA256, Source: file}
		if old := got[name]; old != nil {
			e.inherit(old, false)
		}
		if file.Replaces != "" {
			e.replace(fromProject(Entry{Kind: tree.File, SHA256: file.Replaces}))
		}
		if !strings.HasPrefix(name, stateDir) {
			s.Entries = append(s.Entries, e)
		}
	}
	return s, err
}

// dependenciesOf merges the directories that a job's dependencies saved, skipping those that no longer exist. It caches
// the result for other jobs with the same dependencies.
func (m *Merge) dependenciesOf(ctx context.Context, j *entropy.Job) (State, error) {
	if m.inherited == nil {
		m.inherited = map[string]*Merge{}
	}
	key := fmt.Sprint(j.Spec.After)
	before := m.inherited[key]
	if before == nil {
		before = &Merge{Store: m.Store, ReadTree: m.ReadTree, inherited: m.inherited}
		m.inherited[key] = before
		for _, d := range Dependencies(&j.Spec) {
			d.On = jobs.OnEnd
			jobs, err := m.available(ctx, d)
			for i := 0; i < len(jobs) && err == nil; i++ {
				if err = before.Add(ctx, jobs[i]); j.State.Terminal() && !jobs[i].State.Terminal() {
					before.conflicts = appendNew(before.conflicts, fmt.Sprintf(
						"conflict: job %s ended before job %s, so the chain lacks that job's last changes; fetch it separately", Name(j), Name(jobs[i])))
				}
			}
			if err != nil {
				return State{}, err
			}
		}
	}
	s, _ := before.Result()
	m.Notes = appendNew(m.Notes, before.Notes...)
	return s, nil
}

// Dependencies returns the dependencies from which a job inherits its directory's contents. For a --here job those
// are all, and the [Store] must leave out the jobs of other owners and directories.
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
	return slices.DeleteFunc(slices.Clone(spec.After), func(d entropy.Dependency) bool { return slurm.ResultDepth(d.Into) == 0 })
}

// HasPredecessors reports whether an assignment may continue with the files of earlier jobs or attempts.
func HasPredecessors(a *jobs.Assignment) bool {
	if a.Spec.Here != nil {
		return IsHere(&a.Spec) && (len(a.Spec.After) > 0 || a.Restarts > 0 || a.Spec.RetryOf != "")
	}
	return len(Dependencies(&a.Spec)) > 0
}
