package job

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
)

// Kind is a kind of work that is done by a Go function: its name in the fabric, what it
// takes and what it gives. Both travel as JSON.
type Kind[In, Out any] struct {
	name    string
	options []Option
}

// Define names a kind of work. The options hold for all its jobs; those of a single call
// come after them.
func Define[In, Out any](name string, options ...Option) Kind[In, Out] {
	return Kind[In, Out]{name, options}
}

// Call is one piece of work that was asked for.
type Call[Out any] struct {
	*Handle
}

// Result waits for the work and returns what it gave. Work that failed for good gives a
// [Failed].
func (c *Call[Out]) Result(ctx context.Context) (out Out, err error) {
	j, err := Wait(ctx, c.Handle)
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

// Run asks for the work and waits for its result.
func (k Kind[In, Out]) Run(ctx context.Context, lab Lab, in In, options ...Option) (out Out, err error) {
	c, err := k.Start(ctx, lab, in, options...)
	if err != nil {
		return out, err
	}
	return c.Result(ctx)
}

// Start asks for the work and returns as soon as the fabric has it on disk.
func (k Kind[In, Out]) Start(ctx context.Context, lab Lab, in In, options ...Option) (*Call[Out], error) {
	calls, err := k.start(ctx, lab, []In{in}, options)
	if err != nil {
		return nil, err
	}
	return calls[0], nil
}

// StartAll asks for many pieces of work in few calls. The calls that it returns are in the
// order of the inputs; one that was refused is nil, and the error says why.
func (k Kind[In, Out]) StartAll(ctx context.Context, lab Lab, ins []In, options ...Option) ([]*Call[Out], error) {
	if own, ok := lab.(interface{ Actor() ID }); ok && own.Actor() != "" {
		options = append(slices.Clone(options), markItem)
	}
	return k.start(ctx, lab, ins, options)
}

// markItem tells the control plane that the key of [Once] names a batch, even if that has one item.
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
		payload, err := json.Marshal(in)
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "cannot encode the input of %s as JSON: %v", k.name, err)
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

// Done is the end of one of several calls.
type Done[Out any] struct {
	Index int // of the call
	Out   Out
	Err   error // nil, a [Failed], or why nothing is known
}

// Each yields the end of every call, in the order in which they end. It waits for all of
// them with one request at a time. When ctx ends, or the fabric cannot be asked, those
// that are left have that as their error. Every attempt of an actor gets the same order.
func Each[Out any](ctx context.Context, lab Lab, calls []*Call[Out]) iter.Seq[Done[Out]] {
	return func(yield func(Done[Out]) bool) {
		open := map[ID][]int{} // the calls of a job: several where they share a key
		for i, c := range calls {
			if c != nil {
				open[c.ID()] = append(open[c.ID()], i)
			}
		}
		ids := slices.Collect(maps.Keys(open))
		for j, err := range entropy.Ended(ctx, lab, ids...) {
			ended, d := ids, Done[Out]{Err: err} // all that are left, when nothing more is known
			if err == nil {
				ended, d = []ID{j.ID}, doneBy[Out](j)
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

// doneBy returns how a job of a call ended.
func doneBy[Out any](j *Job) (d Done[Out]) {
	if j.State != entropy.Succeeded {
		d.Err = &Failed{j}
		return d
	}
	d.Out, d.Err = resultOf[Out](j)
	return d
}

// Unique makes equal work that is asked for within one period the same job: a click that
// came twice, or the same report from every replica of a service. Periods begin at whole
// multiples of every, in UTC; 0 means that equal work is the same job for as long as it is
// remembered, which is a day after its end. An actor's retry gets the same child, even in a later period.
func Unique(every time.Duration) Option {
	return func(r *request) { r.unique = &period{every} }
}

type period struct{ every time.Duration }

// key names equal work of this period.
func (p *period) key(spec *Spec) string {
	now := ""
	if p.every > 0 {
		now = strconv.FormatInt(time.Now().UTC().Truncate(p.every).Unix(), 36)
	}
	return "unique-" + now + "-" + hashOf(spec)
}

// hashOf returns what tells one piece of work from another.
func hashOf(spec *Spec) string {
	b, err := json.Marshal(spec)
	if err != nil {
		b = fmt.Appendf(nil, "%+v", spec) // it will be refused
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:12])
}
