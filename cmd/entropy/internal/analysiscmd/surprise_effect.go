package analysiscmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/actioncmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const effectLong = `Compare the system entropy before and after an action, or any moment: of the kind of
entities that it was about, and of all others, which say what would have happened anyway.
Below zero, it became less surprising.`

func surpriseEffectCommand(a *cli.App) *cobra.Command {
	var q entropy.EffectQuery
	var at string
	c := &cobra.Command{Use: "effect [ACTION]", Short: "Compare the system entropy before and after an action", Long: effectLong, Args: cli.Argument(0, 1, "an action's ID"),
		Example: "  entropy surprise effect 0198c0de-0000-7000-8000-000000000002\n  entropy surprise effect --at 2026-01-31T16:42:00Z --kind supplier --before 6h --after 6h"}
	c.Flags().StringVar(&at, "at", "", "the moment, in place of an action: a `TIME`, RFC 3339, or how long ago")
	c.Flags().StringSliceVar(&q.Kinds, "kind", nil, "`KINDS` of entities that were touched (default: that of the action's entity; else all)")
	cli.DurationVar(c.Flags(), &q.Before, "before", time.Hour, "how much before it")
	cli.DurationVar(c.Flags(), &q.After, "after", time.Hour, "how much after it")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if (len(args) == 0) == (at == "") {
			return cli.Usagef("an action or a moment is compared around").WithHint("name an action, or give --at TIME")
		}
		var err error
		if q.At, err = pastTime(at, a.Now()); err != nil {
			return cli.Usagef("--at %q is not a time", at).WithHint("write RFC 3339 as in 2026-11-20T16:42:00Z, or how long ago as in 24h")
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
		analyzer, ok := service.(entropy.EntropyService)
		if !ok {
			return entropy.Errorf(entropy.CodeNotFound, "this control plane runs no analyzer")
		}
		x, err := analyzer.EntropyEffect(ctx, q)
		if err != nil {
			return err
		}
		return a.One(x, func() error {
			t := new(cli.Table)
			t.Row("", "BEFORE", "AFTER", "EVENTS BEFORE", "EVENTS AFTER")
			t.Row("touched", cli.Decimal(x.Before, 2), cli.Decimal(x.After, 2), cli.Decimal(x.EventsBefore, 0), cli.Decimal(x.EventsAfter, 0))
			t.Row("others", cli.Decimal(x.ControlBefore, 2), cli.Decimal(x.ControlAfter, 2), cli.Decimal(x.ControlEventsBefore, 0), cli.Decimal(x.ControlEventsAfter, 0))
			if err := t.Write(a.Stdout); err != nil {
				return err
			}
			return a.Printf("change %+.2f bits per event around %s\n", x.Change, cli.Stamp(&q.At))
		})
	})
}

// momentOf fills in when an action was carried out and what kind of entity it touched.
func momentOf(ctx context.Context, service entropy.Service, id string, q *entropy.EffectQuery) error {
	action, err := actioncmd.ParseActionID(id)
	if err != nil {
		return err
	}
	info, err := service.Action(ctx, action)
	if err != nil {
		return err
	}
	if info.FinishedAt == nil {
		return entropy.Errorf(entropy.CodeConflict, "action %s has not ended", id).WithHint("entropy actions watch %s waits for it", id)
	}
	q.At = *info.FinishedAt
	if kind, _ := entropy.SplitEntity(info.Target); kind != "" && len(q.Kinds) == 0 {
		q.Kinds = []string{kind}
		if kind == entropy.KindJob { // what is learned of a job is learned of those of its name
			q.Kinds = []string{"jobs", "queue", entropy.KindWorker}
		}
	}
	return nil
}
