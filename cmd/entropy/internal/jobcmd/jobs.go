package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
)

type jobsFlags struct {
	states, labels []string
	array, since   string
	parent, tree   string
	quiet, here    bool
	filter         entropy.JobFilter
	given          *pflag.FlagSet
}

func (f *jobsFlags) register(s *pflag.FlagSet) {
	f.given = s
	s.StringSliceVar(&f.states, "state", nil, "list only jobs in these `STATES`, separated by commas")
	s.StringVar(&f.filter.Queue, "queue", "", "list only jobs in this `QUEUE`")
	s.StringVar(&f.filter.Tenant, "tenant", "", "list only jobs of this `TENANT`")
	s.StringVar(&f.filter.User, "user", "", "list only jobs submitted by this `USER`")
	s.StringVar(&f.since, "since", "", "list only jobs submitted since `TIME`: a duration such as 2h, today, yesterday, or a date and time")
	s.StringVar(&f.filter.Name, "name", "", "list only jobs with this `NAME`")
	s.StringVar(&f.filter.Search, "search", "", "list only jobs with all these `WORDS` in their ID, name, command, handler, image, queue, tenant, "+
		"labels (KEY=VALUE), dependencies' IDs or, while unfinished, worker; parameters and variables are not searched")
	s.BoolVar(&f.here, "here", false, "list only jobs of --here, sbatch or --cwd that start in the current directory or below it")
	s.StringVar(&f.array, "array", "", "list only the members of the array `JOB`")
	s.StringVar(&f.parent, "parent", "", "list only the jobs that `JOB` submitted")
	s.StringVar(&f.tree, "tree", "", "list only the descendants of the actor `JOB`, each below its parent")
	s.StringArrayVar(&f.labels, "label", nil, "list only jobs with the label `KEY=VALUE` (repeatable)")
	s.IntVar(&f.filter.Limit, "limit", 100, "list at most `N` jobs, up to 1000")
	s.StringVar(&f.filter.Cursor, "cursor", "", "continue from the `CURSOR` that the previous page printed")
	s.BoolVarP(&f.quiet, "quiet", "q", false, "print only job IDs, one per line; without --limit or --cursor, those of all matches")
}

const jobsLong = `List jobs, newest first.

On a terminal, running work comes first, and an array with its retries is one row; --array
lists its members and their parameters. In a pipe or as JSON, each member is a row. A member
that was retried appears as its latest run; --original also lists the earlier ones.

Unfinished named actors are listed only with --label entropy.kind=KIND or --name KIND/NAME.
A job named KIND/ is a runner, which runs their turns.

--array with --table shows the results of a sweep: each member's parameters, state, duration
and last line of output. If that line is a JSON object or has name=value pairs, its numbers
become columns. The table has every member unless you give --limit.`

func jobsCommand(a *cli.App) *cobra.Command {
	var f jobsFlags
	var t tableFlags
	c := &cobra.Command{
		Use:   "jobs",
		Short: "List jobs, newest first",
		Long:  jobsLong,
		Example: `  entropy jobs --state running,lost
  entropy jobs --user alice --since 2h
  entropy jobs --here --state failed
  entropy jobs --label team=vision -o jsonl
  entropy jobs --name train -q | entropy wait -
  entropy jobs --array sweep --sort -accuracy --limit 5
  entropy jobs --array sweep -o csv > sweep.csv`,
		Args: cli.Argument(0, 0, ""),
	}
	f.register(c.Flags())
	t.register(c)
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, _ []string) error {
		switch table, err := t.resolve(a); {
		case err != nil:
			return err
		case table:
			return printTable(ctx, a, f, t)
		}
		return listJobs(ctx, a, f)
	})
}

func psCommand(a *cli.App) *cobra.Command {
	var f jobsFlags
	var all bool
	c := &cobra.Command{
		Use:   "ps",
		Short: "List unfinished jobs",
		Long: "List the jobs that have not finished. It has the filters and the output of entropy jobs,\n" +
			"so it omits named actors unless you pass --label entropy.kind=KIND.",
		Args: cli.Argument(0, 0, ""),
	}
	f.register(c.Flags())
	c.Flags().BoolVarP(&all, "all", "a", false, "list finished jobs too")
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, _ []string) error {
		if !all && len(f.states) == 0 {
			for _, s := range entropy.States {
				if !s.Terminal() {
					f.states = append(f.states, string(s))
				}
			}
		}
		return listJobs(ctx, a, f)
	})
}

