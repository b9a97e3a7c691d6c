package orders

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// This file handles two cases that arise only on an external NATS server, which admits clients by its own settings. An
// executor may connect without a token, so that no token says which commands it runs. It may also send its reports on
// the subjects that are meant for the control plane's own events.

// unnamed is the name used for an unidentified executor that the external server has admitted.
const unnamed = "unnamed"

// The control plane looks for external executors every claimEvery, by counting pending pull requests. The first check
// is after claimAfter, so that it does not count pulls left by its own executor before a restart.
const (
	claimEvery = 5 * time.Second
	claimAfter = 45 * time.Second
)

// watchExternalExecutors periodically looks for external executors that have no token, until ctx ends.
func (d *Dispatcher) watchExternalExecutors(ctx context.Context) {
	for pause := claimAfter; retry.Sleep(ctx, pause) == nil; pause = claimEvery {
		if err := d.RecordClaims(ctx); err != nil && ctx.Err() == nil {
			d.log.Debug("look who asks for orders", "error", err)
		}
	}
}

// RecordClaims hands commands over from the control plane to external executors. If one is polling a command's queue,
// and neither the policy nor a token says who runs that command, it records in the policy that external executors do.
func (d *Dispatcher) RecordClaims(ctx context.Context) error {
	for _, command := range slices.Sorted(maps.Keys(d.serves)) {
		p, err := d.system.Load().Policy(ctx)
		if err != nil {
			return err
		}
		if p.Command(command).Executor != "" || d.tokens.Claims(command) != "" {
			continue
		}
		waiting, err := d.bus.Waiting(ctx, command)
		if err != nil {
			return err
		}
		if waiting == 0 {
			continue
		}
		if p.Commands = maps.Clone(p.Commands); p.Commands == nil {
			p.Commands = make(map[string]actions.CommandPolicy)
		}
		now := p.Commands[command]
		now.Executor = actions.BySubscriber
		p.Commands[command] = now
		who := core.WithPrincipal(ctx, core.Principal{Role: core.RoleExecutor, Name: unnamed})
		if _, err := d.system.Load().SetPolicy(who, p, entropy.Operation{Reason: "an executor asks for orders of " + command}); err != nil {
			return err
		}
		d.log.Info("a subscriber carries out a command from now on", "command", command,
			"give_back", "entropy policy command "+command+" --executor fabric")
	}
	return nil
}

// takeStray processes a report that an executor published on a stream meant for the control plane's own events. The
// report is accepted or dead-lettered, and then removed so that it does not duplicate the resulting event.
func (d *Dispatcher) takeStray(ctx context.Context, m bus.Message) bus.Disposition {
	if m.IsFact() {
		return bus.Ack()
	}
	e, _ := readReport(&m)
	if e != nil {
		e.Attrs = withoutExecutor(e.Attrs)
	}
	v, err := d.system.Load().TakeActionReport(ctx, m.Subject, unnamed, m.Data, e)
	late := v != nil && v.Verdict == actions.ReportSuperseded && m.Subject == bus.SubjectProgress // the result overtook this progress report
	if err == nil && v != nil && v.Verdict != actions.ReportAccepted && !late {
		d.log.Warn("ignored an executor's report", "subject", m.Subject, "action", v.ActionID, "why", v.Message)
		err = d.system.Load().TakeDeadLetter(ctx, m.Subject, m.Data, v.Message)
	}
	if err != nil && !errors.Is(err, actors.ErrDeadLettersFull) {
		return bus.Later(0)
	}
	if err := d.bus.Remove(ctx, m.Stream, m.Seq); err != nil {
		return bus.Later(0)
	}
	return bus.Ack()
}

// withoutExecutor removes the executor's name from an unauthenticated report.
func withoutExecutor(attrs json.RawMessage) json.RawMessage {
	var all map[string]json.RawMessage
	if json.Unmarshal(attrs, &all) != nil || all["executor"] == nil {
		return attrs
	}
	delete(all, "executor")
	b, _ := json.Marshal(all) // cannot fail for decoded JSON
	return b
}
