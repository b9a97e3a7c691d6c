package orders

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/bus"
)

// Attending returns how many executors are currently polling for work and could run the action. It also returns all
// commands that the control plane or any executor with a token may run.
func (d *Dispatcher) Attending(ctx context.Context, a *actions.Action) (free int, commands []string, err error) {
	if d.withholds(a.Spec.Command) {
		return 0, []string{a.Spec.Command}, nil
	}
	if d.bus == nil {
		return ownSlots, slices.Collect(maps.Keys(d.direct.handlers)), nil
	}
	queue := a.Spec.Command
	if own, _ := d.ownOrder(ctx, queue, a.Spec.Args, a.Target); own {
		queue = bus.OwnQueue(queue)
	}
	free, err = d.bus.Waiting(ctx, queue)
	return free, append(slices.Collect(maps.Keys(d.serves)), d.tokens.Commands()...), err
}

// Executors returns the executors that may run actions or have done so, sorted by name.
func (d *Dispatcher) Executors(ctx context.Context) ([]actions.ExecutorInfo, error) {
	if d.bus == nil {
		return nil, nil
	}
	all := map[string]*actions.ExecutorInfo{OwnExecutor: {Name: OwnExecutor, Commands: d.ownCommands(ctx), Connected: new(true)}}
	for _, x := range d.tokens.Executors(d.bus.Connected()) {
		all[x.Name] = &x
	}
	page, err := d.journal.Actions(ctx, entropy.ActionFilter{Limit: entropy.MaxBatch})
	for _, a := range page.Actions {
		for i := range a.Attempts {
			t := &a.Attempts[i]
			if t.Executor == "" {
				continue
			}
			if all[t.Executor] == nil {
				all[t.Executor] = &actions.ExecutorInfo{Name: t.Executor, Commands: []string{}}
			}
			all[t.Executor].Count(t)
		}
	}
	list := make([]actions.ExecutorInfo, 0, len(all))
	for _, x := range all {
		list = append(list, *x)
	}
	slices.SortFunc(list, func(a, b actions.ExecutorInfo) int { return cmp.Compare(a.Name, b.Name) })
	return list, err
}
