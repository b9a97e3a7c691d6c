package jobcmd

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
)

// IncludingRetries asks the control plane to extend a change such as cancel from an array to its retries.
func IncludingRetries(do func(entropy.Service, context.Context, entropy.JobID, entropy.Operation) (*entropy.Job, error)) Changer {
	return func(service cli.Client, ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
		j, err := do(service.WithRetries(), ctx, id, op)
		if err != nil {
			return nil, err
		}
		return withRetries(j), nil
	}
}

// selections returns the filters of a bulk request. If it selects the members of an array, they include the members'
// retries, unless the request is itself a retry.
func selections(ctx context.Context, service cli.Client, r *entropy.BulkRequest) ([]entropy.JobFilter, error) {
	filters := []entropy.JobFilter{r.Filter}
	if r.Filter.Array == "" || r.Verb == entropy.VerbRetry {
		return filters, nil
	}
	j, err := service.Job(ctx, r.Filter.Array)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return filters, nil
	}
	if err != nil || j.Array == nil || j.Array.Retries == nil || j.OriginalArray() != j.ID || cmp.Or(r.Filter.Tenant, j.TenantName()) != j.TenantName() {
		return filters, err
	}
	f, retries := r.Filter, j.RetriesFilter()
	f.Array, f.Tenant, f.Since, f.Labels = "", retries.Tenant, retries.Since, submit.Overlay(f.Labels, retries.Labels)
	return append(filters, f), nil
}