// parse validates the flags and fills in f.filter, except for its Array field.
func (f *jobsFlags) parse(a *cli.App) (err error) {
	switch {
	case f.filter.Limit < 1 || f.filter.Limit > entropy.MaxBatch:
		return cli.Usagef("--limit must be between 1 and %d, not %d", entropy.MaxBatch, f.filter.Limit)
	case f.quiet && a.Global.Output != cli.OutputText:
		return cli.Usagef("--quiet cannot be combined with JSON output")
	}
	if f.filter.States, err = jobStates(f.states); err != nil {
		return err
	}
	if f.filter.Labels, err = cli.KeyValues("label", f.labels); err != nil {
		return err
	}
	if f.here {
		dir, err := submit.CurrentDir()
		if err != nil {
			return err
		}
		f.filter.Dir = submit.WorkerPath(dir)
	}
	return cli.ReadPast("since", f.since, a.Now(), &f.filter.Since)
}

func listJobs(ctx context.Context, a *cli.App, f jobsFlags) error {
	if err := f.parse(a); err != nil {
		return err
	}
	service, err := a.Connect()
	if err == nil && f.array != "" {
		f.filter.Array, err = a.ResolveJob(ctx, service, f.array)
	}
	if err == nil {
		err = resolveFamily(ctx, a, service, &f.filter, f.parent, f.tree)
	}
	if err != nil {
		return err
	}
	f.filter.OmitEnv = a.Global.Output == cli.OutputText && (f.array == "" || f.quiet) // a member's variables hold its parameters
	switch {
	case f.quiet && !f.given.Changed("limit") && f.filter.Cursor == "":
		return printAllIDs(ctx, a, service, f.filter)
	case !f.quiet && f.tree == "" && a.Global.Output == cli.OutputText && cli.IsTerminal(a.Stdout):
		return drawRows(ctx, a, service, f.filter)
	}
	page, err := service.Jobs(ctx, f.filter)
	if err != nil {
		return err
	}
	err = cli.List(a, page.Jobs, func(jobs []*entropy.Job) *cli.Table {
		if f.quiet {
			return idTable(jobs)
		}
		if f.tree != "" {
			return treeTable(jobs, a.Now())
		}
		return jobTable(jobs, a.Now(), f.parent == "")
	})
	if err == nil && page.Next != "" {
		noteCut(a, page)
	}
	return err
}

// printAllIDs prints the ID of every match, or nothing if it fails, so that a pipe never gets part of the list.
func printAllIDs(ctx context.Context, a *cli.App, service cli.Client, filter entropy.JobFilter) error {
	var ids strings.Builder
	members := make(map[entropy.JobID]int)
	filter.Limit = entropy.MaxBatch
	for more := true; more; more = filter.Cursor != "" {
		page, err := service.Jobs(ctx, filter)
		if err != nil {
			return err
		}
		for _, j := range page.Jobs {
			ids.WriteString(string(j.ID) + "\n")
			if m := j.Spec.Array; m != nil {
				members[m.Of]++
			}
		}
		filter.Cursor = page.Next
	}
	// A large array creates its members gradually. If all of them match, its own ID stands for the uncreated ones.
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if members[id] < jobs.ArrayPiece {
			continue
		}
		switch partial, err := hasUncreated(ctx, service, id, members[id]); {
		case err != nil:
			return err
		case partial && len(filter.States) == 0 && filter.Search == "":
			ids.WriteString(string(id) + "\n")
		case partial:
			a.Notef("warning: only the members of array %s that have been created so far are listed", id)
		}
	}
	_, err := io.WriteString(a.Stdout, ids.String())
	return err
}

// hasUncreated reports whether a listing with n members of an array may lack some because they did not exist yet.
func hasUncreated(ctx context.Context, service cli.Client, array entropy.JobID, n int) (bool, error) {
	j, err := service.Job(ctx, array)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return false, nil
	}
	return err == nil && j.Array != nil && j.Array.Count > max(n, jobs.MaxArray) && (!j.State.Terminal() || j.Array.States[entropy.Canceled] > 0), err
}

func idTable(jobs []*entropy.Job) *cli.Table {
	t := new(cli.Table)
	for _, j := range jobs {
		t.Row(string(j.ID))
	}
	return t
}

// jobColumns is the header for jobRow. The ID comes first because scripts extract it by position.
var jobColumns = []string{"ID", "NUMBER", "STATE", "NAME", "ATTEMPT", "WORKER", "AGE", "TOOK", "COMMAND"}

func jobRow(j *entropy.Job, now time.Time) []string {
	return []string{string(j.ID), numberOf(j), stateOf(j), cli.Shorten(cli.Dash(cli.Printable(j.Spec.Name)), 24), attemptOf(j), cli.Dash(WorkerOf(j)),
		cli.Age(&j.CreatedAt, now), Took(j, now), cli.Shorten(cli.Printable(WorkOf(&j.Spec)), 48)}
}

