package jobcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const explainLong = `Explain why a job is not running: what it is waiting for, whether any worker in the
cluster can ever run it, and which command would help. For an action ID, show what must
happen first and whether an executor is available. For an array, explain a member that is
waiting or did not succeed.` + cli.RefsHelp

func explainCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "explain JOB… | ACTION… | -",
		Short: "Explain why a job or an action is not running",
		Long:  explainLong,
		Args:  cli.Argument(1, -1, "the ID of a job or an action"),
	}
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, args []string) error {
		service, ids, err := cli.ConnectJobs(ctx, a, args)
		if err != nil || len(ids) == 0 {
			return err
		}
		for _, id := range ids {
			if err := explain(ctx, a, service, id, nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// explain prints the explanation of a job's state or, if no job has that ID, of an action's state. If array is not nil,
// the job is a member that was chosen to represent that array.
func explain(ctx context.Context, a *cli.App, service cli.Client, id entropy.JobID, array *entropy.Job) error {
	x, err := service.Explain(ctx, id)
	if err == nil {
		improveFixes(ctx, a, service, &x, array)
		return a.One(x, func() error { return a.Printf("%s%s", explained(&x), expectedLine(x.Expected, a.Now())) })
	}
	if entropy.ErrorCode(err) != entropy.CodeNotFound {
		return err
	}
	if j, missing := service.Job(ctx, id); missing == nil && j.Array != nil {
		return explainArray(ctx, a, service, j)
	}
	y, noAction := service.ExplainAction(ctx, entropy.ActionID(id))
	if entropy.ErrorCode(noAction) == entropy.CodeNotFound {
		return err
	}
	if noAction != nil {
		return noAction
	}
	return a.One(y, func() error {
		return a.Printf("%s  %s\n%s", y.ActionID, y.State, hurdles(y.Causes, y.Summary))
	})
}

// explainArray explains one member of an array, preferring waiting members, then failed ones, then running ones.
func explainArray(ctx context.Context, a *cli.App, service cli.Client, array *entropy.Job) error {
	member, err := SampleMember(ctx, service, array, entropy.Pending, entropy.Scheduled, entropy.Lost, entropy.Retrying,
		entropy.Failed, entropy.Canceled, entropy.Running, entropy.Assigned, entropy.Succeeded)
	if err != nil {
		return err
	}
	a.Notef("job %s is an array; explaining one of its %s", cli.JobRef(array), human.Count(array.Array.Count, "member"))
	if end := expectedEnd(array.Expected, a.Now()); end != "" {
		a.Notef("the array should end %s", end)
	}
	return explain(ctx, a, service, member, array)
}

// warnIfUnrunnable warns if no worker of the cluster can ever run a new job or array. The warning is optional, so it
// ignores errors.
func warnIfUnrunnable(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) {
	if j.State != entropy.Pending {
		return
	}
	id := j.ID
	if j.Array != nil {
		id = entropy.MemberID(j.ID, j.Array.First)
	}
	if x, err := service.Explain(ctx, id); err == nil && x.Never {
		a.Notef("warning: job %s waits until a suitable worker joins: %s", cli.JobRef(j), cli.Printable(x.Summary))
	}
}

// explained formats an explanation: the job's state, then each cause with its suggested fix.
func explained(x *entropy.Explanation) string {
	var b strings.Builder
	b.WriteString(string(x.JobID) + "  " + string(x.State))
	if x.Never {
		b.WriteString("; no worker in the cluster can ever run it")
	}
	b.WriteString("\n" + hurdles(x.Causes, x.Summary))
	for _, n := range slices.DeleteFunc(slices.Clone(x.Notes), installed.IsListing) {
		b.WriteString("  note: " + cli.Printable(n) + "\n")
	}
	return b.String()
}

// hurdles formats the causes that block a job or action, or the summary if there are none.
func hurdles(causes []jobs.Hurdle, summary string) string {
	var b strings.Builder
	if len(causes) == 0 {
		b.WriteString("  " + cli.Printable(summary) + "\n")
	}
	for _, c := range causes {
		b.WriteString("  " + cli.Printable(c.Text) + "\n")
		if c.Fix != "" {
			b.WriteString("    try: " + cli.Printable(c.Fix) + "\n")
		}
	}
	return b.String()
}
