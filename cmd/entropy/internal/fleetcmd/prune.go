package fleetcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const pruneLong = `Apply the retention rules now. The control plane also does this once a day. Without rules,
only old runners and the old history of named actors are deleted; see entropy retention.

A job is deleted together with its events, output and artifacts. Its events are first
written to the archive in the control plane's data directory, which entropy events --archive DIR
reads. A file that several jobs share is deleted with the last of them.`

const retentionLong = `Set how long finished jobs and actions are kept. Without rules, they are kept forever.

A rule applies to the jobs in a queue, to jobs with certain labels, or to all jobs. If several
rules match a job, the most specific one applies; of equally specific rules, the one that keeps
the job longer. Jobs and actions are kept for at least 7 days.

Named actors have a built-in rule: their handled messages, superseded states and finished runners
are kept for 7 days. Any rule that matches them replaces it, except a rule for all jobs that has
no --jobs.`

func pruneCommand(a *cli.App) *cobra.Command {
	var req service.PruneRequest
	c := &cobra.Command{
		Use:     "prune",
		Short:   "Delete old data according to the retention rules",
		Long:    pruneLong,
		Example: "  entropy prune --dry-run",
		Args:    cli.Argument(0, 0, ""),
	}
	c.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what would be deleted, without deleting it")
	c.Flags().BoolVar(&req.ClockIsRight, "clock-is-right", false, "confirm that the control plane's clock is correct after it has jumped by more than a day")
	return a.ClientCommand(c, func(ctx context.Context, client cli.Client, _ []string) error {
		r, err := client.Prune(ctx, req)
		for err == nil && r.Running {
			if err := retry.Sleep(ctx, 300*time.Millisecond); err != nil {
				return err
			}
			r, err = client.Pruned(ctx)
		}
		if err != nil {
			return err
		}
		if err := a.One(r, func() error { return drawPruned(a, &r) }); err != nil || !r.Failed {
			return err
		}
		return entropy.Errorf(entropy.CodeUnavailable, "pruning did not finish: %s", cli.Printable(r.Note)).WithHint("fix the cause, then run entropy prune again")
	})
}

func drawPruned(a *cli.App, r *service.PruneReport) error {
	verb, none := "DELETED", "nothing was deleted"
	if r.DryRun {
		verb, none = "WOULD DELETE", "nothing would be deleted"
	}
	t := new(cli.Table)
	t.Row(verb, "COUNT", "SIZE")
	for _, l := range []struct {
		what  string
		n     int
		bytes int64
	}{
		{"jobs", r.Jobs, 0},
		{"actions", r.Actions, 0},
		{"events", int(r.Events), 0},
		{"job logs", r.Outputs, r.OutputBytes},
		{"artifacts and inputs", r.Files, r.FileBytes},
		{"checkpoints", r.Checkpoints, r.CheckpointBytes},
	} {
		if l.n == 0 {
			continue
		}
		bytes := ""
		if l.bytes > 0 {
			bytes = human.Size(l.bytes)
		}
		t.Row(l.what, fmt.Sprint(l.n), bytes)
	}
	if len(t.Rows) == 1 {
		a.Printf("%s\n", none)
	} else if err := t.Write(a.Stdout); err != nil {
		return err
	}
	if r.Note != "" && !r.Failed {
		a.Printf("%s\n", cli.Printable(r.Note))
	}
	return nil
}

func retentionCommand(a *cli.App) *cobra.Command {
	group := a.Group(&cobra.Command{Use: "retention", Short: "Manage how long finished jobs are kept", Long: retentionLong})
	show := &cobra.Command{Use: "show", Aliases: []string{"ls", "list"}, Short: "Show the retention rules", Args: cli.Argument(0, 0, "")}
	group.AddCommand(a.ClientCommand(show, func(ctx context.Context, client cli.Client, _ []string) error {
		p, err := client.Policy(ctx)
		if err != nil {
			return err
		}
		return a.One(p.Retention, func() error { return retentionTable(&p.Retention).Write(a.Stdout) })
	}))
	group.AddCommand(retentionSetCommand(a), retentionRemoveCommand(a),
		pinCommand(a, "pin", "Keep jobs or arrays regardless of the retention rules", true),
		pinCommand(a, "unpin", "Apply the retention rules to pinned jobs again", false))
	return group
}

