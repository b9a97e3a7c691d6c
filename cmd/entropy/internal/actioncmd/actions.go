package actioncmd

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const actionsLong = `Request and track actions. An action is a request to run a named command once, on one
executor that provides it. Every change of its state is recorded as an event.
See docs/actions/overview.md.`

func actionsCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "actions", Short: "Request and track actions", Long: actionsLong},
		actionsListCommand(a), actionsShowCommand(a), actionsRequestCommand(a), actionsWatchCommand(a), actionsStatsCommand(a),
		actionsCommandsCommand(a), actionsScheduleCommand(a),
		actionVerbCommand(a, "approve ID…", "Approve actions that another user requested", actions.ActionApprove),
		actionVerbCommand(a, "reject ID…", "Reject actions that are awaiting approval", actions.ActionReject), actionsCancelCommand(a))
}

// ParseActionID validates an action ID that was given as an argument.
func ParseActionID(s string) (entropy.ActionID, error) {
	return entropy.ActionID(s), core.ValidateID("action id", s)
}

func actionsListCommand(a *cli.App) *cobra.Command {
	var f entropy.ActionFilter
	var states []string
	c := &cobra.Command{Use: "ls", Short: "List actions, newest first", Args: cli.Argument(0, 0, ""),
		Example: "  entropy actions ls --state awaiting_approval\n  entropy actions ls --command restart_job -o json"}
	s := c.Flags()
	s.StringSliceVar(&states, "state", nil, "filter by `STATE` (repeatable)")
	actionFilterFlags(s, &f)
	s.IntVar(&f.Limit, "limit", 100, "list at most `N` actions, up to 1000")
	s.StringVar(&f.Cursor, "cursor", "", "continue from the `CURSOR` that the previous page printed")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		for _, word := range states {
			state, err := actions.ParseActionState(word)
			if err != nil {
				return err
			}
			f.States = append(f.States, state)
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		var page entropy.ActionPage
		if err := a.ListByEntity(ctx, &f.Target, func() (int, error) {
			page, err = service.Actions(ctx, f)
			return len(page.Actions), err
		}); err != nil {
			return err
		}
		if page.Next != "" {
			a.Notef("for the next page, add --cursor %s", cli.Printable(page.Next))
		}
		now := a.Now()
		return cli.List(a, page.Actions, func(all []*actions.Action) *cli.Table {
			t := new(cli.Table)
			t.Row("ID", "COMMAND", "STATE", "ENTITY", "TENANT", "ATTEMPT", "AGE", "EXECUTOR", "MESSAGE")
			for _, x := range all {
				attempt, executor := "-", "-"
				if n := len(x.Attempts); n > 0 {
					attempt, executor = strconv.Itoa(x.Attempts[n-1].Number), cli.Dash(x.Attempts[n-1].Executor)
				}
				t.Row(string(x.ID), x.Spec.Command, x.Describe(), cli.Dash(x.Target), cli.Dash(x.Tenant), attempt,
					cli.Age(&x.CreatedAt, now), executor, cli.Shorten(cli.Printable(cli.Dash(cmp.Or(waiting(x), x.Message))), 60))
			}
			return t
		})
	})
}

// waiting describes what an action is waiting for, or returns "" if there is nothing to explain.
func waiting(x *actions.Action) string {
	if why := x.Waits(); why != "" {
		return "waiting " + why
	}
	return ""
}

func actionsShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ID", Short: "Show an action's state, attempts and result", Args: cli.Argument(1, 1, "an action ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		id, err := ParseActionID(args[0])
		if err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		info, err := service.Action(ctx, id)
		if err != nil {
			return err
		}
		return showAction(a, &info)
	})
}

func showAction(a *cli.App, info *entropy.ActionInfo) error {
	return a.One(info, func() error {
		if err := actionTable(info).Write(a.Stdout); err != nil || len(info.Attempts) == 0 {
			return err
		}
		if err := printReplies(a, info); err != nil {
			return err
		}
		t := new(cli.Table)
		t.Row("ATTEMPT", "EXECUTOR", "OUTCOME", "ISSUED", "STARTED", "ENDED", "ERROR")
		for i := range info.Attempts {
			x := &info.Attempts[i]
			outcome := cli.Dash(string(x.Outcome))
			if x.LateSuccess {
				outcome += ", then succeeded"
			} else if x.Late {
				outcome += ", late"
			}
			t.Row(strconv.Itoa(x.Number), cli.Dash(x.Executor), outcome, cli.Stamp(&x.IssuedAt),
				cli.Stamp(x.StartedAt), cli.Stamp(x.EndedAt), cli.Dash(strings.TrimSpace(x.Kind+" "+x.Error)))
		}
		if err := a.Printf("\n"); err != nil {
			return err
		}
		return t.Write(a.Stdout)
	})
}

