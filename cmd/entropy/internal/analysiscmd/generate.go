package analysiscmd

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/generate"
	"github.com/entropy-fabric/entropy/actors/analyzer/trial"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const generateLong = `Generate synthetic events with known faults, as one JSON event envelope per line. Entities
of one kind run cases of four steps (receive, check, process, deliver), more slowly at
night and less often on weekends. The same flags always produce the same output.

An overlay injects a fault for a period. It is a KIND followed by any of entity=N,
step=NAME, from=DURATION, for=DURATION, factor=X and share=X, separated by commas.
Durations use Go's syntax, or days such as 3d. The kinds are:

  drift          multiplies durations by factor
  chaos, stuck   increase or reduce the variance
  tail, late     multiply a share of the durations by factor
  missing        cuts off a share of the cases
  skip           omits the step
  incident       slows everything down and cuts off some cases

Every event that an overlay changed has the tag "label". Events that it removed appear
only in the --labels file.

  entropy generate --days 14 --overlay drift,entity=3,step=process,from=10d,for=1d`

func generateCommand(a *cli.App) *cobra.Command {
	var cfg generate.Config
	var overlays []string
	var start, labels string
	c := &cobra.Command{Use: "generate", Short: "Generate synthetic events with known faults", Long: generateLong, Args: cli.Argument(0, 0, "")}
	f := c.Flags()
	f.Uint64Var(&cfg.Seed, "seed", 1, "random `SEED`")
	f.IntVar(&cfg.Days, "days", 30, "length of the stream in `DAYS`")
	f.IntVar(&cfg.Entities, "entities", 50, "`NUMBER` of entities")
	cli.DurationVar(f, &cfg.Every, "every", 20*time.Minute, "mean `DURATION` between two cases of an entity")
	f.Float64Var(&cfg.Sigma, "sigma", 0.5, "standard deviation of the logarithm of step durations")
	f.BoolVar(&cfg.Flat, "flat", false, "disable the daily and weekly pattern")
	f.StringVar(&start, "start", "2026-01-05", "first `DAY` of the stream, in UTC")
	f.StringArrayVar(&overlays, "overlay", nil, "inject the fault `KIND,key=value,…` (repeatable)")
	f.StringVar(&labels, "labels", "", "write every labeled event, including removed ones, to `FILE`")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		var err error
		if cfg.Start, err = time.Parse(time.DateOnly, start); err != nil {
			return cli.Usagef("--start %q is not a date", start).WithHint("use a date such as 2026-01-05")
		}
		if cfg.Days < 1 || cfg.Days > 3660 || cfg.Entities < 1 || cfg.Entities > 100_000 || cfg.Every < time.Second || cfg.Sigma <= 0 {
			return cli.Usagef("--days must be from 1 to 3660, --entities from 1 to 100000, --every at least 1s, and --sigma positive")
		}
		for _, s := range overlays {
			o, err := overlay(s)
			if err != nil {
				return err
			}
			cfg.Overlays = append(cfg.Overlays, o)
		}
		return generateEvents(ctx, a, cfg, labels)
	})
}

// generateEvents writes the stream to stdout and the labels to a file.
func generateEvents(ctx context.Context, a *cli.App, cfg generate.Config, labels string) error {
	out := bufio.NewWriter(a.Stdout)
	events := json.NewEncoder(out)
	var truth *json.Encoder
	if labels != "" {
		file, err := os.Create(labels)
		if err != nil {
			return err
		}
		defer file.Close()
		truth = json.NewEncoder(file)
	}
	for e := range cfg.Events() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if truth != nil && e.Label != "" {
			if err := truth.Encode(e); err != nil {
				return err
			}
		}
		if e.Absent {
			continue
		}
		if err := events.Encode(envelope(e)); err != nil {
			return err
		}
	}
	return out.Flush()
}

// envelope converts a generated event to Entropy's event envelope.
func envelope(e generate.Event) entropy.Event {
	tags := map[string]string{"step": e.Step}
	if e.Label != "" {
		tags["label"] = e.Label
	}
	return entropy.Event{
		TS: e.At, Type: "step.completed", EntityID: e.Entity, CorrelationID: e.Case,
		IdempotencyKey: fmt.Sprintf("%s:%s:%d", e.Case, e.Step, e.At.UnixNano()),
		Source:         entropy.Source{System: "generate"}, Tags: tags,
		Attrs: json.RawMessage(fmt.Sprintf(`{"latency_ms":%.3f}`, float64(e.Took)/float64(time.Millisecond))), Schema: 1,
	}
}