func retentionSetCommand(a *cli.App) *cobra.Command {
	var rule service.RetentionRule
	var labels []string
	var bytes, reason string
	var ended, output, files, projects, actions time.Duration
	var archive, reset bool
	c := &cobra.Command{Use: "set", Short: "Create or change a retention rule",
		Long: retentionLong + "\n\nSettings that you omit are unchanged.", Args: cli.Argument(0, 0, ""),
		Example: `  entropy retention set --jobs 90d --output 30d
  entropy retention set --queue ci --jobs 14d --max-jobs 5000
  entropy retention set --label keep=forever --jobs 0
  entropy retention set --actions 90d`}
	s := c.Flags()
	s.StringVar(&rule.Queue, "queue", "", "apply the rule to jobs in this `QUEUE`")
	s.StringArrayVar(&labels, "label", nil, "apply the rule to jobs with the label `KEY=VALUE` (repeatable; all must match)")
	cli.DurationVar(s, &ended, "jobs", 0, "delete a job and all its data this long after it finishes; 0 means never")
	s.IntVar(&rule.MaxJobs, "max-jobs", 0, "keep at most `N` jobs, deleting the oldest; 0 means no limit")
	s.StringVar(&bytes, "max-bytes", "", "delete the oldest jobs when output, artifacts and changes exceed this `SIZE`, as in 100GiB; 0 means no limit")
	cli.DurationVar(s, &output, "output", 0, "delete a job's output this long after it finishes; 0 keeps it as long as the job")
	cli.DurationVar(s, &files, "files", 0, "delete a job's artifacts, changes and checkpoints this long after it finishes; 0 keeps them as long as the job")
	cli.DurationVar(s, &projects, "projects", 0, "delete the directory that a --here job shipped this long after it finishes; 0 keeps it as long as the job")
	cli.DurationVar(s, &actions, "actions", 0, "how long to keep finished actions; 0 means forever")
	s.BoolVar(&archive, "archive", true, "archive events before deleting them")
	s.BoolVar(&reset, "reset", false, "remove the rule (same as entropy retention rm)")
	s.StringVar(&reason, "reason", "", "reason to record in the event log")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		var err error
		if rule.Labels, err = cli.KeyValues("label", labels); err != nil {
			return err
		}
		given := c.Flags().Changed
		return changeRetention(ctx, a, reason, func(p *entropy.Policy) error {
			now := rule
			if i := slices.IndexFunc(p.Retention.Rules, func(r service.RetentionRule) bool { return r.SameJobs(&rule) }); i >= 0 {
				now = p.Retention.Rules[i]
			}
			for name, set := range map[string]func(){
				"jobs": func() { now.Jobs = entropy.Duration(ended) }, "max-jobs": func() { now.MaxJobs = rule.MaxJobs },
				"output": func() { now.Output = entropy.Duration(output) }, "files": func() { now.Files = entropy.Duration(files) },
				"projects": func() { now.Projects = entropy.Duration(projects) },
				"actions":  func() { p.Retention.Actions = entropy.Duration(actions) }, "archive": func() { p.Retention.NoArchive = !archive },
			} {
				if given(name) {
					set()
				}
			}
			if given("max-bytes") {
				if now.MaxBytes, err = jobs.ParseAmount(bytes); err != nil {
					return cli.Usagef("--max-bytes: %v", err)
				}
			}
			if reset {
				p.Retention.Remove(rule)
			} else if slices.ContainsFunc([]string{"jobs", "max-jobs", "max-bytes", "output", "files", "projects"}, given) {
				p.Retention.Set(now)
			}
			return p.Validate()
		})
	})
}

const retentionRemoveLong = `Remove the retention rule that has exactly this --queue and these --label values.
Without either flag, remove the rule for all jobs.

The rule's jobs then fall under the next most specific rule, which may keep them for a
shorter time. Check the effect with entropy prune --dry-run.`

func retentionRemoveCommand(a *cli.App) *cobra.Command {
	var rule service.RetentionRule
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
		return changeRetention(ctx, a, reason, func(p *entropy.Policy) error {
			if !slices.ContainsFunc(p.Retention.Rules, func(r service.RetentionRule) bool { return r.SameJobs(&rule) }) {
				return entropy.Errorf(entropy.CodeNotFound, "retention rule not found").
					WithHint("list the rules with entropy retention ls, and select one with --queue and --label")
			}
			p.Retention.Remove(rule)
			return nil
		})
	})
}

func pinCommand(a *cli.App, name, short string, pin bool) *cobra.Command {
	c := &cobra.Command{Use: name + " JOB…", Short: short, Args: cli.Argument(1, -1, "JOB")}
	return a.ClientCommand(cli.WithOriginal(c), func(ctx context.Context, client cli.Client, args []string) error {
		resolve := a.ResolveJobs
		if !pin { // retention may delete the job at once
			resolve = a.ResolveJobsToDelete
		}
		ids, err := resolve(ctx, client, args)
		if err != nil {
			return err
		}
		var now service.Retention
		for _, id := range ids {
			if now, err = cli.Patiently(ctx, a, func() (service.Retention, error) { return client.Pin(ctx, id, pin) }); err != nil {
				return err
			}
		}
		return a.One(now, func() error { return retentionTable(&now).Write(a.Stdout) })
	})
}

// changeRetention changes the policy and prints its retention rules.
func changeRetention(ctx context.Context, a *cli.App, reason string, change func(*entropy.Policy) error) error {
	p, err := changePolicy(ctx, a, reason, change)
	if err != nil {
		return err
	}
	return a.One(p.Retention, func() error { return retentionTable(&p.Retention).Write(a.Stdout) })
}

func retentionTable(r *service.Retention) *cli.Table {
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
			most += ", " + human.Size(int64(rule.MaxBytes/entropy.Unit))
		}
		files := forever(rule.Files, "with the job")
		if rule.Projects > 0 {
			files += " (--here projects: " + forever(rule.Projects, "") + ")"
		}
		t.Row(which, forever(rule.Jobs, "forever"), most, forever(rule.Output, "with the job"), files)
	}
	if !slices.ContainsFunc(r.Rules, func(r service.RetentionRule) bool { return r.Specificity() == 0 && r.Jobs > 0 }) {
		t.Row("runners, and history of new kinds (built in)", forever(jobs.DefaultHistory, ""), "no limit", "with the job", "with the job")
	}
	if len(r.Rules) == 0 {
		t.Row("all", "forever", "no limit", "with the job", "with the job")
	}
	t.Row("actions", forever(r.Actions, "forever"), "", "", "")
	if len(r.Pinned) > 0 {
		t.Row("pinned", fmt.Sprintf("%d jobs", len(r.Pinned)), "", "", "")
	}
	return t
}
