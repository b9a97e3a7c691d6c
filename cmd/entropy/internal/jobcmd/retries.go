package jobcmd

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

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
