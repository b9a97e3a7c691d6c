package jobcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/differs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/jobnotes"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

const shownNotes = 8

// sampledMembers returns how many members of a finished array are searched for notes. That takes one request, and about
// a hundredth of the time that the array took.
func sampledMembers(array *entropy.Job) int {
	const fewest, timeForEach = 25, 20 * time.Millisecond
	return max(fewest, min(int(value(array.FinishedAt).Sub(array.CreatedAt)/timeForEach), entropy.MaxBatch))
}

// notebook collects the notes of finished jobs, for a command that waits for them or fetches their files. Notes that
// differ only in their numbers are printed once. The notes are optional, so failed requests are ignored.
type notebook struct {
	a        *cli.App
	service  cli.Client
	fetched  bool // a fetch prints the workers' warnings
	attached bool // the user has seen all of the job's output, which includes those warnings

	differs differs.List
	reruns  rerunWarning
	groups  []*noteGroup
	byKey   map[string]*noteGroup
	sources map[entropy.JobID]*entropy.Job // the dependencies that were looked up; nil after an error
}

// noteGroup is a note that one or more jobs have.
type noteGroup struct {
	ref, text string // of the first job
	last      entropy.JobID
	jobs      int
	sampled   bool // members that were not read may have it too
}

// String returns the note, after the jobs that have it.
func (g *noteGroup) String() string {
	who := g.ref
	if others := human.Count(g.jobs-1, "other"); g.jobs > 1 && g.sampled {
		who += " and at least " + others
	} else if g.jobs > 1 {
		who += " and " + others
	}
	return "job " + who + ": " + cli.Printable(g.text)
}

// add collects the notes of a finished job, or of an array's members. It skips batch jobs in a shared directory.
func (b *notebook) add(ctx context.Context, j *entropy.Job) {
	if j.Spec.Batch != nil && !shipped.Is(&j.Spec) || !j.State.Terminal() {
		return
	}
	if b.byKey == nil {
		b.byKey, b.sources = map[string]*noteGroup{}, map[entropy.JobID]*entropy.Job{}
	}
	b.differs.AddJob(j)
	b.record(j.ID, cli.JobRef(j), b.missingInputs(ctx, j), false)
	if j.Array == nil {
		b.addNotes(ctx, j, cli.JobRef(j), false)
		return
	}
	page, _ := b.service.Jobs(ctx, entropy.JobFilter{OmitEnv: true, Array: j.ID, Limit: sampledMembers(j)})
	for _, m := range slices.Backward(page.Jobs) {
		b.addNotes(ctx, m, cli.JobRef(j)+"."+strconv.Itoa(m.Spec.Array.Index), page.Next != "")
	}
}

func (b *notebook) record(id entropy.JobID, ref string, notes []string, sampled bool) {
	for _, text := range notes {
		key := strings.Join(strings.FieldsFunc(text, unicode.IsDigit), "0")
		g := b.byKey[key]
		if g == nil {
			g = &noteGroup{ref: ref, text: text}
			b.byKey[key], b.groups = g, append(b.groups, g)
		}
		if g.last != id {
			g.last, g.jobs, g.sampled = id, g.jobs+1, g.sampled || sampled
		}
	}
}

// addNotes records a job's notes, except those that reach the user in another way. Those about its software go into the closing warning.
func (b *notebook) addNotes(ctx context.Context, j *entropy.Job, ref string, sampled bool) {
	b.differs.AddSoftware(j)
	notes := jobnotes.Of(j)
	if slices.Contains(notes, jobnotes.Rerun) {
		b.reruns.add(ctx, b.service, j.ID, ref, sampled)
	}
	notes = slices.DeleteFunc(notes, func(note string) bool {
		if (reasons.LostCommits.In(note) || reasons.WorkerPaths.In(note)) && j.Spec.Here != nil {
			b.differs.Add(note)
			return true
		}
		return note == jobnotes.Rerun || (b.fetched || b.attached) && reasons.Warning.In(note) || b.fetched && reasons.Conflict.In(note) ||
			b.attached && reasons.OutputCut.In(note)
	})
	b.record(j.ID, ref, notes, sampled)
}

// missingInputs returns a note for each array of which a job got only some results, because of "--input-from ARRAY:end".
func (b *notebook) missingInputs(ctx context.Context, j *entropy.Job) (notes []string) {
	began := value(j.FinishedAt)
	if t := j.LastAttempt(); t != nil && t.StartedAt != nil {
		began = *t.StartedAt
	} else if j.Array == nil {
		return nil
	}
	for _, d := range j.Spec.After {
		if d.Into == "" || slurm.IsResultDir(d.Into) || d.On != jobs.OnEnd {
			continue
		}
		up, known := b.sources[d.Job]
		if !known {
			up, _ = b.service.Job(jobs.WithOriginal(ctx, true), d.Job)
			b.sources[d.Job] = up
		}
		if up == nil || up.Array == nil {
			continue
		}
		states := up.Array.States
		if r := up.Array.Retries; r != nil && r.State.Terminal() && r.FinishedAt.Before(began) {
			states = r.States
		}
		if n := states[entropy.Failed] + states[entropy.Canceled]; n > 0 {
			notes = append(notes, fmt.Sprintf("its input %s lacks the results of %d of the %d members of job %s, which did not succeed",
				d.Into, n, up.Array.Count, cli.JobRef(up)))
		}
	}
	return notes
}

// print writes the notes to standard error, and sets the command's closing warning.
func (b *notebook) print() {
	b.differs.Warn(b.a)
	defer b.reruns.print(b.a)
	for _, g := range b.groups[:min(len(b.groups), shownNotes)] {
		b.a.Notef("%s", g)
	}
	if more := len(b.groups) - shownNotes; more > 0 {
		b.a.Notef("and %s; see the next with: entropy job %s", human.Count(more, "other note"), b.groups[shownNotes].ref)
	}
}
