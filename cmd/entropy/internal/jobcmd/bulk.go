package jobcmd

import (
	"context"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// selectFlags holds the flags that select jobs by attribute instead of by ID.
type selectFlags struct {
	states, labels []string
	filter         entropy.JobFilter
	array          string
	tree           string
	yes            bool
}

func (f *selectFlags) register(c *cobra.Command) {
	s := c.Flags()
	s.StringSliceVar(&f.states, "state", nil, "select jobs in these `STATES` (default: every state that the command applies to)")
	s.StringVar(&f.filter.Queue, "queue", "", "select jobs in this `QUEUE`")
	s.StringVar(&f.filter.Tenant, "tenant", "", "select jobs of this `TENANT`")
	s.StringVar(&f.filter.Name, "name", "", "select jobs with this `NAME`")
	s.StringVar(&f.array, "array", "", "select the members of the array `JOB`")
	s.StringVar(&f.tree, "tree", "", "select the descendants of the actor `JOB`")
	s.StringArrayVar(&f.labels, "label", nil, "select jobs with the label `KEY=VALUE` (repeatable)")
	s.BoolVar(&f.yes, "yes", false, "apply the change to the selected jobs; without it they are only counted")
}

// given parses the flags and reports whether any selection flag is set.
func (f *selectFlags) given() (given bool, err error) {
	if f.filter.States, err = jobStates(f.states); err != nil {
		return false, err
	}
	if f.filter.Labels, err = cli.KeyValues("label", f.labels); err != nil {
		return false, err
	}
	given = len(f.states) > 0 || len(f.labels) > 0 || f.filter.Queue != "" || f.filter.Tenant != "" || f.filter.Name != "" || f.array != "" || f.tree != ""
	return given, nil
}

// appendNumbers appends the job numbers of a list such as 6-9,14.
func appendNumbers(numbers []uint64, list string) ([]uint64, error) {
	for part := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseUint(from, 10, 63)
		last, err2 := strconv.ParseUint(to, 10, 63)
		if err1 != nil || err2 != nil || last < first || last-first+uint64(len(numbers)) >= entropy.MaxBatch {
			return nil, cli.Usagef("give at most %d job numbers, in a form such as 6-9,14", entropy.MaxBatch)
		}
		for n := first; n <= last; n++ {
			numbers = append(numbers, n)
		}
	}
	return numbers, nil
}

// changeCommand sets up c as a command that changes jobs, such as cancel or hold. If the user gives jobs as arguments,
// the command passes them to the callback. If the user selects jobs with flags, it sends r as a bulk request for those
// jobs.
func changeCommand(a *cli.App, c *cobra.Command, r *entropy.BulkRequest, named func(ctx context.Context, args []string) error) *cobra.Command {
	var f selectFlags
	f.register(c)
	c.Args = cobra.ArbitraryArgs
	c.Long += cli.RefsHelp + "\nA \"-\" reads jobs from standard input, one per line. Or select jobs with flags and add --yes."
	return a.Command(c, func(ctx context.Context, args []string) error {
		selected, err := f.given()
		switch selected = selected || len(r.Failed) > 0 || r.Filter.User != ""; {
		case err != nil:
			return err
		case selected && len(args) > 0:
			return cli.Usagef("job arguments cannot be combined with flags that select jobs")
		case !selected && len(args) == 0:
			return cli.UsageError{Err: cli.Usagef("a job ID is required").
				WithHint("give job IDs, numbers or names, or select jobs with flags such as --queue night --yes"), Command: c}
		case f.yes && !selected:
			return cli.Usagef("--yes applies only to jobs selected by flags such as --queue")
		case selected:
			if f.array != "" {
				if _, f.filter.Array, err = cli.ConnectJob(ctx, a, f.array); err != nil {
					return err
				}
			}
			if f.tree != "" {
				if f.filter.Ancestor, err = connectTree(ctx, a, f.tree); err != nil {
					return err
				}
			}
			f.filter.User = r.Filter.User // only cancel has this flag
			r.Filter = f.filter
			return bulk(ctx, a, r, f.yes)
		}
		return named(ctx, args)
	})
}

