package fleetcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const pruneLong = `Remove now what is older or more than the retention says. The control plane does so once
a day by itself. Without a retention everything is kept; see entropy retention.

Jobs go with all that they have: their events, output, artifacts. Before events go, they
are written into the archive below the control plane's data directory, from which entropy
events --archive reads them. Content that several jobs have goes with the last of them.`

const retentionLong = `Say how long what has ended is kept. Without a rule everything is.

A rule is for the jobs of a queue, with a label, or for all. Of several that fit, the one
that asks most of a job counts. Jobs and actions are kept for 7 days at least.`

// pruner applies the retention.
type pruner interface {
	Prune(ctx context.Context, r entropy.PruneRequest) (entropy.PruneReport, error)
	Pruned(ctx context.Context) (entropy.PruneReport, error)
}

func pruneCommand(a *cli.App) *cobra.Command {
	var req entropy.PruneRequest
	c := &cobra.Command{
		Use:     "prune",
		Short:   "Remove what is older or more than the retention says",
		Long:    pruneLong,
		Example: "  entropy prune --dry-run",
		Args:    cli.Argument(0, 0, ""),
	}
	c.Flags().BoolVar(&req.DryRun, "dry-run", false, "remove nothing, say what would go")
	c.Flags().BoolVar(&req.ClockIsRight, "clock-is-right", false, "confirm the clock of the control plane, after it has leaped by more than a day")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		client, ok := service.(pruner)
		if !ok {
			return entropy.Errorf(entropy.CodeUnavailable, "nothing can be removed here")
		}
		r, err := client.Prune(ctx, req)
		for err == nil && r.Running {
			select {
			case <-time.After(300 * time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
			r, err = client.Pruned(ctx)
		}
		if err != nil {
			return err
		}
		return a.One(r, func() error { return drawPruned(a, &r) })
	})
}

func drawPruned(a *cli.App, r *entropy.PruneReport) error {
	verb := "WENT"
	if r.DryRun {
		verb = "WOULD GO"
	}
	t := new(cli.Table)
	t.Row(verb, "NUMBER", "SIZE")
	for _, l := range []struct {
		what  string
		n     int
		bytes int64
	}{
		{"jobs", r.Jobs, 0},
		{"actions", r.Actions, 0},
		{"events", int(r.Events), 0},
		{"output of attempts", r.Outputs, r.OutputBytes},
		{"artifacts and inputs", r.Files, r.FileBytes},
		{"checkpoints of jobs", r.Checkpoints, r.CheckpointBytes},
	} {
		if l.n == 0 {
			continue
		}
		bytes := ""
		if l.bytes > 0 {
			bytes = cli.Size(l.bytes)
		}
		t.Row(l.what, fmt.Sprint(l.n), bytes)
	}
	if len(t.Rows) == 1 {
		a.Printf("nothing %s\n", strings.ToLower(verb))
	} else if err := t.Write(a.Stdout); err != nil {
		return err
	}
	if r.Note != "" {
		a.Printf("%s\n", cli.Printable(r.Note))
	}
	return nil
}

func retentionCommand(a *cli.App) *cobra.Command {
	group := a.Group(&cobra.Command{Use: "retention", Short: "See and change how long what has ended is kept", Long: retentionLong})
	show := &cobra.Command{Use: "show", Aliases: []string{"ls", "list"}, Short: "Show the retention rules", Args: cli.Argument(0, 0, "")}
	group.AddCommand(a.Command(show, func(ctx context.Context, _ []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		p, err := service.Policy(ctx)
		if err != nil {
			return err
		}
		return a.One(p.Retention, func() error { return retentionTable(&p.Retention).Write(a.Stdout) })
	}))
	group.AddCommand(retentionSetCommand(a), retentionRemoveCommand(a),
		pinCommand(a, "pin", "Keep jobs whatever the retention says", true), pinCommand(a, "unpin", "Let jobs go as the retention says", false))
	return group
}

func retentionSetCommand(a *cli.App) *cobra.Command {
	var rule entropy.RetentionRule
	var labels []string
	var bytes, reason string
	var jobs, output, files, actions time.Duration
	var archive, reset bool
	c := &cobra.Command{Use: "set", Short: "Say how long the jobs of a queue, with a label, or all are kept",
		Long: retentionLong + "\n\nWhat is not given of a rule stays as it is.", Args: cli.Argument(0, 0, ""),
		Example: `  entropy retention set --jobs 90d --output 30d
  entropy retention set --queue ci --jobs 14d --max-jobs 5000
  entropy retention set --label keep=long --jobs 1000d
  entropy retention set --actions 90d`}
	s := c.Flags()
	s.StringVar(&rule.Queue, "queue", "", "a rule for the jobs of this `QUEUE`")
	s.StringArrayVar(&labels, "label", nil, "a rule for the jobs with this label, `KEY=VALUE`; all of several")
	cli.DurationVar(s, &jobs, "jobs", 0, "a job goes so long after its end, with all that it has; 0 for never")
	s.IntVar(&rule.MaxJobs, "max-jobs", 0, "of more than so many, the oldest go; 0 for no limit")
	s.StringVar(&bytes, "max-bytes", "", "of more than so much output and files, as in 100GiB, the oldest jobs go; 0 for no limit")
	cli.DurationVar(s, &output, "output", 0, "what a job has printed goes so long after its end; 0 for with the job")
	cli.DurationVar(s, &files, "files", 0, "its artifacts likewise")
	cli.DurationVar(s, &actions, "actions", 0, "how long ended actions are kept; 0 for good")
	s.BoolVar(&archive, "archive", true, "write events into the archive before they go")
	s.BoolVar(&reset, "reset", false, "forget the rule")
	s.StringVar(&reason, "reason", "", "why, for people; recorded with the event")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		var err error
		if rule.Labels, err = cli.KeyValues("label", labels); err != nil {
			return err
		}
		given := c.Flags().Changed
		p, err := changePolicy(ctx, a, reason, func(p *entropy.Policy) error {
			now := rule
			if i := slices.IndexFunc(p.Retention.Rules, func(r entropy.RetentionRule) bool { return r.SameJobs(&rule) }); i >= 0 {
				now = p.Retention.Rules[i]
			}
			for name, set := range map[string]func(){
				"jobs": func() { now.Jobs = entropy.Duration(jobs) }, "max-jobs": func() { now.MaxJobs = rule.MaxJobs },
				"output": func() { now.Output = entropy.Duration(output) }, "files": func() { now.Files = entropy.Duration(files) },
				"actions": func() { p.Retention.Actions = entropy.Duration(actions) }, "archive": func() { p.Retention.NoArchive = !archive },
			} {
				if given(name) {
					set()
				}
			}
			if given("max-bytes") {
				if now.MaxBytes, err = entropy.ParseAmount(bytes); err != nil {
					return cli.Usagef("--max-bytes: %v", err)
				}
			}
			if reset {
				now = entropy.RetentionRule{Queue: rule.Queue, Labels: rule.Labels}
			}
			p.Retention.Set(now)
			return p.Validate()
		})
		if err != nil {
			return err
		}
		return a.One(p.Retention, func() error { return retentionTable(&p.Retention).Write(a.Stdout) })
	})
}

