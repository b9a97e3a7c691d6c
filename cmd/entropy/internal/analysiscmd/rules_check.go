package analysiscmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/rule"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const rulesCheckLong = `Validate a rules file and show what it would do. This needs no control plane and requests
no actions. Each action is assumed to succeed after one minute. It warns of unknown channels,
and if the file turns self-healing off.

By default the rules run against sample anomalies of every kind. With --against they run
against your own file: a CSV table or an XES log, whose columns are detected, or
JSON event envelopes, one per line and sorted by time. The file can contain
plain events, which the analyzer first searches for anomalies, or anomalies as printed by:

  entropy ledger events --type entropy.deviation -o jsonl`

func rulesCheckCommand(a *cli.App) *cobra.Command {
	var against string
	var files fileFlags
	c := &cobra.Command{Use: "check FILE | -", Short: "Validate a rules file and show what it would do", Long: rulesCheckLong,
		Example: "  entropy rules check rules.yaml\n  entropy rules check rules.yaml --against events.jsonl", Args: cli.Argument(1, 1, "a rules file")}
	c.Flags().StringVar(&against,
		"against", "", "test against the events in `FILE`: JSON Lines, CSV or XES (may be gzipped), or - for standard input")
	files.register(c.Flags(), "--against")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if args[0] == "-" && against == "-" {
			return cli.Usagef("cannot read both the rules and the events from standard input")
		}
		set, err := readRuleFile(a, args[0])
		if err != nil {
			return err
		}
		rows := sampleRows()
		if against != "" {
			if rows, err = deviationRows(ctx, a, &files, against, set.Zone); err != nil {
				return err
			}
			if len(rows) == 0 {
				if err := files.inconclusiveError(); err != nil {
					return err
				}
				a.Notef("no anomalies found in %s", against)
			}
		}
		out := rule.Rehearse(set, rows)
		warnOfRules(a, out.Report.Rules)
		return a.One(out, func() error { return drawRehearsal(a, &out, len(rows)) })
	})
}

func readRuleFile(a *cli.App, name string) (*rule.Set, error) {
	var text []byte
	var err error
	if name == "-" {
		text, err = io.ReadAll(io.LimitReader(a.Stdin, rule.MaxFile+1))
	} else {
		err = withFile(name, func(r io.Reader) (err error) {
			text, err = io.ReadAll(io.LimitReader(r, rule.MaxFile+1))
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	return rule.Parse(text)
}

func drawRehearsal(a *cli.App, out *rule.Rehearsal, n int) error {
	t := new(cli.Table)
	t.Row("AT", "RULE", "WOULD", "COMMAND", "TARGET", "ARGS", "ANOMALY")
	for _, s := range out.Suggestions {
		would := string(s.Mode)
		if s.Because != "" {
			would += " (" + s.Because + ")"
		}
		t.Row(cli.Stamp(&s.At), s.Rule, would, s.Command, s.Target, cli.Dash(cli.Shorten(string(s.Args), 60)),
			fmt.Sprintf("%s %s %s, %.0f bits", s.Entity, s.Step, s.Channel, s.Bits))
	}
	if err := a.Printf("%d anomalies, %d suggestions or actions\n\n", n, len(out.Suggestions)); err != nil {
		return err
	}
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	sum := new(cli.Table)
	sum.Row("RULE", "MODE", "MATCHED", "FIRED", "SUPPRESSED", "ERRORS")
	for _, r := range out.Report.Rules {
		sum.Row(r.Name, string(r.Mode), count(r.Matched), count(r.Fired), causes(r.Suppressed), cli.Dash(cli.Shorten(r.LastError, 80)))
	}
	if err := drawUnder(a, "rules", sum); err != nil {
		return err
	}
	return drawHeldBack(a, out.Report.Rules, fewHeldBack)
}

// sampleRows returns sample anomalies of every kind, two hours apart.
func sampleRows() []rule.Row {
	at := time.Date(2026, 1, 5, 8, 0, 0, 0, time.UTC)
	var rows []rule.Row
	add := func(entity, step, channel, direction, item string, bits float64) {
		at = at.Add(2 * time.Hour)
		d := analyzer.Deviation{Entity: entity, Step: step, Channel: channel, Direction: direction, At: at, From: at.Add(-time.Hour), To: at, Bits: bits, P: 1e-6,
			Bounded: true, N: 50, Why: []string{"sample: " + channel + " " + direction}}
		d.Cases = []string{"job/1", "job/2"}
		if item != "" {
			d.Cases = []string{item}
		}
		rows = append(rows, deviationRow(new(d.Finding()), len(rows)))
	}
	add("jobs:nightly", "run", "tail", "heavier", "", 22)
	add("jobs:nightly", "run", "spread", "chaotic", "", 18)
	add("jobs:nightly", "run", "spread", "stuck", "", 18)
	add("jobs:nightly", "run", "shape", "changed", "", 20)
	add("jobs:nightly", "run", "outcome", "worse", "", 25)
	add("jobs:nightly", "run", "location", "slower", "", 30)
	add("jobs:nightly", "run", "missing", "", "job/3", 15)
	add("worker:w1", "run", "outcome", "worse", "", 25)
	add("supplier:acme", "delivered", "late", "", "order-7", 11)
	add("supplier:acme", "delivered", "missing", "", "order-7", 16)
	add("order:8", "packed", "unseen", "", "order-8", 14)
	add("order:*", "*", "transition", "changed", "", 40)
	add("queue:default", "claimed", "location", "slower", "", 35)
	for _, peer := range [][3]string{{"worker:w2", entropy.ChannelFailing, "worse"},
		{"worker:w3", entropy.ChannelSlow, "slower"}, {"job:4", analysis.ChannelStuck, "slower"}, {"worker:w4", analysis.ChannelFast, "faster"}} {
		add(peer[0], "attempt", peer[1], peer[2], "", 27)
		rows[len(rows)-1].Event.Tags = map[string]string{"tenant": jobs.DefaultTenant, "restart": "true", "assignment": "a1"}
	}
	add("source:nas1", "events", "silent", "", "", 24)
	return rows
}

// deviationRows returns the anomaly events in a file or, if it has none, the anomalies that the analyzer detects
// in its events.
func deviationRows(ctx context.Context, a *cli.App, files *fileFlags, file string, zone *time.Location) ([]rule.Row, error) {
	var given []rule.Row
	found := newFinder(zone)
	files.options.exports = true
	if err := files.eachEvent(ctx, a, []string{file}, decoded(func(e *entropy.Event) {
		if slices.Contains(rule.Findings(), e.Type) {
			given = append(given, rule.Row{At: e.TS, Event: *e})
			return
		}
		found.take(e)
	})); err != nil {
		return nil, err
	}
	if len(given) > 0 {
		return given, nil
	}
	for _, list := range files.open {
		found.offline.Take(list)
	}
	return found.rows(), nil
}
