package orders

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	apijobs "github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/jobs"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
)

// A command that the control plane executes itself may also have an external executor (a subscriber). Routing must not
// depend on chance or on current connections. A subscriber therefore claims the commands listed in its token, whether
// or not it is connected, until the token becomes invalid or the policy reassigns the command to the control plane.

// ownOrder reports whether the control plane's own executor should run an action. If that executor supports the command
// but an external executor gets the action, the second result says which one and why.
func (d *Dispatcher) ownOrder(ctx context.Context, command string, args json.RawMessage, target string) (own bool, why string) {
	builtin, served := d.serves[command]
	if !served {
		return false, ""
	}
	if why := d.assignedElsewhere(ctx, command); why != "" {
		return false, why
	}
	if !builtin {
		return true, ""
	}
	if unknown := d.unknownTarget(ctx, command, args, target); unknown != "" {
		return false, "for a subscriber of " + command + ": " + unknown
	}
	return true, ""
}

// assignedElsewhere says which external executor the policy or a token has given a command, or returns "".
func (d *Dispatcher) assignedElsewhere(ctx context.Context, command string) string {
	switch d.policyExecutor(ctx, command) {
	case actions.BySubscriber:
		return "for a subscriber of " + command + ", as set in the policy"
	case "":
		if name := d.tokens.Claims(command); name != "" {
			return "for " + name + ", whose token names " + command
		}
	}
	return ""
}

// ownCommands returns the commands that the control plane executes itself and that are not assigned to an external
// executor, sorted.
func (d *Dispatcher) ownCommands(ctx context.Context) []string {
	own := []string{}
	for command := range d.serves {
		if by := d.policyExecutor(ctx, command); by == actions.ByFabric || by == "" && d.tokens.Claims(command) == "" {
			own = append(own, command)
		}
	}
	slices.Sort(own)
	return own
}

// policyExecutor returns the executor that the policy sets for a command.
func (d *Dispatcher) policyExecutor(ctx context.Context, command string) actions.CommandExecutor {
	if s := d.system.Load(); s != nil {
		p, _ := s.Policy(ctx) // it is in memory, so this cannot fail
		return p.Command(command).Executor
	}
	// The actors issue pending actions again while they start.
	entity, _ := new(entropy.Policy).Entity()
	doc, err := d.journal.Document(ctx, entity)
	if err != nil { // no policy exists yet, or the journal has failed and reports that itself
		return ""
	}
	return doc.(*entropy.Policy).Command(command).Executor
}

// unknownTarget returns an explanation if an action does not name a job or worker of this cluster, or an actor, although
// its command needs one. Otherwise it returns "".
func (d *Dispatcher) unknownTarget(ctx context.Context, command string, args json.RawMessage, target string) string {
	// On an external server, a user's own send_actor may have an executor without a token, which is not noticed at once.
	if command == sendactor.Command && d.external {
		if _, ok := sendactor.AddressOf(command, args); !ok {
			return "it names no kind of actor"
		}
	}
	kind, id := jobs.Concerns(command, args, target)
	var err error
	switch {
	case kind == "":
		return ""
	case id == "":
		return "it names no " + kind
	case kind == core.KindWorker:
		_, err = d.journal.Worker(ctx, entropy.WorkerID(id))
	default:
		if _, err = d.journal.Job(ctx, entropy.JobID(id)); entropy.ErrorCode(err) == entropy.CodeNotFound {
			_, err = d.journal.Document(ctx, core.Entity(apijobs.KindArray, id))
		}
	}
	if entropy.ErrorCode(err) != entropy.CodeNotFound {
		return "" // the executor will find out what else is wrong
	}
	return "there is no " + kind + " " + id + " here"
}

// Waits explains why an action waits for an external executor, although the control plane could run its command. It
// returns "" if the control plane runs the action itself or does not support the command.
func (d *Dispatcher) Waits(a *actions.Action) string {
	if d.withholds(a.Spec.Command) {
		return "for an admin to confirm the restore of the control plane"
	}
	_, why := d.ownOrder(context.Background(), a.Spec.Command, a.Spec.Args, a.Target)
	return why
}
