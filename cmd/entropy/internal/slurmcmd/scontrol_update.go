package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// update edits the jobs that JobId names.
func (s *session) update(ctx context.Context, args []string) error {
	var refs, settings []string
	if len(args) > 1 && !strings.Contains(args[0], "=") { // as in "update job 17"
		args = append([]string{args[0] + "=" + args[1]}, args[2:]...)
	}
	for _, arg := range args {
		if key, value, _ := strings.Cut(arg, "="); len(key) > 2 && keyword(key, "jobid") != "" {
			refs = append(refs, list(value)...)
		} else {
			settings = append(settings, arg)
		}
	}
	if len(refs) == 0 || len(settings) == 0 {
		return errors.New("update changes only jobs, as in JobId=17 TimeLimit=8:00:00; for a node, see entropy worker drain NAME")
	}
	var chosen selection
	if err := s.connect(ctx, func() (err error) { chosen, err = s.choose(ctx, refs); return err }); err != nil {
		return err
	}
	for _, ref := range chosen.unknown {
		s.fail(fmt.Errorf("job %s: %w", ref, errNoJob))
	}
	ids := slices.Sorted(maps.Keys(chosen.arrays))
	for _, r := range chosen.records {
		ids = append(ids, r.ID)
	}
	for _, id := range ids {
		if err := s.updateJob(ctx, id, settings); err != nil {
			s.fail(err)
		}
	}
	return nil
}

func (s *session) updateJob(ctx context.Context, id entropy.JobID, settings []string) error {
	var j *entropy.Job
	if err := s.connect(ctx, func() (err error) { j, err = s.service.Job(ctx, id); return err }); err != nil {
		return err
	}
	r := entropy.EditRequest{Operation: entropy.Operation{ID: entropy.NewID()}}
	for _, setting := range settings {
		if err := addSetting(&r, &j.Spec, setting); err != nil {
			return fmt.Errorf("cannot update %q: %w", setting, err)
		}
	}
	var result jobs.EditResult
	err := s.connect(ctx, func() (err error) { result, err = s.service.Edit(ctx, id, r); return err })
	if err == nil && len(result.Problems) > 0 {
		return errors.New(strings.Join(result.Problems, "; "))
	}
	return err
}

// addSetting adds one KEY=VALUE of scontrol update to an edit.
func addSetting(r *entropy.EditRequest, old *entropy.JobSpec, setting string) error {
	key, value, _ := strings.Cut(strings.NewReplacer("+=", "=+", "-=", "=-").Replace(setting), "=")
	name := keyword(key, "timelimit", "jobname", "name", "partition", "minmemorynode", "arraytaskthrottle")
	if key == "" || name != "" && value == "" {
		return errors.New("write KEY=VALUE")
	}
	switch set := &r.Change.Set; name {
	case "timelimit":
		return setTimeLimit(&r.Change, old.RunTimeout, value)
	case "jobname", "name":
		set.Name = value
	case "partition":
		set.Queue = value
	case "minmemorynode":
		mib, err := slurm.ParseSize(value)
		if err == nil && mib >= 1<<32 {
			return errors.New("the amount is too large")
		}
		set.Resources = entropy.Resources{jobs.ResourceMemory: entropy.Bytes(mib << 20)}
		return err
	case "arraytaskthrottle":
		n, err := strconv.Atoi(value)
		if r.MaxRunning = &n; err != nil {
			return errors.New("the value must be a whole number")
		}
	default:
		return errors.New("the supported keys are TimeLimit, JobName, Partition, MinMemoryNode and ArrayTaskThrottle; for more, see entropy edit --help")
	}
	return nil
}

// setTimeLimit reads a time limit. A leading + or - makes it relative to the old one.
func setTimeLimit(c *entropy.SpecChange, old entropy.Duration, value string) error {
	sign := map[byte]entropy.Duration{'+': 1, '-': -1}[value[0]]
	if sign != 0 {
		value = value[1:]
	}
	d, err := slurm.ParseLimit(value)
	switch limit := entropy.Duration(d); {
	case err != nil:
		return err
	case sign == 0:
		c.Set.RunTimeout, c.Clear = limit, []string{"run_timeout"}
	case old == 0:
		return errors.New("the job has no time limit")
	case old+sign*limit <= 0:
		return errors.New("no time would be left")
	default:
		c.Set.RunTimeout = old + sign*limit
	}
	return nil
}