func actionTable(x *entropy.ActionInfo) *cli.Table {
	t := new(cli.Table)
	t.Row("ID", string(x.ID))
	t.Row("State", x.Describe())
	t.Row("Command", x.Spec.Command)
	optional := func(name, value string) {
		if value != "" {
			t.Row(name, value)
		}
	}
	optional("Args", string(x.Spec.Args))
	if next := x.Spec.OnFailure; next != nil {
		t.Row("On failure", strings.TrimSpace(next.Command+" "+string(next.Args)))
	}
	optional("Message", x.Message)
	optional("Waiting", x.Waits())
	if p := x.Progress; p != nil && !x.State.Terminal() {
		t.Row("Progress", formatProgress(p))
		lines := strings.Split(strings.TrimSpace(p.Output), "\n")
		optional("Output", cli.Shorten(cli.Printable(lines[len(lines)-1]), 100))
	}
	optional("Entity", x.Target)
	optional("Tenant", x.Tenant)
	optional("Correlation", x.CorrelationID)
	optional("Cause", x.CausationID)
	optional("Compensates", string(x.Compensates))
	t.Row("Requested", cli.Stamp(&x.CreatedAt)+" by "+cli.Dash(x.Principal))
	optional("Approver", x.Approver)
	t.Row("Deadline", cli.Stamp(&x.Deadline))
	switch {
	case x.RetryAt == nil:
	case len(x.Attempts) == 0:
		t.Row("Not before", cli.Stamp(x.RetryAt))
	default:
		t.Row("Retry at", cli.Stamp(x.RetryAt))
	}
	if x.FinishedAt != nil {
		t.Row("Finished", cli.Stamp(x.FinishedAt))
	}
	if x.Spec.Command != actions.CommandForEach { // its replies are printed as a separate table
		optional("Result", string(x.Result))
	}
	if late := x.LateSuccess(); late != nil {
		t.Row("Late success", "reported by "+late.Executor+" after the action had ended")
		if late.LateResult != nil {
			t.Row("Late result", string(*late.LateResult))
		}
	}
	return t
}

// printReplies prints the per-entity results of an action that was requested with --each.
func printReplies(a *cli.App, info *entropy.ActionInfo) error {
	var r actions.ForEachResult
	if info.Spec.Command != actions.CommandForEach || json.Unmarshal(info.Result, &r) != nil || len(r.Replies) == 0 {
		return nil
	}
	t := new(cli.Table)
	t.Row("ENTITY", "STATE", "ACTION", "MESSAGE OR RESULT")
	for _, x := range r.Replies {
		t.Row(cli.Printable(x.EntityID), cli.Dash(string(x.State)), cli.Dash(string(x.ActionID)),
			cli.Shorten(cli.Printable(cli.Dash(cmp.Or(x.Message, string(x.Result)))), 80))
	}
	if err := a.Printf("\n"); err != nil {
		return err
	}
	return t.Write(a.Stdout)
}

func formatProgress(p *actions.ActionProgress) string {
	var words []string
	if p.Percent != nil {
		words = append(words, cli.Float(*p.Percent)+" %")
	}
	if p.Message != "" {
		words = append(words, p.Message)
	}
	return cli.Dash(strings.Join(words, " "))
}

func actionVerbCommand(a *cli.App, use, short string, verb entropy.ActionVerb) *cobra.Command {
	var info entropy.ActionInfo
	return selectedCommand(a, &cobra.Command{Use: use, Short: short}, actionVerb(a, verb, &info))
}

// actionVerb returns an operation that applies verb to actions by ID. It stores each result in info.
func actionVerb(a *cli.App, verb entropy.ActionVerb, info *entropy.ActionInfo) *bulkOperation {
	return &bulkOperation{what: "action", verb: string(verb),
		do: func(ctx context.Context, s cli.Client, id string, op entropy.Operation) (err error) {
			*info, err = s.SetAction(ctx, entropy.ActionID(id), verb, op)
			return err
		},
		show: func() error {
			return a.One(*info, func() error { return a.Printf("%s  %s\n", info.ID, info.Describe()) })
		}}
}

// actionsCancelCommand cancels actions by ID, or all unfinished actions that match the filter flags.
func actionsCancelCommand(a *cli.App) *cobra.Command {
	var f entropy.ActionFilter
	var info entropy.ActionInfo
	s := actionVerb(a, actions.ActionCancel, &info)
	s.given = func() bool { return f.Command != "" || f.Tenant != "" || f.Target != "" || f.CorrelationID != "" }
	s.page = func(ctx context.Context, service cli.Client, cursor string) (ids []string, next string, err error) {
		f.States = []actions.ActionState{actions.ActionRequested, actions.ActionAwaiting, actions.ActionAccepted, actions.ActionStarted, actions.ActionRetrying}
		f.Cursor, f.Limit = cursor, entropy.MaxBatch
		page, err := service.Actions(ctx, f)
		for _, x := range page.Actions {
			ids = append(ids, string(x.ID))
		}
		return ids, page.Next, err
	}
	c := &cobra.Command{Use: "cancel ID…", Short: "Cancel actions",
		Example: "  entropy actions cancel act-5f0c\n  entropy actions cancel --command restart_job --yes"}
	actionFilterFlags(c.Flags(), &f)
	return selectedCommand(a, c, s)
}

// actionFilterFlags registers the flags that filter actions.
func actionFilterFlags(s *pflag.FlagSet, f *entropy.ActionFilter) {
	s.StringVar(&f.Command, "command", "", "filter by `COMMAND`")
	s.StringVar(&f.Tenant, "tenant", "", "filter by `TENANT`")
	s.StringVar(&f.Target, "entity", "", "filter by target `ENTITY`, such as job:abc123")
	s.StringVar(&f.CorrelationID, "correlation", "", "filter by correlation `ID`")
}
