package analysiscmd

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/calendar"
)

const muteLong = `Mute anomalies for a period, such as a maintenance window or a holiday. Anomalies found in
that period are still stored and shown by entropy surprise --all, but rules ignore them and
no event is due. A fault that outlasts the mute is reported.

Without ENTITY, everything is muted; KIND: mutes a whole kind. --calendar creates a mute for
each event in an iCalendar (.ics) file, such as a list of public holidays. Events can repeat
by a rule, with exceptions. Loading a file again adds nothing twice, and replaces the mutes of
events that have changed.

  entropy surprise mute supplier:3 --for 2h --reason 'new scanner'
  entropy surprise mute --calendar holidays.ics`

func surpriseMuteCommand(a *cli.App) *cobra.Command {
	var m analysis.EntropyMute
	var from, until, file, zone string
	var long time.Duration
	c := &cobra.Command{Use: "mute [ENTITY [STEP]]", Short: "Mute anomalies for a period", Long: muteLong, Args: cli.Argument(0, 2, "an entity and a step")}
	c.Flags().StringVar(&from, "from", "", "start `TIME`, RFC 3339 (default: now)")
	c.Flags().StringVar(&until, "until", "", "end `TIME`, RFC 3339")
	cli.DurationVar(c.Flags(), &long, "for", 0, "length of the mute, instead of --until")
	c.Flags().StringVar(&m.Repeat, "repeat", "", "repeat at this `INTERVAL`: weekly or yearly")
	c.Flags().StringVar(&m.Reason, "reason", "", "record `TEXT` as the reason")
	c.Flags().StringVar(&file, "calendar", "", "create a mute for each event in this iCalendar `FILE`")
	c.Flags().StringVar(&zone, "zone", "", "with --calendar, time `ZONE` of whole days (default: the analyzer's, else the calendar's, else UTC)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if len(args) > 0 {
			m.Entity = args[0]
		}
		if len(args) > 1 {
			m.Step = args[1]
		}
		if file != "" {
			return muteCalendar(ctx, a, file, zone, m)
		}
		var err error
		if m.From, m.Until, err = muteSpan(from, until, long, a.Now()); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		if m, err = service.Mute(ctx, m); err != nil {
			return err
		}
		noteUnknownEntity(ctx, a, service, m.Entity)
		return listMutes(a, []analysis.EntropyMute{m})
	})
}

// muteSpan returns the period given by --from, --until and --for.
func muteSpan(from, until string, long time.Duration, now time.Time) (begin, end time.Time, err error) {
	begin = now
	if from != "" {
		if begin, err = time.Parse(time.RFC3339, from); err != nil {
			return begin, end, cli.Usagef("--from %q is not a time", from).WithHint("use RFC 3339, such as 2026-11-20T16:42:00Z")
		}
	}
	if (until == "") == (long <= 0) {
		return begin, end, cli.Usagef("exactly one of --for and --until is required").WithHint("for example, --for 2h")
	}
	if until == "" {
		return begin, begin.Add(long), nil
	}
	if end, err = time.Parse(time.RFC3339, until); err != nil {
		return begin, end, cli.Usagef("--until %q is not a time", until).WithHint("use RFC 3339, such as 2026-11-20T16:42:00Z")
	}
	return begin, end, nil
}

// listMutes prints mutes. The NEXT column shows each mute's next start, in its own time zone.
func listMutes(a *cli.App, all []analysis.EntropyMute) error {
	return cli.List(a, all, func(all []analysis.EntropyMute) *cli.Table {
		t, now := new(cli.Table), a.Now()
		t.Row("ID", "ENTITY", "STEP", "FROM", "UNTIL", "REPEAT", "ZONE", "NEXT", "REASON")
		for i := range all {
			m, next := &all[i], "-"
			if at, ok := calendar.Next(m, now); ok && at.After(now) {
				next = at.Format(time.RFC3339)
			} else if ok {
				next = "now"
			}
			t.Row(m.ID, cli.Dash(cli.Printable(m.Entity)), cli.Dash(cli.Printable(m.Step)), cli.Stamp(&m.From), cli.Stamp(&m.Until),
				cli.Dash(cli.Printable(cmp.Or(m.Rule, m.Repeat))), cli.Dash(cli.Printable(m.Zone)), next, cli.Printable(m.Reason))
		}
		return t
	})
}

func surpriseMutesCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "mutes", Short: "List mutes", Args: cli.Argument(0, 0, "")}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, _ []string) error {
		all, err := service.Mutes(ctx)
		if err != nil {
			return err
		}
		return listMutes(a, all)
	})
}

func surpriseUnmuteCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "unmute ID", Short: "Remove a mute", Args: cli.Argument(1, 1, "a mute ID")}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		if err := service.Unmute(ctx, args[0]); err != nil {
			return err
		}
		return a.Printf("removed mute %s\n", args[0])
	})
}
