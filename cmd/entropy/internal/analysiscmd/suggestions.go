package analysiscmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const suggestionsLong = `List the actions that rules have suggested or requested in response to anomalies, newest
first. accept requests a suggested action in your name, and dismiss declines it. A
suggestion expires after one day.`

func suggestionsCommand(a *cli.App) *cobra.Command {
	c := suggestionsListCommand(a)
	c.Use, c.Short, c.Long = "suggestions", "List, accept and dismiss suggested actions", suggestionsLong
	c.Example = "  entropy suggestions --state open\n  entropy suggestions accept sug-4bb8…"
	c.AddCommand(suggestionsListCommand(a), suggestionsShowCommand(a),
		answerCommand(a, "accept", "Accept suggestions and request their actions", analysis.RuleService.AcceptSuggestion),
		answerCommand(a, "dismiss", "Dismiss suggestions", analysis.RuleService.DismissSuggestion))
	return c
}

func suggestionsListCommand(a *cli.App) *cobra.Command {
	var f entropy.SuggestionFilter
	var state string
	c := &cobra.Command{Use: "ls", Short: "List suggestions, newest first", Args: cli.Argument(0, 0, "")}
	s := c.Flags()
	s.StringVar(&state, "state", "", "filter by `STATE`: open, requested, dismissed, expired or refused")
	s.StringVar(&f.Rule, "rule", "", "filter by `RULE`")
	s.StringVar(&f.Entity, "entity", "", "filter by entity, given as `KIND:ID`")
	s.IntVar(&f.Limit, "limit", 100, "list at most `N` suggestions, up to 1000")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		f.State = analysis.SuggestionState(state)
		rules, err := a.Connect()
		if err != nil {
			return err
		}
		all, err := rules.Suggestions(ctx, f)
		if err != nil {
			return err
		}
		defer a.NoteLimit(len(all), cmp.Or(f.Limit, 100), "raise --limit, or add a filter")
		return cli.List(a, all, func(all []entropy.Suggestion) *cli.Table { return suggestionTable(all, a.Now()) })
	})
}

func suggestionsShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ID", Short: "Show a suggestion and the anomaly that caused it", Args: cli.Argument(1, 1, "a suggestion ID")}
	return a.ClientCommand(c, func(ctx context.Context, rules cli.Client, args []string) error {
		all, err := rules.Suggestions(ctx, entropy.SuggestionFilter{Limit: entropy.MaxBatch})
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all, func(s entropy.Suggestion) bool { return s.ID == args[0] })
		if i < 0 {
			return entropy.Errorf(entropy.CodeNotFound, "suggestion %q not found among the newest %d", args[0], entropy.MaxBatch).
				WithHint("list the suggestions with: entropy suggestions ls")
		}
		s, action := &all[i], ""
		if s.State == analysis.SuggestionRequested {
			action = string(s.ActionID)
		}
		mode, state, command := suggestionWords(s)
		return a.Details(s, "ID", s.ID, "Created", cli.Stamp(&s.At), "Rule", s.Rule, "Mode", mode, "State", state, "Decided by", s.By, "Message", s.Message,
			"Anomaly", fmt.Sprintf("%s %s %s, %.0f bits", s.Entity, s.Step, s.Channel, s.Bits), "Reason", s.Reason, "Benefit", s.Benefit,
			"Command", command, "Target", s.Target, "Args", string(s.Args), "Tenant", s.Tenant, "Action", action)
	})
}

func suggestionTable(all []entropy.Suggestion, now time.Time) *cli.Table {
	t := new(cli.Table)
	t.Row("ID", "AGE", "RULE", "MODE", "STATE", "COMMAND", "TARGET", "BITS", "REASON", "BENEFIT")
	for i := range all {
		s := &all[i]
		mode, state, command := suggestionWords(s)
		t.Row(s.ID, cli.Age(&s.At, now), s.Rule, mode, state, command, s.Target, cli.Decimal(s.Bits, 0),
			cli.Dash(cli.Shorten(s.Reason, 60)), cli.Dash(cli.Shorten(s.Benefit, 60)))
	}
	return t
}

func answerCommand(a *cli.App, verb, short string, do func(analysis.RuleService, context.Context, string) (entropy.Suggestion, error)) *cobra.Command {
	c := &cobra.Command{Use: verb + " ID…", Short: short, Args: cli.Argument(1, 100, "a suggestion ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		for _, id := range args {
			if err := core.ValidateID("suggestion", id); err != nil {
				return err
			}
		}
		rules, err := a.Connect()
		if err != nil {
			return err
		}
		for _, id := range args {
			s, err := do(rules, ctx, id)
			if err != nil {
				return err
			}
			if err := a.One(s, func() error {
				if s.State == analysis.SuggestionRequested {
					return a.Printf("%s\n", s.ActionID)
				}
				return a.Printf("%s is %s\n", s.ID, s.State)
			}); err != nil {
				return err
			}
		}
		return nil
	})
}

// suggestionWords returns the mode, state and command of a suggestion, each with its qualifiers.
func suggestionWords(s *entropy.Suggestion) (mode, state, command string) {
	mode = string(s.Mode)
	if s.Because != "" {
		mode += fmt.Sprintf(" (not %s: %s)", s.Wanted, s.Because)
	}
	state = string(s.State)
	if s.Outcome != "" {
		state = "action " + string(s.Outcome)
	}
	if s.Verdict != "" {
		state += ", " + s.Verdict
	}
	command = s.Command
	if s.DryRun {
		command += ", dry run"
	}
	return mode, state, command
}
