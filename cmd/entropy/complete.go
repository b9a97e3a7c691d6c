package main

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
)

// completeWithin is how long a shell waits at most for live names.
const completeWithin = 2 * time.Second

// names asks the fabric for what a word may be, each with what it is about after a tab.
type names func(ctx context.Context, s entropy.Service, word string) ([]string, error)

// completion has shells complete the names of jobs, workers and schedules, as they are
// now, wherever a command's usage names one.
func completion(a *cli.App, root *cobra.Command) {
	words := []struct {
		is string
		f  names
	}{{"JOB", jobNames}, {"SCHEDULE", scheduleNames}, {"WORKER", fleetNames}}
	flags := map[string]names{"array": jobNames, "after": jobNames, "queue": queueNames, "state": stateNames, "entity": nil}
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
			}
		}
		for name, f := range flags {
			// LocalNonPersistentFlags builds a new set on every call, so check Flags first.
			if f != nil && c.Flags().Lookup(name) != nil && c.LocalNonPersistentFlags().Lookup(name) != nil {
				_ = c.RegisterFlagCompletionFunc(name, complete(a, f)) // it fails only when there is one
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(cli.Outputs, cobra.ShellCompDirectiveNoFileComp))
}

func complete(a *cli.App, f names) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		service, err := a.Connect()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp // a shell shows no errors
		}
		ctx, cancel := context.WithTimeout(c.Context(), completeWithin)
		defer cancel()
		all, err := f(ctx, service, word)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return all, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
	}
}

func jobNames(ctx context.Context, s entropy.Service, word string) (all []string, err error) {
	page, err := s.Jobs(ctx, entropy.JobFilter{Search: word, Limit: 50})
	for _, j := range page.Jobs {
		if strings.HasPrefix(string(j.ID), word) || word == "" {
			all = append(all, string(j.ID)+"\t"+strings.TrimSpace(cli.Printable(j.Spec.Name)+" "+string(j.State)))
		}
	}
	return all, err
}

func fleetNames(ctx context.Context, s entropy.Service, _ string) (all []string, err error) {
	workers, err := s.Workers(ctx)
	for i := range workers {
		all = append(all, string(workers[i].ID)+"\t"+fleetcmd.WorkerState(&workers[i].Worker))
	}
	return all, err
}

func scheduleNames(ctx context.Context, s entropy.Service, _ string) (all []string, err error) {
	schedules, err := s.Schedules(ctx)
	for i := range schedules {
		all = append(all, schedules[i].Name+"\t"+schedules[i].Cron)
	}
	return all, err
}

func queueNames(ctx context.Context, s entropy.Service, _ string) ([]string, error) {
	p, err := s.Policy(ctx)
	all := []string{entropy.DefaultQueue}
	for name := range p.Queues {
		if name != entropy.DefaultQueue {
			all = append(all, name)
		}
	}
	return all, err
}

func stateNames(context.Context, entropy.Service, string) (all []string, err error) {
	for _, s := range entropy.States {
		all = append(all, string(s))
	}
	return all, nil
}