// bulk sends a bulk request page by page, or only counts the matches if the "do" argument is false. During an outage it
// retries each page; the request's operation ID makes the retries idempotent. The first error sets the exit code.
func bulk(ctx context.Context, a *cli.App, r *entropy.BulkRequest, do bool) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	p := a.NewPatience(cli.SendPatience)
	r.Operation.ID = entropy.NewID()
	if !do {
		return countSelected(ctx, a, service, r)
	}
	var first error
	total, failed, canceled := 0, 0, map[entropy.JobID]bool{} // the canceled jobs that may be named actors
	noteActors := sync.OnceFunc(func() { noteCanceledSelection(ctx, a, service, r.Filter, canceled) })
	defer noteActors() // also after an error
	for more := true; more; more = r.Filter.Cursor != "" {
		var reply entropy.BulkReply
		err := p.Do(ctx, func() (err error) {
			reply, err = service.Bulk(ctx, *r)
			return err
		})
		if err != nil {
			return err
		}
		if unmade := int(reply.Matched) - len(reply.Items); unmade > 0 && len(r.IDs) == 0 {
			total += unmade
			a.Notef("this includes %d members of large arrays that have not been created yet; they are not listed", unmade)
		}
		for i := range reply.Items {
			total++
			if err := printItem(a, r.Verb, &reply.Items[i]); err != nil {
				return err
			}
			if e := reply.Items[i].Error; e != nil {
				failed++
				if first == nil {
					first = e
				}
			} else if r.Verb == entropy.VerbCancel && r.Filter.NamesActors() {
				canceled[reply.Items[i].ID] = true
			}
		}
		if noteRetriedCopies(ctx, a, service, r, reply.Items); r.Dependents {
			warnOfStaleDependents(ctx, a, service, reply.Items)
		}
		r.Filter.Cursor = reply.Next
	}
	if noteActors(); failed > 1 {
		a.Notef("could not %s %d of %d jobs; the first error:", r.Verb, failed, total)
	}
	if total == 0 && len(r.Failed) > 0 {
		a.Notef("all of these jobs have already been retried; if the retries failed too, find them with: entropy jobs --state failed")
	} else if total == 0 {
		a.Notef("no jobs match")
	}
	return first
}

func countSelected(ctx context.Context, a *cli.App, service cli.Client, r *entropy.BulkRequest) error {
	r.DryRun = true
	reply, err := cli.Patiently(ctx, a, func() (entropy.BulkReply, error) { return service.Bulk(ctx, *r) })
	if err != nil {
		return err
	}
	return a.One(reply, func() error {
		for _, it := range reply.Items {
			if it.Error != nil {
				a.Notef("%s: %s", it.ID, cli.Printable(it.Error.Message))
			}
		}
		if reply.Matched > 0 {
			a.Notef("nothing was changed; repeat the command with --yes to %s them", r.Verb)
		}
		if reply.Matched == 1 {
			return a.Printf("1 job is selected\n")
		}
		return a.Printf("%d jobs are selected\n", reply.Matched)
	})
}

// printItem prints the result for one job. In text output, errors go to stderr.
func printItem(a *cli.App, verb entropy.Verb, it *jobs.BulkItem) error {
	if a.Global.Output != cli.OutputText {
		return a.WriteLine(it)
	}
	switch {
	case it.Error != nil:
		a.Notef("%s: %s", it.ID, cli.Printable(it.Error.Message))
		return nil
	case verb == entropy.VerbRetry:
		return a.Printf("%s\n", it.New)
	case verb == entropy.VerbCancel && !it.State.Terminal():
		return a.Printf("%s  cancel requested\n", it.ID)
	}
	return a.Printf("%s  %s\n", it.ID, it.State)
}
