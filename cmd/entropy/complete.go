package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
)

// completionTimeout limits how long shell completion waits for the server.
const completionTimeout = 2 * time.Second

// completer asks the server for the completions of a partly typed word. Each completion may be followed by a tab and a
// description.
type completer func(ctx context.Context, s cli.Client, word string) ([]string, error)

// completion registers shell completion of job, worker and schedule names for every command whose usage mentions
// one. The names are fetched from the server.
func completion(a *cli.App, root *cobra.Command) {
	words := []struct {
		is string
		f  completer
	}{{"JOB", jobNames}, {"SCHEDULE", scheduleNames}, {"WORKER", fleetNames}}
	flags := map[string]completer{"queue": queueNames, "state": stateNames, "worker": fleetNames}
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		use := strings.ToUpper(c.Use)
		if c.Parent() != nil && c.Parent().Name() == "schedule" {
			use = strings.ReplaceAll(use, "NAME", "SCHEDULE")
		}
		if c.Parent() != nil && c.Parent().Name() == "worker" {
			use = strings.ReplaceAll(use, "NAME", "WORKER")
		}
		_, arguments, _ := strings.Cut(use, " ")
		for _, w := range words {
			if c.ValidArgsFunction == nil && strings.Contains(arguments, w.is) {
				c.ValidArgsFunction = complete(a, w.f)
				if w.is == "JOB" && !strings.Contains(arguments, "JOB…") {
					c.ValidArgsFunction = firstOnly(c.ValidArgsFunction)
				}
			}
		}
		c.Flags().VisitAll(func(flag *pflag.Flag) {
			f := flags[flag.Name]
			if strings.Contains(flag.Usage, "`JOB`") || strings.Contains(flag.Usage, "`JOBS`") {
				f = jobNames
			}
			// LocalNonPersistentFlags builds a new set on every call, so check f first.
			if f != nil && c.LocalNonPersistentFlags().Lookup(flag.Name) != nil {
				_ = c.RegisterFlagCompletionFunc(flag.Name, complete(a, f)) // fails only if one is already registered
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(cli.Outputs, cobra.ShellCompDirectiveNoFileComp))
}

// firstOnly limits a completion to the first argument of a command.
func firstOnly(f cobra.CompletionFunc) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return f(c, args, word)
	}
}

func complete(a *cli.App, f completer) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		service, err := a.Connect()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp // completion cannot display errors
		}
		ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
		defer cancel()
		all, err := f(ctx, service, word)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return all, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
	}
}

// jobNames returns the IDs of recent jobs and arrays that start with the typed word. If the word is not empty, it also
// returns the job numbers and names that start with it.
func jobNames(ctx context.Context, s cli.Client, word string) (all []string, err error) {
	filters := []entropy.JobFilter{{OmitEnv: true, Search: word, Limit: 50}}
	if n, err := strconv.ParseUint(word, 10, 63); err == nil && n > 0 { // the Search filter does not match job numbers
		filters = append(filters, entropy.JobFilter{OmitEnv: true, Number: n, Limit: 1}, entropy.JobFilter{OmitEnv: true, Limit: 200})
	}
	if kind, _, ok := strings.Cut(word, "/"); ok { // other listings omit named actors
		filters = append(filters, entropy.JobFilter{OmitEnv: true, Search: word, Labels: map[string]string{jobs.LabelKind: kind}, Limit: 50})
	}
	seen := map[string]bool{"": true}
	offer := func(ref, about string) {
		if !seen[ref] && strings.HasPrefix(ref, word) && ref == cli.Printable(ref) {
			seen[ref], all = true, append(all, ref+"\t"+strings.TrimSpace(cli.Printable(about)))
		}
	}
	for _, f := range filters {
		page, err := s.Jobs(ctx, f)
		if err != nil {
			return nil, err
		}
		for _, j := range page.Jobs {
			if m := j.Spec.Array; m != nil {
				offer(string(m.Of), j.Spec.Name+" array")
			}
			offer(string(j.ID), j.Spec.Name+" "+string(j.State))
			if word != "" {
				offer(cli.JobRef(j), j.Spec.Name+" "+string(j.State))
				if j.Spec.Named == nil || cli.ShellWords([]string{j.Spec.Name}) == j.Spec.Name { // an actor's name may be untrusted data
					offer(j.Spec.Name, string(j.State))
				}
			}
		}
	}
	return all, nil
}

func fleetNames(ctx context.Context, s cli.Client, _ string) (all []string, err error) {
	workers, err := s.Workers(ctx)
	for i := range workers {
		all = append(all, string(workers[i].ID)+"\t"+fleetcmd.WorkerState(&workers[i].Worker))
	}
	return all, err
}

func scheduleNames(ctx context.Context, s cli.Client, _ string) (all []string, err error) {
	schedules, err := s.Schedules(ctx)
	for i := range schedules {
		all = append(all, schedules[i].Name+"\t"+schedules[i].Cron)
	}
	return all, err
}

func queueNames(ctx context.Context, s cli.Client, _ string) ([]string, error) {
	p, err := s.Policy(ctx)
	all := []string{jobs.DefaultQueue}
	for name := range p.Queues {
		if name != jobs.DefaultQueue {
			all = append(all, name)
		}
	}
	return all, err
}

func stateNames(context.Context, cli.Client, string) (all []string, err error) {
	for _, s := range entropy.States {
		all = append(all, string(s))
	}
	return all, nil
}
