// Package actioncmd implements the commands for actions, their dead-letter queue and
// their executors: actions, dlq and executors.
package actioncmd

import (
	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// Commands returns the top-level commands for actions.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		actionsCommand(a), dlqCommand(a), executorsCommand(a),
	}
}
