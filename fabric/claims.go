package fabric

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/jobs"
)

// A command that the control plane executes itself may have a subscriber who does so,
// too. Whose an order is must not be left to chance, nor to who is connected at the
// moment: an executor has claimed the commands of its token, whether it is there or
// not, until the token ends or the policy gives the command back.

// ownOrder reports whether an order is for the control plane's own executor. If that
// carries the command out, and leaves this order to others, why says to whom.
func (c *Control) ownOrder(ctx context.Context, command string, args json.RawMessage, target string) (own bool, why string) {
	builtin, served := c.serves[command]
	if !served {
		return false, ""
	}
	switch c.carriedOutBy(ctx, command) {
	case entropy.BySubscriber:
		return false, "for a subscriber of " + command + ", as set in the policy"
	case "":
		if name := c.tokens.Claims(command); name != "" {
			return false, "for " + name + ", whose token names " + command
		}
	}
	if !builtin {
		return true, ""
	}
	if stranger := c.stranger(ctx, command, args, target); stranger != "" {
		return false, "for a subscriber of " + command + ": " + stranger
	}
	return true, ""
}

// ownCommands returns the commands that the control plane executes itself and no
// subscriber has claimed, sorted.
func (c *Control) ownCommands(ctx context.Context) []string {
	own := []string{}
	for command := range c.serves {
		if by := c.carriedOutBy(ctx, command); by == entropy.ByFabric || by == "" && c.tokens.Claims(command) == "" {
			own = append(own, command)
		}
	}
	slices.Sort(own)
	return own
}

// carriedOutBy returns what the policy says of who carries out a command. The journal is
// asked, as orders are issued again before the actors know the policy.
func (c *Control) carriedOutBy(ctx context.Context, command string) entropy.CommandExecutor {
	entity, _ := new(entropy.Policy).Entity()
	d, err := c.journal.Document(ctx, entity)
	if err != nil { // there is none yet, or the journal will say so itself
		return ""
	}
	return d.(*entropy.Policy).Command(command).Executor
}

// stranger says of an order about a job or worker that is not known here why it is
// none of the fabric's business; "" of others.
func (c *Control) stranger(ctx context.Context, command string, args json.RawMessage, target string) string {
	kind, id := jobs.Concerns(command, args, target)
	var err error
	switch {
	case kind == "":
		return ""
	case id == "":
		return "it names no " + kind
	case kind == entropy.KindWorker:
		_, err = c.journal.Worker(ctx, entropy.WorkerID(id))
	default:
		if _, err = c.journal.Job(ctx, entropy.JobID(id)); entropy.ErrorCode(err) == entropy.CodeNotFound {
			_, err = c.journal.Document(ctx, entropy.Entity(entropy.KindArray, id))
		}
	}
	if entropy.ErrorCode(err) != entropy.CodeNotFound {
		return "" // the executor will find out what else is wrong
	}
	return "there is no " + kind + " " + id + " here"
}

// waits says for whom an action's order waits; "" when it is for the control plane's own
// executor, or of a command that this does not know.
func (c *Control) waits(a *entropy.Action) string {
	_, why := c.ownOrder(context.Background(), a.Spec.Command, a.Spec.Args, a.Target)
	return why
}
