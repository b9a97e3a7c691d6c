package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/jobref"
)

// Limits of the summary of an array's failures.
const (
	shownCauses  = 5
	shownMembers = 10 // for each cause
)

// failuresOf describes the failures of an array by cause, or returns "" if it has none.
func failuresOf(ctx context.Context, a *cli.App, client cli.Client, j *entropy.Job) string {
	if j.Array == nil || j.Array.States[entropy.Failed]+j.Array.Held == 0 {
		return ""
	}
	f, err := client.ArrayFailures(ctx, j.ID)
	if err != nil {
		a.Notef("cannot read the causes of the failures: %s", cli.Printable(entropy.AsError(err).Message))
	}
	if len(f.Causes) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("Failures by cause:\n")
	for _, c := range f.Causes[:min(len(f.Causes), shownCauses)] {
		if c.LastLine != "" {
			c.Message += ": " + cli.Shorten(c.LastLine, 200)
		}
		fmt.Fprintf(&b, "%6d  %s\n", c.Count, cli.Printable(c.Message))
		for _, line := range causeMembers(ctx, client, c) {
			fmt.Fprintf(&b, "%8s%s\n", "", cli.Printable(line))
		}
	}
	if more := len(f.Causes) - shownCauses; more > 0 {
		fmt.Fprintf(&b, "  and %s\n", human.Count(more, "other cause"))
	}
	if f.Examined < f.Failed {
		fmt.Fprintf(&b, "  This covers the last %d of %d failed members.\n", f.Examined, f.Failed)
	}
	return b.String()
}

// causeMembers returns lines that list the members with one cause of failure, and lead to the first of them.
func causeMembers(ctx context.Context, client cli.Client, c service.FailureCause) []string {
	var indexes []string
	var first *entropy.Job
	for _, id := range c.Members[:min(len(c.Members), shownMembers)] {
		if m, err := client.Job(ctx, id); err == nil { // the ID of a single member's retry lacks the index
			indexes, first = append(indexes, m.Spec.Env[jobs.EnvIndex]), cmp.Or(first, m)
		}
	}
	if first == nil {
		return nil
	}
	example := "member " + indexes[0]
	if values := paramsOf(&first.Spec); values != "" {
		example += " (" + cli.Shorten(values, 120) + ")"
	}
	if example += ": " + diagnosis(first, jobref.OfMember(ctx, client, first), jobs.OriginalFrom(ctx)); c.Count == 1 {
		return []string{example}
	}
	all := "members " + strings.Join(indexes, ", ")
	if more := c.Count - int64(len(indexes)); more > 0 {
		all += fmt.Sprintf(" and %d more", more)
	}
	return []string{all, example}
}
