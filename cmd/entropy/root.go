package main

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/actioncmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/analysiscmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/authcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/schedulecmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/servercmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/slurmcmd"
)

// subjects are the sections of the help, in order.
var subjects = []struct {
	title    string
	commands func(*cli.App) []*cobra.Command
}{
	{"Jobs", func(a *cli.App) []*cobra.Command {
		return append(jobcmd.Commands(a), jobcmd.FetchCommand(a, slurmcmd.FetchJob), schedulecmd.Command(a), slurmcmd.Group(a))
	}},
	{"Cluster", fleetcmd.Commands},
	{"Servers", servercmd.Commands},
	{"Users and access", authcmd.Commands},
	{"Actions", actioncmd.Commands},
	{"Anomaly detection", analysiscmd.Commands},
}

// foreignNames maps a top-level command to its names in Docker, kubectl, Slurm, Nomad and other tools. They are not
// aliases: a user who types one gets an error that suggests Entropy's command.
var foreignNames = map[string][]string{
	"up":        {"start", "init", "dev"},
	"run":       {"exec", "srun"},
	"submit":    {"qsub", "bsub", "apply", "enqueue"},
	"jobs":      {"ls", "list", "get", "qstat", "bjobs", "history"},
	"job":       {"describe", "inspect", "show"},
	"logs":      {"tail", "output", "attach"},
	"cancel":    {"kill", "stop", "rm", "delete", "abort", "terminate", "qdel", "bkill"},
	"retry":     {"restart", "rerun", "requeue", "resubmit"},
	"explain":   {"why"},
	"artifacts": {"cp", "download"},
	"forward":   {"port-forward", "tunnel"},
	"schedule":  {"cron", "crontab", "cronjob"},
	"workers":   {"nodes", "node", "hosts", "machines"},
	"worker":    {"agent", "join"},
	"control":   {"server", "serve", "controller"},
	"status":    {"info", "health"},
	"top":       {"stats", "monitor"},
	"queue":     {"partition", "partitions"},
	"prune":     {"gc", "clean", "purge"},
	"promote":   {"failover"},
	"standby":   {"replica"},
	"doctor":    {"diagnose", "troubleshoot"},
	"login":     {"auth", "signin"},
	"ui":        {"dashboard", "console", "web"},
	"ca":        {"cert", "certs", "tls"},
	"bus":       {"nats"},
	"surprise":  {"anomalies", "anomaly", "alarms", "alerts"},
	"import":    {"ingest"},
}

// verbAliases pairs the subcommand names that are interchangeable everywhere.
var verbAliases = map[string]string{"ls": "list", "list": "ls", "rm": "delete", "delete": "rm"}

// rootFor returns a command tree that can run args. For submit it builds only that command: scripts call submit in
// loops, and building the full tree would take a fifth of its run time.
func rootFor(a *cli.App, args []string) *cobra.Command {
	if len(args) == 0 || args[0] != "submit" {
		return rootCommand(a)
	}
	root := a.NewRoot()
	root.AddCommand(jobcmd.SubmitCommand(a))
	return root
}

// rootCommand builds the full command tree.
func rootCommand(a *cli.App) *cobra.Command {
	root := a.NewRoot()
	root.Short, root.Long = tagline, rootIntro+"\n\n"+rootTopics
	for _, s := range subjects {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title + ":"})
		for _, c := range s.commands(a) {
			c.GroupID = s.title
			c.SuggestFor = append(c.SuggestFor, foreignNames[c.Name()]...)
			root.AddCommand(c)
		}
	}
	root.AddCommand(slurmcmd.Commands(a)...)
	root.AddCommand(versionCommand(a), docsCommand(a), manCommand(a))
	addVerbAliases(root)
	completion(a, root)
	setRootHelp(root)

	showVersion := root.Flags().BoolP("version", "v", false, "print the version and exit")
	return a.Command(root, func(context.Context, []string) error {
		if *showVersion {
			return printVersion(a)
		}
		return root.Help()
	})
}

// addVerbAliases applies verbAliases to every command below parent. It skips an alias that the command's parent already
// accepts, either as another subcommand or as an argument.
func addVerbAliases(parent *cobra.Command) {
	for _, c := range parent.Commands() {
		for _, name := range slices.Concat([]string{c.Name()}, c.Aliases) {
			if alias := verbAliases[name]; alias != "" && cli.Subcommand(parent, alias) == nil && !cli.TakesArgument(parent, alias) {
				c.Aliases = append(c.Aliases, alias)
			}
		}
		addVerbAliases(c)
	}
}
