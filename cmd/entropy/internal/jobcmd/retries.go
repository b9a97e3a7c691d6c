package jobcmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// withOriginal adds --original to a command, and passes it on in the command's context.
func withOriginal(c *cobra.Command) *cobra.Command {
	original := c.Flags().Bool("original", false, "use an array's original members instead of their latest runs")
	c.PreRun = func(c *cobra.Command, _ []string) { c.SetContext(jobs.WithOriginal(c.Context(), *original)) }
	return c
}

// SampleMember returns a member of an array in the first of the states that has one. It falls back to the first member.
func SampleMember(ctx context.Context, service cli.Client, array *entropy.Job, states ...entropy.State) (entropy.JobID, error) {
	if i := slices.IndexFunc(states, func(s entropy.State) bool { return array.Array.States[s] > 0 }); i >= 0 {
		page, err := service.Jobs(ctx, entropy.JobFilter{OmitEnv: true, Array: array.ID, States: states[i : i+1], Limit: entropy.MaxBatch})
		if err != nil {
			return "", err
		}
		if n := len(page.Jobs); n > 0 {
			return page.Jobs[n-1].ID, nil
		}
	}
	return entropy.MemberID(array.ID, array.Array.First), nil
}
