package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
)

const (
	forEachSlots = 64 // maximum number of concurrent for_each actions
	eachAtOnce   = 10 // default number of concurrent child actions
	eachNamed    = 5  // maximum number of failed entities listed in the error
	eachBytes    = 200 << 10
)

// each implements for_each. It requests one child action per entity on behalf of the original requester, and
// collects the results.
func (h *handlers) each(ctx context.Context, t *executor.Task) (any, error) {
	var args actions.ForEach
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	args.AtOnce = cmp.Or(args.AtOnce, eachAtOnce)
	seen := slices.Clone(args.Entities)
	slices.Sort(seen)
	switch {
	case len(seen) == 0 || seen[0] == "" || len(slices.Compact(seen)) < len(args.Entities):
		return nil, executor.Invalidf("entities must list at least one entity, without duplicates")
	case len(args.Entities) > actions.MaxForEach || args.AtOnce < 0 || args.StopAt < 0:
		return nil, executor.Invalidf("at most %d entities are allowed, and numbers must not be negative", actions.MaxForEach)
	case args.Action.Command == actions.CommandForEach:
		return nil, executor.Invalidf("%s cannot be nested", actions.CommandForEach)
	}
	all, err := h.Service.Action(ctx, entropy.ActionID(t.ActionID()))
	if err != nil {
		return nil, fmt.Errorf("who asks: %w", err)
	}
	g := &forEachRun{service: h.Service, task: t, args: &args, of: &all.Action}
	g.result.Replies = make([]actions.ForEachReply, len(args.Entities))
	return g.run(ctx)
}

// forEachRun holds the state of one for_each action.
type forEachRun struct {
	service Service
	task    *executor.Task
	args    *actions.ForEach
	of      *actions.Action

	mu     sync.Mutex
	result actions.ForEachResult
	lost   error // the first error that left a child's outcome unknown
}

func (g *forEachRun) run(ctx context.Context) (any, error) {
	asker := core.WithPrincipal(ctx, principalOf(g.of.Principal))
	room := make(chan struct{}, g.args.AtOnce)
	var asking sync.WaitGroup
	for i, entity := range g.args.Entities {
		select {
		case room <- struct{}{}:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			break
		}
		if g.failureLimitReached() {
			g.skip(i)
			<-room
			continue
		}
		asking.Go(func() {
			reply, err := g.ask(asker, entity)
			g.note(i, reply, err)
			<-room
		})
	}
	asking.Wait()
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%d of %d had ended: %w", g.result.Succeeded+g.result.Failed, len(g.args.Entities), ctx.Err())
	case g.lost != nil:
		return nil, g.lost
	}
	if b, err := json.Marshal(&g.result); err != nil || len(b) > eachBytes {
		g.result.Shortened = true
		for i := range g.result.Replies {
			g.result.Replies[i].Result = nil
		}
	}
	if g.result.Failed+g.result.Skipped == 0 {
		return &g.result, nil
	}
	var failed []string
	for _, r := range g.result.Replies {
		if r.State != entropy.ActionSucceeded && len(failed) < eachNamed {
			failed = append(failed, r.EntityID)
		}
	}
	return &g.result, executor.Final(fmt.Errorf("%d of %d did not succeed: %s",
		g.result.Failed+g.result.Skipped, len(g.args.Entities), strings.Join(failed, ", ")), "partial")
}

// failureLimitReached reports whether the failure limit is reached, after which the remaining entities are skipped.
func (g *forEachRun) failureLimitReached() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.args.StopAt > 0 && g.result.Failed >= g.args.StopAt
}

// ask requests the child action for one entity and waits for it to end. The child's ID is deterministic, so a retry
// finds the same action. If the parent is canceled or times out, the child is canceled.
func (g *forEachRun) ask(ctx context.Context, entity string) (actions.ForEachReply, error) {
	reply := actions.ForEachReply{EntityID: entity}
	envelope, err := g.envelope(entity)
	if err != nil {
		return reply, err
	}
	asked, err := g.service.RequestAction(ctx, entropy.ActionRequest{Envelope: envelope})
	if err != nil {
		if f := executor.FailureOf(err); f.Final { // permanently rejected
			reply.Message = err.Error()
			return reply, nil
		}
		return reply, fmt.Errorf("request the action for %s: %w", entity, err)
	}
	info := asked.Action
	for !info.State.Terminal() {
		if ctx.Err() != nil {
			if executor.Ended(ctx) {
				last, done := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
				defer done()
				_, err = g.service.SetAction(last, info.ID, actions.ActionCancel, entropy.Operation{Reason: "with action " + string(g.of.ID)})
			}
			return reply, errors.Join(ctx.Err(), err)
		}
		next, err := g.service.WaitAction(ctx, info.ID, service.MaxWait)
		if err != nil {
			if ctx.Err() != nil {
				continue
			}
			return reply, fmt.Errorf("wait for the action for %s: %w", entity, err)
		}
		info = next
	}
	reply.ActionID, reply.State, reply.Message, reply.Result = info.ID, info.State, info.Message, info.Result
	return reply, nil
}

// envelope returns the request for one entity. If the parent is a replay, its child replays the first parent's child.
func (g *forEachRun) envelope(entity string) (json.RawMessage, error) {
	spec := g.args.Action
	spec.DryRun = spec.DryRun || g.task.DryRun()
	attrs, err := json.Marshal(&spec)
	if err != nil {
		return nil, err
	}
	envelope := struct {
		entropy.Event
		sendactor.Replay
	}{ID: string(actions.EachID(g.of.ID, entity)),
		TS: g.of.CreatedAt, Type: actions.ActionRequestedType, EntityID: entity, CorrelationID: cmp.Or(g.of.CorrelationID, string(g.of.ID)),
		CausationID: string(g.of.ID), Source: entropy.Source{System: "entropy"}, Tags: g.of.Tags, Attrs: attrs}
	if first := sendactor.ReplayOf(g.of.Request); first != "" {
		envelope.First = string(actions.EachID(entropy.ActionID(first), entity))
	}
	return json.Marshal(&envelope)
}

// note records the outcome for entity i and reports progress.
func (g *forEachRun) note(i int, r actions.ForEachReply, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		g.lost = cmp.Or(g.lost, err)
		return
	}
	if g.result.Replies[i] = r; r.State == entropy.ActionSucceeded {
		g.result.Succeeded++
	} else {
		g.result.Failed++
	}
	done, all := g.result.Succeeded+g.result.Failed, len(g.args.Entities)
	g.task.Progress(100*float64(done)/float64(all), fmt.Sprintf("%d of %d have ended, %d without success", done, all, g.result.Failed))
}

// skip records that entity i was skipped.
func (g *forEachRun) skip(i int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.result.Replies[i] = actions.ForEachReply{EntityID: g.args.Entities[i], Message: "not asked for: enough have failed"}
	g.result.Skipped++
}

// principalOf parses a principal in the form "role:name".
func principalOf(s string) core.Principal {
	role, name, _ := strings.Cut(s, ":")
	return core.Principal{Role: core.Role(role), Name: name}
}
