package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// noteRetriedCode says which files a retry runs. c may be nil.
func noteRetriedCode(a *cli.App, j *entropy.Job, c *entropy.RetryChanges) {
	c = cmp.Or(c, new(entropy.RetryChanges))
	set := &cmp.Or(c.Edit, new(entropy.SpecChange)).Set
	_, inputs := j.Spec.SplitStdin()
	switch s, ref := &j.Spec, cli.JobRef(j); {
	case s.RetryOf == "": // a lost job was requeued
	case s.Batch != nil && (c.Project != nil || set.Project != nil) && len(set.Inputs) == 0:
		a.Notef("job %s gets the files that you have just sent, but runs the script as it was submitted; to run an edited one, use sbatch", ref)
	case c.Project != nil || set.Project != nil || len(set.Inputs)+len(set.InputTrees) > 0:
		a.Notef("job %s runs the files that you have just sent", ref)
	case s.Batch != nil:
		a.Notef("job %s runs the script as it was submitted", ref)
	case shipped.IsHere(s):
		a.Notef("in a copy, job %s runs the files as they were last shipped; to send your edits, retry with --here", ref)
	case s.Project != nil:
		a.Notef("in a copy, job %s runs the files as they were last shipped; to send your edits, retry with --project .", ref)
	case len(inputs)+len(s.InputTrees) > 0:
		a.Notef("job %s runs its inputs as they were last shipped; to send your edits, retry with --input", ref)
	case s.Here != nil:
		a.Notef("job %s runs the files in %s as they are when it starts", ref, cli.Printable(s.Here.Dir.Path))
	}
}

// noteRetriedCopy says which files a retry runs and, for a --here copy, how to fetch its results.
func noteRetriedCopy(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job, c *entropy.RetryChanges) {
	if noteRetriedCode(a, j, c); !shipped.IsHere(&j.Spec) {
		return
	}
	ref := cli.JobRef(j)
	if j.Array != nil && j.Spec.RetryOf != "" { // the original array has the other members' files too
		ref = cli.RefOf(ctx, service, j.OriginalArray())
	} else {
		submit.RecordCopy(ctx, a, service, j.ID, &j.Spec, time.Now())
	}
	a.Notef("when the job has ended, get its files with: entropy fetch %s", ref)
}

// noteRetriedCopies calls noteRetriedCopy for the first few jobs that a bulk request has created.
func noteRetriedCopies(ctx context.Context, a *cli.App, service cli.Client, r *entropy.BulkRequest, items []jobs.BulkItem) {
	for _, it := range items[:min(len(items), 3)] {
		if it.New == "" {
			continue
		}
		if j, err := service.Job(ctx, it.New); err == nil && j.Spec.Named == nil { // the notes are optional
			c := r.Changes
			if !slices.Contains(r.IDs, it.ID) { // a dependent is retried unchanged
				c = nil
			}
			if noteRetriedCopy(ctx, a, service, j, c); c != nil {
				warnIfUnrunnable(ctx, a, service, j)
			}
		}
	}
}

// hereDir returns the directory of a --here job that this command has submitted.
func hereDir(j *entropy.Job) string { return cmp.Or(submit.SubmittedFrom(&j.Spec), ".") }

// FetchBriefly brings the files of a job that this command has submitted into dir. It prints a summary of one line on stderr,
// because stdout belongs to the job. If lenient is true, the job's end decides the exit code, and contested paths get only a warning.
func FetchBriefly(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job, dir string, lenient bool) error {
	var summary []string
	o, clearBar := newObserver(a, cli.WatchPatience)
	o.Brief, o.Routine = true, func(text string) { summary = append(summary, text) }
	written, err := changes.Fetch(ctx, service, j, dir, o)
	if clearBar(); len(written) > 0 {
		summary = slices.Insert(summary, 0, "fetched "+human.Some(localNames(dir, written), 3))
	}
	if len(summary) > 0 {
		a.Notef("%s", cli.Printable(strings.Join(summary, "; ")))
	}
	if err == nil || changes.Doubtful(err) && !lenient {
		return fetchOutcome(err)
	}
	if errors.As(err, new(changes.PartialError)) { // the caller reports the failed members
		return nil
	}
	cause, _ := cli.Describe(err)
	if changes.Doubtful(err) {
		a.Notef("warning: %s", cause)
		return nil
	}
	if !changes.Undelivered(err) {
		cause += "; to try again, run: entropy fetch " + cli.JobRef(j)
	}
	return fmt.Errorf("job %s %s, but not all its files were fetched: %s", cli.JobRef(j), EndOf(j), cause)
}

// localNames returns the paths of the files that were written into dir, relative to the current directory.
func localNames(dir string, written []changes.Written) []string {
	here, _ := submit.CurrentDir() // after an error, the paths stay as they are
	names := make([]string, len(written))
	for i, w := range written {
		names[i] = filepath.Join(dir, filepath.FromSlash(w.Path))
		if relative, err := filepath.Rel(here, names[i]); err == nil {
			names[i] = relative
		}
	}
	return names
}

// finish fetches the files of a job that has ended, or says how to, and prints its notes. A signal interrupts the fetch.
func (r *runner) finish(ctx context.Context, j *entropy.Job, signals <-chan os.Signal) error {
	notes := &notebook{a: r.a, service: r.service, fetched: shipped.IsHere(&j.Spec), attached: r.console}
	notes.add(ctx, j)
	defer notes.print()
	if !shipped.IsHere(&j.Spec) {
		noteChanges(r.a, j)
		return r.verdict(j)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fetched := make(chan error, 1)
	go func() { fetched <- FetchBriefly(ctx, r.a, r.service, j, hereDir(j), j.State != entropy.Succeeded) }()
	for {
		select {
		case s := <-signals:
			if s != cli.SignalResized {
				cancel()
			}
		case err := <-fetched:
			if err != nil {
				return err
			}
			return r.verdict(j)
		}
	}
}
