package analysiscmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/actioncmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const effectLong = `Compare the system entropy before and after an action, or any point in time. The command
shows it for the affected kinds of entity, and for all others as a control group. A negative
change means that events became less surprising.`

func surpriseEffectCommand(a *cli.App) *cobra.Command {
	var q analysis.EffectQuery
	var at string
	c := &cobra.Command{Use: "effect [ACTION]", Short: "Compare the system entropy before and after an action",
		Long: effectLong, Args: cli.Argument(0, 1, "an action's ID"),
		Example: "  entropy surprise effect 0198c0de-0000-7000-8000-000000000002\n  entropy " +
			"surprise effect --at 2026-01-31T16:42:00Z --kind supplier --before 6h --after 6h"}
	c.Flags().StringVar(&at, "at", "", "compare around `TIME` instead of an action: RFC 3339, or a duration ago")
	c.Flags().StringSliceVar(&q.Kinds, "kind", nil, "affected entity `KINDS` (default: the kind of the action's target, or all)")
	cli.DurationVar(c.Flags(), &q.Before, "before", time.Hour, "length of the period before")
	cli.DurationVar(c.Flags(), &q.After, "after", time.Hour, "length of the period after")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if (len(args) == 0) == (at == "") {
			return cli.Usagef("pass either an action ID or --at TIME").WithHint("list the action IDs with: entropy actions ls")
		}
		var err error
		if q.At, err = pastTime(at, a.Now()); err != nil {
			return cli.Usagef("--at %q is not a time", at).WithHint("use RFC 3339, such as 2026-11-20T16:42:00Z, or a duration ago, such as 24h")
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		if len(args) > 0 {
			if err := momentOf(ctx, service, args[0], &q); err != nil {
				return err
			}
		}
		x, err := service.EntropyEffect(ctx, q)
		if err != nil {
			return err
		}
		return a.One(x, func() error {
			t := new(cli.Table)
			t.Row("", "BEFORE", "AFTER", "EVENTS BEFORE", "EVENTS AFTER")
			t.Row("affected", cli.Decimal(x.Before, 2), cli.Decimal(x.After, 2), cli.Decimal(x.EventsBefore, 0), cli.Decimal(x.EventsAfter, 0))
			t.Row("others", cli.Decimal(x.ControlBefore, 2), cli.Decimal(x.ControlAfter, 2), cli.Decimal(x.ControlEventsBefore, 0), cli.Decimal(x.ControlEventsAfter, 0))
			if err := t.Write(a.Stdout); err != nil {
				return err
			}
			return a.Printf("change %+.2f bits per event around %s\n", x.Change, cli.Stamp(&q.At))
		})
	})
}

// momentOf sets q.At to the time an action finished, and defaults q.Kinds to the kind of its target.
func momentOf(ctx context.Context, service cli.Client, id string, q *analysis.EffectQuery) error {
	action, err := actioncmd.ParseActionID(id)
	if err != nil {
		return err
	}
	info, err := service.Action(ctx, action)
	if err != nil {
		return err
	}
	if info.FinishedAt == nil {
		return entropy.Errorf(entropy.CodeConflict, "action %s has not finished", id).WithHint("wait for it with: entropy actions watch %s", id)
	}
	q.At = *info.FinishedAt
	if kind, _ := entropy.SplitEntity(info.Target); kind != "" && len(q.Kinds) == 0 {
		q.Kinds = []string{kind}
		if kind == entropy.KindJob { // the analyzer tracks jobs by name, queue and worker, not individually
			q.Kinds = []string{"jobs", "queue", core.KindWorker}
		}
	}
	return nil
}
