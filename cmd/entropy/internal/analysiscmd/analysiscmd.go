// Package analysiscmd implements the commands that import and analyze events: import,
// ledger, surprise, graph, due, rules, suggestions, score and generate.
package analysiscmd

import (
	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// Commands returns the top-level commands for analysis.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		importCommand(a), ledgerCommand(a),
		surpriseCommand(a), graphCommand(a), dueCommand(a),
		rulesCommand(a), suggestionsCommand(a),
		scoreCommand(a), generateCommand(a),
	}
}
