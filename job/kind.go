package job

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// Kind is a named type of job that a Go function runs. Its input and output are encoded as JSON. A value that would lose
// data, such as an unexported field that is not tagged `json:"-"`, is refused.
type Kind[In, Out any] struct {
	name    string
	options []Option
}

// Define declares a kind of job. The options apply to all of its jobs, before the options of each call.
func Define[In, Out any](name string, options ...Option) Kind[In, Out] {
	return Kind[In, Out]{name, options}
}

// Call is a submitted job with a typed result.
type Call[Out any] struct {
	*Handle
}

// Result waits for the job and returns its output. The error is a [Failed] if the job did not succeed.
func (c *Call[Out]) Result(ctx context.Context) (out Out, err error) {
	j, err := c.Wait(ctx)
	if err != nil {
		return out, err
	}
	return resultOf[Out](j)
}

func resultOf[Out any](j *Job) (out Out, err error) {
	if len(j.Result) > 0 {
		if err = json.Unmarshal(j.Result, &out); err != nil {
			err = fmt.Errorf("the result of job %s is not a %T: %w", j.ID, out, err)
		}
	}
	return out, err
}

// Run submits a job and waits for its result.
func (k Kind[In, Out]) Run(ctx context.Context, lab Lab, in In, options ...Option) (out Out, err error) {
	c, err := k.Start(ctx, lab, in, options...)
	if err != nil {
		return out, err
	}
	return c.Result(ctx)
}

// Start submits a job and returns once it is durable.
func (k Kind[In, Out]) Start(ctx context.Context, lab Lab, in In, options ...Option) (*Call[Out], error) {
	calls, err := k.start(ctx, lab, []In{in}, options)
	if err != nil {
		return nil, err
	}
	return calls[0], nil
}

// StartAll submits one job per input, in batches, and returns the calls in input order. The call for a rejected job is
// nil, and the error gives the reason.
func (k Kind[In, Out]) StartAll(ctx context.Context, lab Lab, ins []In, options ...Option) ([]*Call[Out], error) {
	if own, ok := lab.(interface{ Actor() ID }); ok && own.Actor() != "" {
		options = append(slices.Clone(options), markItem)
	}
	return k.start(ctx, lab, ins, options)
}

// markItem tells the control plane that the key of [Once] identifies a batch, even if the batch has only one item.
func markItem(r *request) {
	if r.IdempotencyKey != "" && r.keys == nil && r.unique == nil {
		labels := map[string]string{childkey.ItemLabel: "true"}
		maps.Copy(labels, r.Spec.Labels)
		r.Spec.Labels = labels
	}
}

func (k Kind[In, Out]) start(ctx context.Context, lab Lab, ins []In, options []Option) ([]*Call[Out], error) {
	specs := make([]Spec, len(ins))
	for i, in := range ins {
		payload, err := lossless.Marshal("input of "+k.name, in)
		if err != nil {
			return nil, err
		}
		specs[i] = Spec{Handler: k.name, Payload: payload}
	}
	handles, err := start(ctx, lab, specs, append(append([]Option{}, k.options...), options...))
	calls := make([]*Call[Out], len(handles))
	for i, h := range handles {
		if h != nil {
			calls[i] = &Call[Out]{h}
		}
	}
	return calls, err
}

// Done is the outcome of one call, as yielded by [Each].
type Done[Out any] struct {
	Index int // index into the calls passed to Each
	Out   Out
	Err   error // nil, a [Failed], or the error that prevented getting the result
}

// Each yields the outcome of every call in order of completion, using one request at a time. If ctx is done or a request
// fails permanently, the remaining calls are yielded with that error. Every attempt of an actor sees the same order.
func Each[Out any](ctx context.Context, lab Lab, calls []*Call[Out]) iter.Seq[Done[Out]] {
	return func(yield func(Done[Out]) bool) {
		open := map[ID][]int{} // call indexes by job; calls with the same key share a job
		for i, c := range calls {
			if c != nil {
				open[c.ID()] = append(open[c.ID()], i)
			}
		}
		ids := slices.Collect(maps.Keys(open))
		for j, err := range entropy.Ended(ctx, lab, ids...) {
			ended, d := ids, Done[Out]{Err: err} // on error, report it for all remaining jobs
			if err == nil {
				ended, d = []ID{j.ID}, outcomeOf[Out](j)
			}
			for _, id := range ended {
				for _, d.Index = range open[id] {
					if !yield(d) {
						return
					}
				}
				delete(open, id)
			}
		}
	}
}

// outcomeOf converts a finished job to its outcome.
func outcomeOf[Out any](j *Job) (d Done[Out]) {
	if j.State != entropy.Succeeded {
		d.Err = &Failed{Job: j}
		return d
	}
	d.Out, d.Err = resultOf[Out](j)
	return d
}

// Unique deduplicates identical jobs submitted within one period, such as a double click or the same report requested
// by every replica of a service. Periods start at whole multiples of the given duration, in UTC. If it is 0, jobs are
// deduplicated until the original fails, or until a day after it succeeds, or until an earlier failure is pruned.
// An actor always gets the same child, even after a failure or in a later period.
func Unique(every time.Duration) Option {
	return func(r *request) { r.unique = &period{every} }
}

type period struct{ every time.Duration }

// key returns the idempotency key for spec in the current period.
func (p *period) key(spec *Spec) string {
	now := ""
	if p.every > 0 {
		now = strconv.FormatInt(time.Now().UTC().Truncate(p.every).Unix(), 36)
	}
	return "unique-" + now + "-" + childkey.Hash(spec)
}
