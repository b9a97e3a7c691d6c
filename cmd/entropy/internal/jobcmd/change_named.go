package jobcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Changer applies an operation to a job or array.
type Changer func(cli.Client, context.Context, entropy.JobID, entropy.Operation) (*entropy.Job, error)

// change is an operation on the jobs that a command names. A rejected job does not stop the others, and the first
// error sets the exit code.
type change struct {
	do     Changer
	bulk   *entropy.BulkRequest // does the same to many jobs at once; may be nil
	reason string
	say    func(*entropy.Job) string // the line for a changed job

	service cli.Client
	actors  []*entropy.Job // the named actors that were changed
	first   error
}

// apply changes the jobs in args. Each request has its own operation ID, which makes retries idempotent.
func (c *change) apply(ctx context.Context, a *cli.App, args []string) (err error) {
	var ids []entropy.JobID
	if c.service, ids, err = cli.ConnectJobs(ctx, a, args); err != nil {
		return err
	}
	for batch := range slices.Chunk(ids, entropy.MaxBatch) {
		if err := c.applyToBatch(ctx, a, batch); err != nil {
			return err
		}
	}
	return c.first
}

func (c *change) applyToBatch(ctx context.Context, a *cli.App, ids []entropy.JobID) error {
	if c.bulk != nil && len(ids) > 1 {
		reply, err := c.request(ctx, a, ids)
		// One job that the caller cannot see makes the control plane refuse the whole request.
		if code := entropy.ErrorCode(err); code != entropy.CodeNotFound && code != entropy.CodeForbidden {
			for _, item := range reply.Items {
				err = cmp.Or(err, c.report(ctx, a, item.Job, item.Err()))
			}
			return err
		}
	}
	for _, id := range ids {
		op := c.operation()
		j, err := cli.Patiently(ctx, a, func() (*entropy.Job, error) { return c.do(c.service, ctx, id, op) })
		if err := c.report(ctx, a, j, err); err != nil {
			return err
		}
	}
	return nil
}

// request changes jobs in one request, which it repeats while any of them has a temporary error.
func (c *change) request(ctx context.Context, a *cli.App, ids []entropy.JobID) (entropy.BulkReply, error) {
	r := entropy.BulkRequest{Verb: c.bulk.Verb, Priority: c.bulk.Priority, IDs: ids, WithJobs: true, Operation: c.operation()}
	return cli.Patiently(ctx, a, func() (entropy.BulkReply, error) {
		reply, err := c.service.Bulk(ctx, r)
		for _, item := range reply.Items {
			if retry.Transient(item.Err()) {
				err = item.Err()
			}
		}
		return reply, err
	})
}

func (c *change) operation() entropy.Operation {
	return entropy.Operation{ID: entropy.NewID(), Reason: c.reason}
}

// report prints the outcome for one job. It returns an error only if the remaining jobs would fail too.
func (c *change) report(ctx context.Context, a *cli.App, j *entropy.Job, err error) error {
	if err == nil {
		if j.Spec.Named != nil {
			c.actors = append(c.actors, j)
		}
		err = a.One(j, func() error { return a.Printf("%s\n", c.say(j)) })
	}
	switch {
	case err == nil:
	case ctx.Err() != nil || retry.Transient(err):
		return err
	case c.first == nil:
		c.first = err
	default:
		message, _ := cli.Describe(err)
		a.Notef("%s", message)
	}
	return nil
}
