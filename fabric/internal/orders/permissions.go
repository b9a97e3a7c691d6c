package orders

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/jobs"
)

// ReservedNames cannot be used by bus clients: they stand for the control plane or an unknown client.
var ReservedNames = []string{OwnExecutor, reflex.Name, anonymous}

// MayAsk returns an error if a principal may not request a command. Producers are limited by
// their tokens; those without one, only by the external server's settings. A token must name
// any command that affects jobs and workers or runs programs, whichever executor runs it.
func (d *Dispatcher) MayAsk(who entropy.Principal, command string) error {
	person := who.Role == entropy.RolePerson
	if !person && who.Role != entropy.RoleProducer || who == reflex.Principal || who.Name == anonymous {
		return nil
	}
	guarded := slices.Contains(jobs.Commands, command) && command != entropy.CommandForEach // its actions are checked one by one
	guarded = guarded || slices.Contains(d.conf.InProcess, command)
	if l := d.conf.Executors.Local; l != nil && !guarded {
		_, guarded = l.Commands[command]
	}
	if person {
		if d.tokens.MayAsk(who.Name, command, guarded) {
			return nil
		}
		return entropy.Errorf(entropy.CodeForbidden,
			"permission denied: user %s cannot request the command %s, which runs programs or affects all jobs and workers", who.Name, command).
			WithHint("ask an operator; for your own jobs, use entropy cancel, retry or submit")
	}
	t := d.tokens.ProducerToken(who.Name)
	if t.MayAsk(command, guarded) {
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of %s does not allow the command %s", t.Name, command).
		WithHint("ask an admin for a token that does: entropy token create --role producer --command %s", command)
}
