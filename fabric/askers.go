package fabric

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/jobs"
)

// notNames are those by which nobody may be on the bus: who asks for actions, or carries
// them out, by one of them is the control plane, or unknown.
var notNames = []string{OwnExecutor, reflex.Name, anonymous}

// mayAsk returns why somebody may not ask for a command. Producers are bound by their
// tokens; those of an external server that have none, by its settings alone. A token has
// to name what touches jobs and workers or runs programs, whoever carries it out.
func (c *Control) mayAsk(who entropy.Principal, command string) error {
	person := who.Role == entropy.RolePerson
	if !person && who.Role != entropy.RoleProducer || who == reflex.Principal || who.Name == anonymous {
		return nil
	}
	guarded := slices.Contains(jobs.Commands, command) && command != entropy.CommandForEach // of which each action is looked at
	guarded = guarded || slices.Contains(inProcess, command)
	if l := c.cfg.Executors.Local; l != nil && !guarded {
		_, guarded = l.Commands[command]
	}
	if person {
		if c.tokens.MayAsk(who.Name, command, guarded) {
			return nil
		}
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: user %s cannot request the command %s, which runs programs or affects all jobs and workers", who.Name, command).
			WithHint("ask an operator; for your own jobs, use entropy cancel, retry or submit")
	}
	t := c.tokens.ProducerToken(who.Name)
	if t.MayAsk(command, guarded) {
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of %s does not allow the command %s", t.Name, command).
		WithHint("ask an admin for a token that does: entropy token create --role producer --command %s", command)
}
