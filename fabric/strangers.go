package fabric

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/cluster/bus"
)

// An external server lets in whom its own settings name. So an executor may come without
// a token, which would have claimed its commands, and a worker may report where the
// control plane publishes. Neither is possible on the embedded server.

// unnamed is the executor of whom nothing is known but that they may publish there.
const unnamed = "unnamed"

// The control plane looks every claimEvery who asks for orders, and first after
// claimAfter: what an earlier one of its own asked for is forgotten by then.
const (
	claimEvery = 5 * time.Second
	claimAfter = 45 * time.Second
)

// hearStrangers minds what strangers do on an external server, until ctx ends.
func (c *Control) hearStrangers(ctx context.Context) {
	look := time.NewTimer(claimAfter)
	defer look.Stop()
	for {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		if err := c.noteClaims(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Debug("look who asks for orders", "error", err)
		}
		look.Reset(claimEvery)
	}
}

// noteClaims writes into the policy that a command is a subscriber's when somebody asks
// for its orders, if neither the policy nor a token says whose it is.
func (c *Control) noteClaims(ctx context.Context) error {
	for _, command := range slices.Sorted(maps.Keys(c.serves)) {
		p, err := c.system.Policy(ctx)
		if err != nil {
			return err
		}
		if p.Command(command).Executor != "" || c.tokens.Claims(command) != "" {
			continue
		}
		waiting, err := c.bus.Waiting(ctx, command)
		if err != nil {
			return err
		}
		if waiting == 0 {
			continue
		}
		if p.Commands = maps.Clone(p.Commands); p.Commands == nil {
			p.Commands = make(map[string]entropy.CommandPolicy)
		}
		now := p.Commands[command]
		now.Executor = entropy.BySubscriber
		p.Commands[command] = now
		who := entropy.WithPrincipal(ctx, entropy.Principal{Role: entropy.RoleExecutor, Name: unnamed})
		if _, err := c.system.SetPolicy(who, p, entropy.Operation{Reason: "an executor asks for orders of " + command}); err != nil {
			return err
		}
		c.cfg.Logger.Info("a subscriber carries out a command from now on", "command", command, "give_back", "entropy policy command "+command+" --executor fabric")
	}
	return nil
}

// takeStray takes a worker's word off a stream of facts: it counts, or is a dead letter
// that says why not, and does not stay beside the fact that it makes.
func (c *Control) takeStray(ctx context.Context, m bus.Message) bus.Disposition {
	if m.IsFact() {
		return bus.Ack()
	}
	e, _ := readReport(&m)
	if e != nil {
		e.Attrs = withoutExecutor(e.Attrs)
	}
	v, err := c.system.TakeActionReport(ctx, m.Subject, unnamed, m.Data, e)
	late := v != nil && v.Verdict == entropy.ReportSuperseded && m.Subject == bus.SubjectProgress // its result was quicker
	if err == nil && v != nil && v.Verdict != entropy.ReportAccepted && !late {
		c.cfg.Logger.Warn("ignored an executor's report", "subject", m.Subject, "action", v.ActionID, "why", v.Message)
		err = c.system.TakeDeadLetter(ctx, m.Subject, m.Data, v.Message)
	}
	if err != nil && !errors.Is(err, actors.ErrDeadLettersFull) {
		return bus.Later(0)
	}
	if err := c.bus.Remove(ctx, m.Stream, m.Seq); err != nil {
		return bus.Later(0)
	}
	return bus.Ack()
}

// withoutExecutor leaves out who an unproven report says that it is from.
func withoutExecutor(attrs json.RawMessage) json.RawMessage {
	var all map[string]json.RawMessage
	if json.Unmarshal(attrs, &all) != nil || all["executor"] == nil {
		return attrs
	}
	delete(all, "executor")
	b, _ := json.Marshal(all) // what was decoded encodes
	return b
}
