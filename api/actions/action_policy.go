package actions

import (
	"cmp"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// CommandPolicy says how the actions of one command may be carried out. The zero
// value lets all of them through.
type CommandPolicy struct {
	Mode CommandMode `json:"mode,omitempty"` // "" means allow
	// Rate is how many orders are issued in a second, on average; Burst how many at
	// once after a pause, 0 meaning 1. A Rate of 0 means no limit. What has to wait
	// is issued by priority, then by age.
	Rate  float64 `json:"rate,omitempty"`
	Burst int     `json:"burst,omitempty"`
	// BreakAfter is how many attempts in a row may fail before no order is issued
	// for BreakFor; then one is, whose outcome decides. 0 means that nothing breaks
	// the circuit; a BreakFor of 0 means 30 s.
	BreakAfter int           `json:"break_after,omitempty"`
	BreakFor   core.Duration `json:"break_for,omitzero"`
	// Executor says who carries out a command that the control plane can carry out
	// itself. "" means the subscriber whose token is for it, if there is one.
	Executor CommandExecutor `json:"executor,omitempty"`
}

// CommandExecutor is who carries out a command.
type CommandExecutor string

// Who may carry out a command.
const (
	ByFabric     CommandExecutor = "fabric"     // the control plane, whoever has a token for it
	BySubscriber CommandExecutor = "subscriber" // an executor that subscribes, also while there is none
)

// CommandMode says what is done about a request.
type CommandMode string

// The modes of a command.
const (
	CommandAllow  CommandMode = "allow"   // it is carried out
	CommandAsk    CommandMode = "ask"     // after a human, not the one who asked for it, has approved
	CommandDryRun CommandMode = "dry_run" // only dry runs are carried out, others are refused
	CommandDeny   CommandMode = "deny"    // it is refused
)

// AnyCommand is the key in Policy of the commands that are not named there.
const AnyCommand = "*"

// DefaultBreakFor is how long a circuit stays broken when the policy does not say.
const DefaultBreakFor = 30 * time.Second

// BreakForOrDefault returns how long a circuit stays broken.
func (c *CommandPolicy) BreakForOrDefault() time.Duration {
	return cmp.Or(c.BreakFor.D(), DefaultBreakFor)
}

// BurstOrDefault returns how many orders may be issued at once.
func (c *CommandPolicy) BurstOrDefault() int { return max(c.Burst, 1) }

// admit reports whether the policy lets a request through, and whether a human has
// to approve it first. CodeForbidden.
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
