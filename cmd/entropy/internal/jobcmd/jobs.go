package jobcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

type jobsFlags struct {
	states []string
	labels []string
	filter entropy.JobFilter
}

func jobsCommand(a *cli.App) *cobra.Command {
	var f jobsFlags
	c := &cobra.Command{
		Use:   "jobs",
		Short: "List jobs, newest first",
		Example: `  entropy jobs --state running,lost
  entropy jobs --label team=vision -o jsonl`,
		Args: cli.Argument(0, 0, ""),
	}
	s := c.Flags()
	s.StringSliceVar(&f.states, "state", nil, "only these `STATES`, separated by commas")
	s.StringVar(&f.filter.Queue, "queue", "", "only this `QUEUE`")
	s.StringVar(&f.filter.Tenant, "tenant", "", "only this `TENANT`")
	s.StringVar(&f.filter.Name, "name", "", "only jobs of this `NAME`")
	s.StringVar(&f.filter.Search, "search", "", "only jobs in which these `WORDS` are found: in the ID, name, command, queue, tenant, a label KEY=VALUE or the worker")
	s.StringVar((*string)(&f.filter.Array), "array", "", "only the members of this array, by its `ID`")
	s.StringArrayVar(&f.labels, "label", nil, "only jobs with this label `KEY=VALUE` (repeatable)")
	s.IntVar(&f.filter.Limit, "limit", 100, "at most this many, up to 1000")
	s.StringVar(&f.filter.Cursor, "cursor", "", "continue after the page that named this `CURSOR`")
	return a.Command(c, func(ctx context.Context, _ []string) error { return jobs(ctx, a, f) })
}

func jobs(ctx context.Context, a *cli.App, f jobsFlags) (err error) {
	if f.filter.Limit < 1 || f.filter.Limit > entropy.MaxBatch {
		return cli.Usagef("--limit is %d", f.filter.Limit).WithHint("it is from 1 to %d", entropy.MaxBatch)
	}
	if f.filter.States, err = jobStates(f.states); err != nil {
		return err
	}
	if f.filter.Labels, err = cli.KeyValues("label", f.labels); err != nil {
		return err
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	page, err := service.Jobs(ctx, f.filter)
	if err != nil {
		return err
	}
	now := a.Now()
	err = cli.List(a, page.Jobs, func(jobs []*entropy.Job) *cli.Table { return jobTable(jobs, now) })
	if err == nil && page.Next != "" {
		a.Notef("there are more: entropy jobs --cursor %s", cli.Printable(page.Next))
	}
	return err
}

func jobTable(jobs []*entropy.Job, now time.Time) *cli.Table {
	t := new(cli.Table)
	t.Row("ID", "STATE", "NAME", "ATTEMPT", "WORKER", "AGE", "TOOK", "COMMAND")
	for _, j := range jobs {
		t.Row(string(j.ID), stateOf(j), cli.Shorten(cli.Dash(cli.Printable(j.Spec.Name)), 24), attemptOf(j), cli.Dash(WorkerOf(j)),
			cli.Age(&j.CreatedAt, now), Took(j, now), cli.Shorten(cli.Printable(WorkOf(&j.Spec)), 48))
	}
	return t
}

// stateOf writes the state of a job with what explains it.
func stateOf(j *entropy.Job) string {
	s := string(j.State)
	switch {
	case j.State == entropy.Failed && j.Reason != "":
		s += "(" + string(j.Reason) + ")"
	case j.State.Terminal():
	case j.CancelRequested:
		s += ",canceling"
	case j.Held:
		s += ",held"
	case j.Blocked:
		s += ",waiting"
	case j.Progress != nil && j.Progress.Total > 0:
		s += fmt.Sprintf(",%d%%", j.Progress.Percent())
	}
	return s
}

func attemptOf(j *entropy.Job) string {
	if j.Attempt == 0 {
		return "-"
	}
	return strconv.Itoa(j.Attempt)
}

// WorkerOf returns the worker that has or last had a job, or all workers of a
// multi-node job. It returns "" if the job was never assigned.
func WorkerOf(j *entropy.Job) string {
	if a := j.LastAttempt(); a != nil && len(a.Members) > 0 {
		return workersOf(a)
	}
	if j.Lease != nil {
		return string(j.Lease.WorkerID)
	}
	if a := j.LastAttempt(); a != nil {
		return string(a.WorkerID)
	}
	return ""
}

// Took is the time between a job's first start and its end, or until now.
func Took(j *entropy.Job, now time.Time) string {
	switch {
	case j.StartedAt == nil:
		return "-"
	case j.FinishedAt != nil:
		return cli.Span(max(0, j.FinishedAt.Sub(*j.StartedAt)))
	}
	return cli.Span(max(0, now.Sub(*j.StartedAt)))
}

// WorkOf writes what a job runs.
func WorkOf(s *entropy.JobSpec) string {
	if s.Handler != "" {
		return strings.TrimSpace("handler " + s.Handler + " " + string(s.Payload))
	}
	if s.Image != "" {
		return strings.TrimSpace("image " + s.Image + " " + cli.ShellWords(s.Command))
	}
	return cli.ShellWords(s.Command)
}

// jobStates reads the names of states, separated by commas or given repeatedly.
func jobStates(names []string) ([]entropy.State, error) {
	var states []entropy.State
	for _, n := range names {
		s := entropy.State(n)
		if !slices.Contains(entropy.States, s) {
			return nil, cli.Usagef("--state %q is not a state", n).WithHint("it is one of %s", joinStates())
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