// jobTable lists jobs. If parents is set and any job has a parent, it adds a PARENT column.
func jobTable(list []*entropy.Job, now time.Time, parents bool) *cli.Table {
	parents = parents && slices.ContainsFunc(list, func(j *entropy.Job) bool { return j.Parent() != "" })
	refs := make(map[entropy.JobID]string, len(list))
	for _, j := range list {
		refs[j.ID] = cli.JobRef(j)
	}
	t := new(cli.Table)
	expected := slices.ContainsFunc(list, func(j *entropy.Job) bool { return j.Expected != nil })
	reported := slices.ContainsFunc(list, func(j *entropy.Job) bool { return j.Progress != nil })
	swept := slices.ContainsFunc(list, func(j *entropy.Job) bool { return len(j.Spec.ParamNames()) > 0 })
	add := func(row []string, values, progress, usual, end, parent string) {
		if swept {
			row = slices.Insert(slices.Clone(row), len(row)-1, cli.Dash(values))
		}
		if reported {
			row = slices.Insert(slices.Clone(row), len(row)-1, cli.Dash(cli.Shorten(cli.Printable(progress), 28)))
		}
		if expected {
			row = slices.Insert(slices.Clone(row), len(row)-1, cli.Dash(usual), cli.Dash(end))
		}
		if parents {
			row = slices.Insert(slices.Clone(row), len(row)-1, parent)
		}
		t.Row(row...)
	}
	add(jobColumns, "PARAMETERS", "PROGRESS", "USUAL", "ENDS", "PARENT")
	for _, j := range list {
		progress := cmp.Or(j.Progress, new(jobs.Progress)).String()
		add(jobRow(j, now), paramsOf(&j.Spec), progress, usualOf(j.Expected), expectedEnd(j.Expected, now),
			cli.Dash(cmp.Or(refs[j.Parent()], string(j.Parent()))))
	}
	return t
}

// numberOf returns a job's number, or "-" if it has none.
func numberOf(j *entropy.Job) string {
	if j.Number == 0 {
		return "-"
	}
	return cli.JobRef(j)
}

// stateOf formats a job's state with a qualifier, such as the failure reason or ",held".
func stateOf(j *entropy.Job) string {
	s := string(j.State)
	switch {
	case j.State == entropy.Failed && j.Reason != "":
		s += "(" + string(j.Reason) + ")"
	case j.State.Terminal():
	case j.CancelRequested:
		s += ",canceling"
	case j.Held || j.Stopped || j.ActorHeld() && j.State != entropy.Running:
		s += ",held"
	case j.Sleeping():
		s += ",sleeping"
	case j.Blocked:
		s += ",waiting"
	case j.Progress != nil && j.Progress.Total > 0:
		s += fmt.Sprintf(",%d%%", j.Progress.Percent())
	}
	for _, n := range noticesOf(j) {
		if j.State == entropy.Running {
			s += "," + n.Kind
		}
	}
	return s
}

func attemptOf(j *entropy.Job) string {
	if j.Attempt == 0 {
		return "-"
	}
	return strconv.Itoa(j.Attempt)
}

// WorkerOf returns the name of the worker to which a job is or was last assigned. For a multi-node job it returns the
// first worker and the number of others, as in "w1 +3". It returns "" if the job was never assigned.
func WorkerOf(j *entropy.Job) string {
	if a := j.LastAttempt(); a != nil && len(a.Members) > 0 {
		return workersOf(a)
	}
	if j.Lease != nil {
		return string(j.Lease.WorkerID)
	}
	if a := j.Summary().LastAttempt(); a != nil { // skips workers that refused the job
		return string(a.WorkerID)
	}
	return ""
}

// Took formats the time from a job's first start until it last ran.
func Took(j *entropy.Job, now time.Time) string {
	if j.StartedAt == nil {
		return "-"
	}
	return cli.Span(j.Elapsed(now))
}

// WorkOf formats the command, image or handler that a job runs.
func WorkOf(s *entropy.JobSpec) string {
	if s.Handler != "" {
		return strings.TrimSpace("handler " + s.Handler + " " + string(s.Payload))
	}
	if s.Image != "" {
		return strings.TrimSpace("image " + s.Image + " " + cli.ShellWords(s.Command))
	}
	return cli.ShellWords(s.Command)
}

// jobStates parses the values of --state.
func jobStates(names []string) ([]entropy.State, error) {
	var states []entropy.State
	for _, n := range names {
		s := entropy.State(n)
		if !slices.Contains(entropy.States, s) {
			return nil, cli.Usagef("unknown state %q in --state", n).WithHint("use one of: %s", joinStates())
		}
		states = append(states, s)
	}
	return states, nil
}

func joinStates() string {
	names := make([]string, len(entropy.States))
	for i, s := range entropy.States {
		names[i] = string(s)
	}
	return strings.Join(names, ", ")
}
