// Package authcmd implements the commands for users, credentials and certificates:
// login, user, token, secret, ca, bus and ui. It also provides the subcommands of
// worker and members that grant or revoke access.
package authcmd

import (
	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// Commands returns the top-level commands for access control.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		loginCommand(a), logoutCommand(a), whoamiCommand(a), uiCommand(a),
		userCommand(a), tokenCommand(a), secretCommand(a), caCommand(a), busCommand(a),
	}
}
