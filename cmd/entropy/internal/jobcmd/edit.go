package jobcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const editLong = `Change an unfinished job, or the unfinished members and retries of an array. The job keeps
its ID, so its dependents keep waiting. The flags work as in entropy clone, and arguments
after "--" replace the command. --here or --project sends your files as they are now.

A running attempt gets a new time limit at once; 0 removes the limit. Other changes apply to
the next attempt. If a worker does not accept the limit, edit says so and exits with 1.

Only the job's owner and admins may edit it.` + cli.RefsHelp

func editCommand(a *cli.App) *cobra.Command {
	var f submit.Flags
	c := &cobra.Command{Use: "edit JOB [flags] [-- ARGV…]", Short: "Change a job or array that has not finished", Long: editLong,
		Example: "  entropy edit 17 --time 8h\n  entropy edit sweep --here --max-running 4", Args: cli.Argument(1, -1, "a job ID")}
	f.Register(c.Flags(), submit.EditOptions...)
	return a.Command(c, func(ctx context.Context, args []string) error {
		if len(args) == 1 && f.GivenOption() == "" {
			return cli.UsageError{Err: cli.Usagef("nothing to change: give a flag such as --time, or a new command after --"), Command: c}
		}
		service, old, err := jobToChange(ctx, a, c.Flags(), args)
		if err != nil {
			return err
		}
		r, err := f.Edit(ctx, a, old, args[1:])
		if err != nil {
			return err
		}
		r.Operation.ID = entropy.NewID()
		result, err := cli.Patiently(ctx, a, func() (jobs.EditResult, error) { return service.Edit(ctx, old.ID, r) })
		if err != nil {
			return err
		}
		noteOldFiles(ctx, a, service, old, r.Change.Set.Project)
		return reportEdit(ctx, a, service, result)
	})
}

func reportEdit(ctx context.Context, a *cli.App, service cli.Client, r jobs.EditResult) error {
	j, outcome := r.Job, "edited"
	held := j.Held || j.Stopped
	if j.Array != nil {
		outcome, held = fmt.Sprintf("edited %d of %s", r.Changed, human.Count(j.Array.Count, "member")), held || j.Array.Held > 0
	} else if r.Changed == 0 {
		outcome = "unchanged"
	}
	if err := a.One(r, func() error { return a.Printf("%s  %s\n", j.ID, outcome) }); err != nil {
		return err
	}
	if r.Running > 0 {
		a.Notef("%s had already started; apart from a time limit, the changes apply only to later attempts", human.Count(r.Running, "attempt"))
	}
	if held {
		ref := cli.JobRef(j)
		if m := j.Spec.Array; m != nil && j.Stopped {
			ref = cli.RefOf(ctx, service, m.Of)
		}
		a.Notef("job %[1]s is held; to continue, run: entropy release %[1]s", ref)
	}
	if len(r.Problems) > 0 {
		return fmt.Errorf("the edit applies to later attempts, but %s", cli.Printable(strings.Join(r.Problems, "; ")))
	}
	return nil
}

// editFacts describes a job's edits, and what each earlier attempt ran.
func editFacts(j *entropy.Job, add func(label, value string)) {
	if limit := j.Spec.RunTimeout; limit > 0 && len(j.Edits) > 0 {
		add("Time limit", limit.String())
	}
	if n := len(j.Edits); n > 0 && j.Spec.Named != nil { // its earlier edits are merged
		add("Redefined", cli.Stamp(&j.Edits[n-1].At))
		return
	}
	for i := range j.Edits {
		e := &j.Edits[i]
		add(fmt.Sprint("Edit ", i+1), fmt.Sprintf("%s, at %s", strings.Join(e.Change.Fields(), ", "), cli.Stamp(&e.At)))
	}
	for i := range j.Attempts {
		if t := &j.Attempts[i]; t.StartedAt != nil && t.Edits < len(j.Edits) {
			spec := j.SpecOf(t)
			text := fmt.Sprintf("started before edit %d: %s", t.Edits+1, WorkOf(spec))
			if spec.RunTimeout > 0 {
				text += " (time limit " + spec.RunTimeout.String() + ")"
			}
			add(fmt.Sprint("Attempt ", t.Number), text)
		}
	}
}
