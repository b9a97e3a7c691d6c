package cli

import (
	"slices"

	"github.com/spf13/cobra"
)

// GlobalFlags are the flags that every command has.
type GlobalFlags struct {
	Server    string
	TokenFile string
	CAFile    string
	Output    string
}

// The values of --output.
const (
	OutputText  = "text"
	OutputJSON  = "json"
	OutputLines = "jsonl"
)

// Outputs lists the valid values of --output.
var Outputs = []string{OutputText, OutputJSON, OutputLines}

// NewRoot returns the command "entropy" without subcommands: it has the streams of a,
// and the flags that every command has.
func (a *App) NewRoot() *cobra.Command {
	root := a.Group(&cobra.Command{Use: "entropy", SilenceErrors: true, SilenceUsage: true})
	root.SetHelpCommand(a.helpCommand())
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	flags := root.PersistentFlags()
	flags.StringVar(&a.Global.Server, "server", "", "`URL` of the control plane; standbys follow after commas (ENTROPY_SERVER)")
	flags.StringVar(&a.Global.TokenFile, "token-file", "", "`FILE` that holds the token (ENTROPY_TOKEN_FILE)")
	flags.StringVar(&a.Global.CAFile, "ca-file", "", "`FILE` with the CA certificates to trust, PEM (ENTROPY_CA_FILE)")
	flags.StringVarP(&a.Global.Output, "output", "o", OutputText, "`FORMAT` of the output: text, json or jsonl")
	return root
}

func (g *GlobalFlags) validate() error {
	if !slices.Contains(Outputs, g.Output) {
		return Usagef("--output is %q", g.Output).WithHint("it is text, json or jsonl")
	}
	return nil
}
