package main

import (
	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/actioncmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/analysiscmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/authcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/servercmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/slurmcmd"
)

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

// subjects are the sections of the help, in order. Each has one package of commands.
var subjects = []struct {
	title    string
	commands func(*cli.App) []*cobra.Command
}{
	{"Jobs", jobcmd.Commands},
	{"Actions", actioncmd.Commands},
	{"Analysis", analysiscmd.Commands},
	{"Access", authcmd.Commands},
	{"Fleet", fleetcmd.Commands},
	{"Servers", servercmd.Commands},
}

// rootCommand assembles the program.
func rootCommand(a *cli.App) *cobra.Command {
	root := a.NewRoot()
	root.Short, root.Long = "Run jobs on machines that cannot be trusted", rootLong
	for _, s := range subjects {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title + ":"})
		for _, c := range s.commands(a) {
			c.GroupID = s.title
			root.AddCommand(c)
		}
	}
	root.AddCommand(slurmcmd.Commands(a)...)
	root.AddCommand(versionCommand(a), docsCommand(a), manCommand(a))
	completion(a, root)
	return root
}
