package analysiscmd

import (
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const dueLong = `List when each daily or weekly event is due next, and the status of its recent due times:
MET, LATE, MISSING, or EXPECTED while the window is open. Only events that belong to no
case are considered.

The due time is the median wall-clock time of the runs on that weekday. The window starts
then. It is as long as the span from their 10th to 90th percentile, and at least 15 minutes.
A weekday with fewer than 20 runs uses the times of all days.

The control plane learns the times in its --analyzer-zone; --zone sets the zone for
display. With --events they are learned from a file instead, which has one JSON event
envelope per line ("-" for standard input).`

func dueCommand(a *cli.App) *cobra.Command {
	var events, zone, at string
	c := &cobra.Command{Use: "due [ENTITY]", Short: "List when recurring events are due", Long: dueLong, Args: cli.Argument(0, 1, "the entity")}
	f := c.Flags()
	f.StringVar(&events, "events", "", "learn from the events in `FILE` instead of asking the control plane")
	f.StringVar(&zone, "zone", "UTC", "time `ZONE` of the due times, such as Europe/Berlin")
	f.StringVar(&at, "at", "", "with --events, report as of `TIME`, RFC 3339 (default: the time of the newest event)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		location, err := time.LoadLocation(zone)
		if err != nil {
			return cli.Usagef("invalid --zone %q: %v", zone, err).WithHint("use a name such as Europe/Berlin")
		}
		entity := ""
		if len(args) > 0 {
			entity = args[0]
		}
		runs, err := dueRuns(ctx, a, entity, events, at, location)
		if err != nil {
			return err
		}
		if len(runs) == 0 {
			a.Notef("no due times yet: an event needs 20 runs, about one a day, and must not belong to a case")
		}
		defer a.NoteLimit(len(runs), analysis.MaxDue, "name an entity")
		return cli.List(a, runs, func(runs []analysis.EntropyDue) *cli.Table { return dueTable(runs, location) })
	})
}

// dueRuns learns the due times from the events file, or fetches them from the control plane if there is no file.
func dueRuns(ctx context.Context, a *cli.App, entity, events, at string, zone *time.Location) ([]analysis.EntropyDue, error) {
	if events == "" && at != "" {
		return nil, cli.Usagef("--at requires --events").WithHint("omit --at; the control plane always reports as of now")
	}
	if events == "" {
		service, err := a.Connect()
		if err != nil {
			return nil, err
		}
		return service.EntropyDue(ctx, entity)
	}
	an, now, err := learn(ctx, a, events, analyzer.Config{Zone: zone})
	if err != nil {
		return nil, err
	}
	if at != "" {
		if now, err = time.Parse(time.RFC3339, at); err != nil {
			return nil, cli.Usagef("--at %q is not a time", at).WithHint("use RFC 3339, such as 2026-03-02T10:00:00Z")
		}
	}
	return an.Due(entity, now, analysis.MaxDue), nil
}

func dueTable(runs []analysis.EntropyDue, zone *time.Location) *cli.Table {
	t := new(cli.Table)
	t.Row("ENTITY", "STEP", "STATUS", "DUE", "FROM", "UNTIL", "RAN", "RUNS")
	for _, r := range runs {
		ran, runs := "", strconv.Itoa(r.N)
		if r.RanAt != nil {
			ran = r.RanAt.In(zone).Format("15:04")
		}
		if r.Pooled {
			runs += ", all days"
		}
		t.Row(r.EntityID, r.Step, r.Status, r.DueAt.In(zone).Format("Mon 2006-01-02 15:04"),
			r.From.In(zone).Format("15:04"), r.Until.In(zone).Format("15:04"), ran, runs)
	}
	return t
}
