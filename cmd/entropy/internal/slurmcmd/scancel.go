package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// scancel holds the options of the scancel command.
type scancel struct {
	filter
	stateWords                  []string
	signal                      string
	batch, full, quiet, verbose bool
}

func scancelCommand(a *cli.App) *cobra.Command {
	c := newCommand(a, "scancel [JOB…]", "Cancel or signal jobs", map[string]string{"jobname": "name", "cluster": "clusters"})
	o := scancel{certain: true}
	s := c.Flags()
	s.StringArrayVarP(&o.users, "user", "u", nil, "only jobs of this `USER`")
	s.BoolVar(&o.me, "me", false, "only your jobs")
	s.StringArrayVarP(&o.names, "name", "n", nil, "only jobs with this `NAME`")
	s.StringArrayVarP(&o.stateWords, "state", "t", nil, "only jobs in this `STATE`: PENDING or RUNNING")
	s.StringArrayVarP(&o.partitions, "partition", "p", nil, "only jobs in this `QUEUE`")
	s.StringArrayVarP(&o.accounts, "account", "A", nil, "only jobs of this `TENANT`")
	s.StringArrayVarP(&o.nodes, "nodelist", "w", nil, "only jobs on these `WORKERS`")
	s.StringVarP(&o.signal, "signal", "s", "", "send `SIGNAL` to the tasks that srun started, instead of canceling")
	s.BoolVarP(&o.batch, "batch", "b", false, "send the signal to the script instead")
	s.BoolVarP(&o.full, "full", "f", false, "send the signal to both the script and the tasks")
	s.BoolVarP(&o.quiet, "quiet", "Q", false, "do not report jobs that are unknown or have ended")
	s.BoolVarP(&o.verbose, "verbose", "v", false, "also report jobs that have already ended")
	c.accept("clusters/M=", "ctld", "hurry/H")
	return c.runs(o.run)
}

// filtered reports whether an option selects jobs.
func (o *scancel) filtered() bool {
	return o.me || len(list(slices.Concat(o.users, o.names, o.stateWords, o.partitions, o.accounts, o.nodes)...)) > 0
}

func (o *scancel) readOptions(refs []string) (err error) {
	// An empty value, as from an unset shell variable, must not select all jobs.
	if slices.ContainsFunc(slices.Concat(o.users, o.names, o.stateWords, o.partitions, o.accounts, o.nodes), func(v string) bool { return len(list(v)) == 0 }) {
		return errors.New("an option that selects jobs has an empty value")
	}
	if len(refs) == 0 && !o.filtered() {
		return errors.New("no job was given: name jobs, or select them with --me, --user, --name, --state or --partition")
	}
	if n, err := strconv.Atoi(o.signal); err == nil && cli.SignalName(n) != "" {
		o.signal = strings.TrimPrefix(cli.SignalName(n), "SIG")
	}
	if o.signal != "" {
		if o.signal, err = jobs.ParseSignal(o.signal); err != nil {
			return err
		}
	}
	if o.signal == "SIGKILL" { // Slurm cancels the job
		o.signal = ""
	}
	o.states, err = parseStates(list(o.stateWords...))
	return err
}

func (o *scancel) run(ctx context.Context, s *session, args []string) error {
	refs := list(args...)
	if err := o.readOptions(refs); err != nil {
		return err
	}
	if len(args) > 0 && len(refs) == 0 {
		return errors.New("the job ID is empty")
	}
	var chosen selection
	if err := s.connect(ctx, func() (err error) { chosen, err = o.choose(ctx, s, refs); return err }); err != nil {
		return err
	}
	for _, ref := range chosen.unknown {
		switch {
		case !slurmID().MatchString(ref), o.signal != "" && !o.quiet:
			s.fail(fmt.Errorf("job %s: %w", ref, errNoJob))
		case !o.quiet: // Slurm exits with 0, and tools rely on that
			s.notef("job %s: %v", ref, errNoJob)
		}
	}
	if o.signal != "" {
		return o.sendSignals(ctx, s, chosen.records, len(refs) > 0)
	}
	return s.change(ctx, entropy.VerbCancel, chosen, func(name string) {
		if o.verbose {
			s.notef("job %s: %v", name, errFinished)
		}
	})
}

// choose returns the jobs that the arguments and the options select.
func (o *scancel) choose(ctx context.Context, s *session, refs []string) (chosen selection, err error) {
	if o.signal == "" && !o.filtered() {
		return s.choose(ctx, refs)
	}
	own, err := o.prepare(ctx, s)
	if own.States = unfinished; err == nil && len(refs) == 0 {
		chosen.records, err = s.list(ctx, own)
	} else if err == nil {
		chosen.records, chosen.unknown, err = s.findAll(ctx, refs, unfinished)
	}
	chosen.records = o.apply(chosen.records)
	if len(refs) == 0 && len(o.states) == 0 && len(o.nodes) == 0 && o.signal == "" { // filters such as --user and --name apply to whole arrays
		chosen.widenToArrays()
	}
	return chosen, err
}

// sendSignals signals the running jobs. It is an error if a job that was named is not running.
func (o *scancel) sendSignals(ctx context.Context, s *session, records []*record, named bool) error {
	for _, r := range records {
		if r.State != entropy.Running {
			if named && r.single && (!o.quiet || r.state == pending) {
				s.fail(fmt.Errorf("job %s is %s; only a running job can be signaled", r.id(), r.state.name))
			}
			continue
		}
		toSteps := []bool{!o.batch && r.Spec.Batch != nil}
		if o.full && r.Spec.Batch != nil {
			toSteps = []bool{true, false}
		}
		for _, steps := range toSteps {
			if err := s.service.Signal(ctx, r.ID, jobs.SignalRequest{Signal: o.signal, Steps: steps}); err != nil {
				s.fail(fmt.Errorf("job %s: %w", r.id(), err))
			}
		}
	}
	return nil
}
