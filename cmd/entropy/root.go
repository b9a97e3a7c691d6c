package main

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

const rootLong = `Entropy runs jobs on machines that cannot be trusted: hosts that lose power,
sleep, or drop off the network. One control plane keeps every job in a journal
on disk; workers run the jobs and keep their results until they are accepted.

Start here:
  entropy up                          a control plane and a worker on this machine
  entropy submit --wait -- echo hi    run a command (in another terminal)

Eight characters of a generated ID are enough, of its beginning or its end, if no other
ID has them.

Exit codes: 0 ok, 1 error, 2 usage, 3 not found, 4 not allowed, 5 conflict,
6 unreachable or outcome unknown, 7 job failed, 8 timed out.

Environment: ENTROPY_SERVER, ENTROPY_TOKEN or ENTROPY_TOKEN_FILE, ENTROPY_CA_FILE.
After entropy login, and on the control plane's own host, none of them is needed.`

// root assembles the program: one line per command.
func root(a *App) *cobra.Command {
	root := a.NewRoot()
	root.Short, root.Long = "Run jobs on machines that cannot be trusted", rootLong

	root.AddGroup(
		&cobra.Group{ID: "jobs", Title: "Jobs:"},
		&cobra.Group{ID: "look", Title: "Looking around:"},
		&cobra.Group{ID: "roles", Title: "Running the fabric:"},
	)
	add := func(group string, commands ...*cobra.Command) {
		for _, c := range commands {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add("jobs", submitCommand(a), runCommand(a), forwardCommand(a), waitCommand(a), jobsCommand(a), jobCommand(a), logsCommand(a),
		cancelCommand(a), retryCommand(a), cloneCommand(a), holdCommand(a), releaseCommand(a), prioritizeCommand(a), artifactsCommand(a), scheduleCommand(a), importCommand(a), actionsCommand(a), dlqCommand(a), suggestionsCommand(a))
	add("look", uiCommand(a), topCommand(a), explainCommand(a), workersCommand(a), executorsCommand(a), membersCommand(a), netCommand(a), eventsCommand(a), ledgerCommand(a), surpriseCommand(a), rulesCommand(a), statusCommand(a), doctorCommand(a), scoreCommand(a), graphCommand(a), dueCommand(a), generateCommand(a), loginCommand(a), logoutCommand(a), whoamiCommand(a), versionCommand(a))
	add("roles", upCommand(a), controlCommand(a), workerCommand(a), queueCommand(a), tenantCommand(a), policyCommand(a), userCommand(a), secretCommand(a), tokenCommand(a), busCommand(a), caCommand(a), retentionCommand(a), pruneCommand(a), verifyCommand(a), backupCommand(a), restoreCommand(a), repairCommand(a), standbyCommand(a), promoteCommand(a), journalCommand(a), chaosCommand(a))
	root.AddCommand(supervisorCommand(a), docsCommand(a), manCommand(a))
	root.AddCommand(slurmCommands(a)...)
	completion(a, root)
	return root
}
