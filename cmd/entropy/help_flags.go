package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagGroup is a heading in a command's help, with the names of its flags in order.
type flagGroup struct{ title, names string }

var jobFlagGroups = []flagGroup{
	{"Everyday", "here name wait pty in file env cpus mem gpus time setup array after"},
	{"File and environment", "project input input-from artifact artifacts-on links setup-file cwd image secret"},
	{"Array", "param params each-line replace max-running max-failures"},
	{"Placement", "gpu gpu-mem resource require worker"},
	{"Scheduling", "queue tenant priority preemptible hold not-before key"},
	{"Timeout", "run-timeout queue-timeout wait-timeout grace"},
	{"Retry", "max-attempts max-losses no-retry no-requeue restart-stuck disconnect reassign-after lost-timeout"},
	{"Checkpoint", "checkpoint checkpoint-interval checkpoint-signal checkpoint-shards"},
	{"Multi-node", "nodes member launch share-hosts wait-for-host"},
	{"Actor and handler", "actor persistent handler payload"},
	{"Tracking", "label notify notify-on id idempotency-key"},
}

var serverFlagGroups = []flagGroup{
	{"Everyday", "data config listen join name slots actor-slots label resource log-level"},
	{"Security", "tls mtls insecure signed-workers trust-lan allow allow-sudo run-as uid-range"},
	{"Job", "limits max-file-size max-processes show-gpus cache-size home-size container-runtime container-arg"},
	{"Health and power", "health-check allow-sleep battery ups power-delay"},
	{"Network", "heartbeat lease-ttl profile advertise gossip-listen no-gossip no-discovery use-proxy"},
	{"Backup and failover", "backup-to backup-every backup-keep backup-key-file backup-scrub-every allow-standby witness"},
	{"Action", "executors builtin rules no-rules"},
	{"Analyzer", "analyzer-memory analyzer-zone predict normalize no-analyzer"},
	{"Ledger", "ledger-keep ledger-keep-counts clickhouse clickhouse-ca clickhouse-database clickhouse-keep clickhouse-password-file"},
	{"Message bus", "nats nats-ca nats-creds nats-nkey nats-listen nats-max-bytes nats-replicas nats-source no-bus"},
}

// flagGroups returns the groups of a command that has many flags, and otherwise nil.
func flagGroups(c *cobra.Command) []flagGroup {
	if startsJobs(c) {
		return jobFlagGroups
	}
	switch c.CommandPath() {
	case "entropy up", "entropy control", "entropy worker":
		return serverFlagGroups
	}
	return nil
}

func startsJobs(c *cobra.Command) bool {
	return c.CommandPath() == "entropy submit" || c.CommandPath() == "entropy run"
}

// everydayUsage is like groupedUsage, but ends after the first group.
func everydayUsage(c *cobra.Command) string {
	usage, _, _ := strings.Cut(groupedUsage(c), "\n"+flagGroups(c)[1].title+" flags:\n")
	return fmt.Sprintf("%s\nRun \"entropy help %s\" for all flags.\n", usage, c.Name())
}

// groupedUsage returns cobra's usage text for c, with its flags by subject.
func groupedUsage(c *cobra.Command) string {
	flags, listed := c.LocalFlags(), map[string]bool{}
	var b strings.Builder
	list := func(title string, names []string) {
		set := new(pflag.FlagSet) // keeps the order of names
		for _, name := range names {
			if f := flags.Lookup(name); f != nil && !listed[name] {
				set.AddFlag(f)
				listed[name] = true
			}
		}
		if set.HasAvailableFlags() {
			fmt.Fprintf(&b, "\n%s flags:\n%s", title, set.FlagUsages())
		}
	}
	for _, g := range flagGroups(c) {
		list(g.title, strings.Fields(g.names))
	}
	var all []string
	flags.VisitAll(func(f *pflag.Flag) { all = append(all, f.Name) })
	list("Other", all)
	return strings.Replace(c.UsageString(), "\nFlags:\n"+flags.FlagUsages(), b.String(), 1)
}
