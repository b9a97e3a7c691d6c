package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const scontrolCommands = "show, update, hold, release, requeue, requeuehold, ping and version"

func scontrolCommand(a *cli.App) *cobra.Command {
	c := newCommand(a, "scontrol COMMAND [ARG…]", "Show, update, hold, release and requeue jobs", map[string]string{"cluster": "clusters"})
	c.Example = `  scontrol show job 17
  scontrol show config
  scontrol show hostnames 'gpu[01-03]'
  scontrol update JobId=17 TimeLimit=+30
  scontrol requeue 17_3`
	var oneLine bool
	c.Flags().BoolVarP(&oneLine, "oneliner", "o", false, "print each record on one line")
	c.accept("all/a", "clusters/M=", "details/d", "federation", "hide", "local", "quiet/Q", "verbose/v")
	return c.runs(func(ctx context.Context, s *session, args []string) error {
		if len(args) == 0 {
			return errors.New("a command is required; there are " + scontrolCommands)
		}
		switch verb := keyword(args[0], "show", "hold", "uhold", "release", "requeue", "requeuehold", "ping", "version"); {
		case len(args[0]) > 2 && keyword(args[0], "update") != "":
			return s.update(ctx, args[1:])
		case verb == "" || len(args[0]) < 3:
			return fmt.Errorf("the command %q is not supported; there are %s", args[0], scontrolCommands)
		case verb == "show":
			return s.show(ctx, args[1:], oneLine)
		case verb == "version":
			return s.printVersion()
		case verb == "ping":
			if err := s.connect(ctx, func() error { _, err := s.service.Policy(ctx); return err }); err != nil {
				return err
			}
			return s.Printf("Slurmctld(primary) at %s is UP\n", clusterName)
		default:
			return s.control(ctx, verb, args[1:])
		}
	})
}

// control holds, releases or requeues jobs.
func (s *session) control(ctx context.Context, verb string, args []string) error {
	var refs []string
	var named filter
	for _, arg := range args {
		switch key, value, ok := strings.Cut(arg, "="); {
		case !ok:
			refs = append(refs, list(arg)...)
		case keyword(key, "jobid") != "":
			refs = append(refs, list(value)...)
		case keyword(key, "jobname", "name") != "" && len(list(value)) > 0:
			named.names = append(named.names, value)
		default:
			return fmt.Errorf("invalid job %q", arg)
		}
	}
	if len(refs)+len(named.names) == 0 {
		return fmt.Errorf("a job is required, as in scontrol %s 17", verb)
	}
	var chosen selection
	err := s.connect(ctx, func() (err error) {
		if chosen, err = s.choose(ctx, refs); err != nil || len(named.names) == 0 {
			return err
		}
		records, err := s.named(ctx, &named)
		if len(records) == 0 {
			chosen.unknown = append(chosen.unknown, named.names...)
		}
		chosen.records = distinct(append(chosen.records, records...))
		return err
	})
	if err != nil {
		return err
	}
	for _, ref := range chosen.unknown {
		s.fail(fmt.Errorf("job %s: %w", ref, errNoJob))
	}
	finished := func(name string) { s.fail(fmt.Errorf("job %s: %w", name, errFinished)) }
	switch verb {
	case "hold", "uhold":
		return s.change(ctx, entropy.VerbHold, chosen, finished)
	case "release":
		return s.change(ctx, entropy.VerbRelease, chosen, finished)
	}
	return s.requeueAll(ctx, chosen, verb == "requeuehold")
}

// named returns the unfinished jobs that a filter selects.
func (s *session) named(ctx context.Context, f *filter) ([]*record, error) {
	own, err := f.prepare(ctx, s)
	if err != nil {
		return nil, err
	}
	own.States = unfinished
	records, err := s.list(ctx, own)
	return f.apply(records), err
}

// requeueAll requeues the selected jobs. Where a whole array is selected, it requeues every member that is not pending.
func (s *session) requeueAll(ctx context.Context, chosen selection, hold bool) error {
	for id, number := range chosen.arrays {
		var members []*record
		if err := s.connect(ctx, func() (err error) { members, err = s.list(ctx, entropy.JobFilter{Array: id}); return err }); err != nil {
			return err
		}
		if members = slices.DeleteFunc(members, func(r *record) bool { return r.state == pending || r.Version == 0 }); len(members) == 0 {
			s.fail(fmt.Errorf("job %s: %w", number, errPending))
		}
		chosen.records = append(chosen.records, members...)
	}
	records := distinct(chosen.records)
	slices.SortStableFunc(records, compareIDs)
	for _, r := range records {
		op := entropy.NewID()
		if err := s.connect(ctx, func() error { return s.requeue(ctx, r, hold, op) }); retry.Transient(err) {
			return err
		} else if err != nil {
			s.fail(fmt.Errorf("job %s: %w", r.id(), err))
		}
	}
	return nil
}

var errPending = errors.New("Job is pending execution") //nolint:staticcheck,revive // Slurm's wording

// requeue runs a job again. Repeating it with the same operation ID (op) is harmless.
func (s *session) requeue(ctx context.Context, r *record, hold bool, op string) error {
	switch {
	case r.Spec.Retry.NoRetry:
		return errors.New("Requested operation is presently disabled: the job was submitted with --no-requeue") //nolint:staticcheck,revive // Slurm's wording
	case r.state == pending:
		return errPending
	case r.FinishedAt != nil && hold:
		return fmt.Errorf("%w; submit a held copy with entropy clone --hold %s", errFinished, r.id())
	case r.FinishedAt != nil:
		return s.resume(ctx, r, op)
	case hold: // hold first, so that the requeued job cannot start
		if _, err := s.service.Hold(ctx, r.ID, entropy.Operation{ID: op + "-hold"}); err != nil {
			return err
		}
	}
	_, err := s.service.Requeue(ctx, r.ID, entropy.Operation{ID: op})
	return err
}

// resume runs a finished job again as a new one. As in a shared directory, that finds the files of the old one.
func (s *session) resume(ctx context.Context, r *record, op string) error {
	inCopy := shipped.Continues(&r.Spec) && r.FilesDeletedAt == nil && !ranInPlace(r.Job)
	request := entropy.BulkRequest{Verb: entropy.VerbRetry, IDs: []entropy.JobID{r.ID}, Resume: inCopy, Operation: entropy.Operation{ID: op}}
	reply, err := s.service.Bulk(ctx, request)
	if err != nil || len(reply.Items) == 0 {
		return err
	}
	if err := reply.Items[0].Err(); err != nil {
		return err
	}
	again := cli.RefOf(ctx, s.service, reply.Items[0].New)
	if s.notef("job %s has finished and its number cannot be reused; it runs again as job %s", r.id(), again); inCopy {
		s.notef("it has the files that job %s left, without later changes by you or other jobs; get its results with: entropy fetch %s", r.id(), again)
	}
	return nil
}
