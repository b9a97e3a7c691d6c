package fabric

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/bus"
)

// attending returns how many executors that may have the order of an action ask for one at
// this moment, and which commands somebody may execute: the control plane itself, or who
// has a token for it.
func (c *Control) attending(ctx context.Context, a *entropy.Action) (free int, commands []string, err error) {
	if c.direct != nil {
		return ownSlots, slices.Collect(maps.Keys(c.direct.handlers)), nil
	}
	queue := a.Spec.Command
	if own, _ := c.ownOrder(ctx, queue, a.Spec.Args, a.Target); own {
		queue = bus.OwnQueue(queue)
	}
	free, err = c.bus.Waiting(ctx, queue)
	return free, append(slices.Collect(maps.Keys(c.serves)), c.tokens.Commands()...), err
}

// executors returns who may carry out actions, and who did, by name.
func (c *Control) executors(ctx context.Context) ([]entropy.ExecutorInfo, error) {
	if c.bus == nil {
		return nil, nil
	}
	there := true
	all := map[string]*entropy.ExecutorInfo{OwnExecutor: {Name: OwnExecutor, Commands: c.ownCommands(ctx), Connected: &there}}
	for _, x := range c.tokens.Executors(c.bus.Connected()) {
		all[x.Name] = &x
	}
	page, err := c.journal.Actions(ctx, entropy.ActionFilter{Limit: entropy.MaxBatch})
	for _, a := range page.Actions {
		for i := range a.Attempts {
			t := &a.Attempts[i]
			if t.Executor == "" {
				continue
			}
			if all[t.Executor] == nil {
				all[t.Executor] = &entropy.ExecutorInfo{Name: t.Executor, Commands: []string{}}
			}
			all[t.Executor].Count(t)
		}
	}
	list := make([]entropy.ExecutorInfo, 0, len(all))
	for _, x := range all {
		list = append(list, *x)
	}
	slices.SortFunc(list, func(a, b entropy.ExecutorInfo) int { return cmp.Compare(a.Name, b.Name) })
	return list, err
}