const retentionRemoveLong = `Remove the retention rule that has exactly this --queue and these --label values.
Without either flag, remove the rule for all jobs.

The rule's jobs then fall under the next most specific rule, which may keep them for a
shorter time. Check the effect with entropy prune --dry-run.`

func retentionRemoveCommand(a *cli.App) *cobra.Command {
	var rule entropy.RetentionRule
	var labels []string
	var reason string
	c := &cobra.Command{Use: "rm", Aliases: []string{"delete"}, Short: "Remove a retention rule", Long: retentionRemoveLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy retention rm --queue ci\n  entropy retention rm --label keep=long"}
	c.Flags().StringVar(&rule.Queue, "queue", "", "remove the rule for this `QUEUE`")
	c.Flags().StringArrayVar(&labels, "label", nil, "remove the rule for the label `KEY=VALUE` (repeatable)")
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		var err error
		if rule.Labels, err = cli.KeyValues("label", labels); err != nil {
			return err
		}
		p, err := changePolicy(ctx, a, reason, func(p *entropy.Policy) error {
			if !slices.ContainsFunc(p.Retention.Rules, func(r entropy.RetentionRule) bool { return r.SameJobs(&rule) }) {
				return entropy.Errorf(entropy.CodeNotFound, "retention rule not found").WithHint("list the rules with entropy retention ls, and select one with --queue and --label")
			}
			p.Retention.Set(rule) // a rule without limits is removed
			return nil
		})
		if err != nil {
			return err
		}
		return a.One(p.Retention, func() error { return retentionTable(&p.Retention).Write(a.Stdout) })
	})
}

func pinCommand(a *cli.App, name, short string, pin bool) *cobra.Command {
	c := &cobra.Command{Use: name + " JOB…", Short: short, Args: cli.Argument(1, -1, "jobs")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		ids := make([]entropy.JobID, len(args))
		for i, arg := range args {
			j, err := service.Job(ctx, entropy.JobID(arg))
			if err != nil {
				return err
			}
			ids[i] = j.ID
		}
		p, err := changePolicy(ctx, a, "", func(p *entropy.Policy) error {
			keep := slices.DeleteFunc(slices.Clone(p.Retention.Pinned), func(id entropy.JobID) bool { return slices.Contains(ids, id) })
			if pin {
				keep = append(keep, ids...)
			}
			p.Retention.Pinned = keep
			return p.Validate()
		})
		if err != nil {
			return err
		}
		return a.One(p.Retention, func() error { return retentionTable(&p.Retention).Write(a.Stdout) })
	})
}

func retentionTable(r *entropy.Retention) *cli.Table {
	t := new(cli.Table)
	t.Row("JOBS", "KEPT", "AT MOST", "OUTPUT", "FILES")
	forever := func(d entropy.Duration, word string) string {
		if d == 0 {
			return word
		}
		if day := entropy.Duration(24 * time.Hour); d%day == 0 {
			return fmt.Sprintf("%d days", d/day)
		}
		return d.String()
	}
	for i := range r.Rules {
		rule := &r.Rules[i]
		which := "all"
		if rule.Queue != "" {
			which = "queue " + rule.Queue
		}
		for _, k := range slices.Sorted(maps.Keys(rule.Labels)) {
			which += " " + k + "=" + rule.Labels[k]
		}
		most := limit(rule.MaxJobs)
		if rule.MaxBytes > 0 {
			most += ", " + cli.Size(int64(rule.MaxBytes/entropy.Unit))
		}
		t.Row(which, forever(rule.Jobs, "for good"), most, forever(rule.Output, "with the job"), forever(rule.Files, "with the job"))
	}
	if len(r.Rules) == 0 {
		t.Row("all", "for good", "no limit", "with the job", "with the job")
	}
	t.Row("actions", forever(r.Actions, "for good"), "", "", "")
	if len(r.Pinned) > 0 {
		t.Row("pinned", fmt.Sprintf("%d jobs", len(r.Pinned)), "", "", "")
	}
	return t
}