// overlay parses an --overlay value of the form KIND,key=value,….
func overlay(s string) (generate.Overlay, error) {
	kind, rest, _ := strings.Cut(s, ",")
	o := generate.Overlay{Kind: kind, Entity: -1, For: 24 * time.Hour}
	var pairs []string
	if rest != "" {
		pairs = strings.Split(rest, ",")
	}
	for _, p := range pairs {
		k, v, _ := strings.Cut(p, "=")
		var err error
		switch k {
		case "entity":
			o.Entity, err = strconv.Atoi(v)
		case "step":
			o.Step = v
		case "from":
			o.From, err = parseDaysOrDuration(v)
		case "for":
			o.For, err = parseDaysOrDuration(v)
		case "factor":
			o.Factor, err = strconv.ParseFloat(v, 64)
		case "share":
			o.Share, err = strconv.ParseFloat(v, 64)
		default:
			err = fmt.Errorf("unknown key %q", k)
		}
		if err != nil {
			return o, cli.Usagef("--overlay %q: %v", s, err).WithHint("the keys are entity, step, from, for, factor and share")
		}
	}
	if err := o.Validate(); err != nil {
		return o, cli.Usagef("--overlay %q: %v", s, err)
	}
	return o, nil
}

// parseDaysOrDuration parses a duration, or a number of days such as "1.5d".
func parseDaysOrDuration(s string) (time.Duration, error) {
	if n, ok := strings.CutSuffix(s, "d"); ok {
		days, err := strconv.ParseFloat(n, 64)
		return time.Duration(days * 24 * float64(time.Hour)), err
	}
	return core.ParseDuration(s)
}

const scoreGeneratedLong = `Score the analyzer on a month of synthetic events with known faults. It learns for two
weeks, followed by two weeks without faults, in which every alarm is false. Then the median
of ten series doubles, 20% of the deliveries of ten entities are late, and 5% of those of
ten others are missing.`

func scoreGeneratedCommand(a *cli.App) *cobra.Command {
	var seeds []int
	var sigma float64
	c := &cobra.Command{Use: "generated", Short: "Score the analyzer on synthetic events with known faults",
		Long: scoreGeneratedLong, Args: cli.Argument(0, 0, "")}
	c.Flags().IntSliceVar(&seeds, "seed", []int{1}, "random `SEEDS`, one stream for each")
	c.Flags().Float64Var(&sigma, "sigma", 0.5, "standard deviation of the logarithm of step durations")
	return a.Command(c, func(context.Context, []string) error {
		if sigma <= 0 || sigma > 3 {
			return cli.Usagef("--sigma must be greater than 0 and at most 3, not %v", sigma)
		}
		var results []trial.Result
		for _, s := range seeds {
			results = append(results, trial.Run(uint64(s), sigma))
		}
		return cli.List(a, results, trialTable)
	})
}

func trialTable(results []trial.Result) *cli.Table {
	t := new(cli.Table)
	t.Row("SEED", "EVENTS", "FALSE ALARMS", "PER 1,000 KEY-DAYS", "DOUBLED, FOUND IN TIME",
		"LATE PRECISION", "LATE RECALL", "MISSING RECALL", "WITHIN × P99", "FALSE MISSING PER 1,000")
	row := func(name string, r trial.Result) {
		t.Row(name, strconv.Itoa(r.Events), strconv.Itoa(r.FalseAlarms), cli.Decimal(r.PerThousand, 2), strconv.Itoa(r.InTime)+" of "+strconv.Itoa(r.Doubled),
			cli.Decimal(r.LatePrecision, 3), cli.Decimal(r.LateRecall, 3), cli.Decimal(r.MissingRecall, 3),
			cli.Decimal(r.MissingMost, 2), cli.Decimal(r.FalselyMissing, 2))
	}
	for _, r := range results {
		row(strconv.FormatUint(r.Seed, 10), r)
	}
	if len(results) > 1 {
		row("all", trial.Together(results))
	}
	return t
}
