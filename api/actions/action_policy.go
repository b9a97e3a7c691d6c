package actions

import (
	"cmp"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// CommandPolicy restricts the actions of one command. The zero value allows them all.
type CommandPolicy struct {
	Mode CommandMode `json:"mode,omitempty"` // "" means allow
	// Rate limits the average number of orders issued per second; 0 means no limit. Burst is the number that may be
	// issued at once after an idle period; 0 means 1. Waiting orders are issued by priority, then by age.
	Rate  float64 `json:"rate,omitempty"`
	Burst int     `json:"burst,omitempty"`
	// BreakAfter is the number of consecutive failed attempts that opens the circuit breaker; 0 disables it. No order
	// is then issued for BreakFor (0 means 30 s), after which one trial order decides whether the breaker closes.
	BreakAfter int           `json:"break_after,omitempty"`
	BreakFor   core.Duration `json:"break_for,omitzero"`
	// Executor selects who runs a command that is built into the control plane. "" means an external executor if one
	// has a token for the command, and otherwise the control plane.
	Executor CommandExecutor `json:"executor,omitempty"`
}

// CommandExecutor selects the kind of executor that runs a command.
type CommandExecutor string

// The kinds of executor.
const (
	ByFabric     CommandExecutor = "fabric"     // the control plane, even if a subscriber has a token for the command
	BySubscriber CommandExecutor = "subscriber" // a subscribing executor, even while none exists
)

// CommandMode determines how requests for a command are handled.
type CommandMode string

// The modes of a command.
const (
	CommandAllow  CommandMode = "allow"   // run the action
	CommandAsk    CommandMode = "ask"     // run the action once a user other than the requester approves it
	CommandDryRun CommandMode = "dry_run" // allow only dry runs
	CommandDeny   CommandMode = "deny"    // reject every request
)

// AnyCommand is the policy key that applies to commands without an entry of their own.
const AnyCommand = "*"

// DefaultBreakFor is the default time for which a circuit breaker stays open.
const DefaultBreakFor = 30 * time.Second

// BreakForOrDefault returns how long the circuit breaker stays open.
func (c *CommandPolicy) BreakForOrDefault() time.Duration {
	return cmp.Or(c.BreakFor.D(), DefaultBreakFor)
}

// BurstOrDefault returns how many orders may be issued at once.
func (c *CommandPolicy) BurstOrDefault() int { return max(c.Burst, 1) }

// admit reports whether a request needs approval. It returns CodeForbidden if the policy rejects the request.
func (c *CommandPolicy) admit(s *ActionSpec) (ask bool, err error) {
	switch {
	case c.Mode == CommandDeny:
		return false, core.Errorf(core.CodeForbidden, "the policy does not allow the command %s", s.Command).
			WithHint("list the command policies with: entropy policy show")
	case c.Mode == CommandDryRun && !s.DryRun:
		return false, core.Errorf(core.CodeForbidden, "the policy allows only dry runs of the command %s", s.Command).
			WithHint("request a dry run, or change the policy")
	}
	return s.Approval || c.Mode == CommandAsk && !s.DryRun, nil
}
