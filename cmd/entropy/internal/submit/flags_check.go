package submit

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
)

// timeLimit is the value of --time: a duration with a unit, or [D-]H:MM:SS.
type timeLimit time.Duration

var clockLimit = lazyregexp.New(`^([0-9]+-)?[0-9]+:[0-5][0-9]:[0-5][0-9]$`)

// String implements pflag.Value.
func (d *timeLimit) String() string {
	if *d == 0 {
		return "0" // the help then shows no default
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (d *timeLimit) Type() string { return "duration" }

// Set implements pflag.Value.
func (d *timeLimit) Set(s string) error {
	if n, err := strconv.ParseFloat(s, 64); err == nil && n != 0 {
		return errors.New("a unit is required, as in " + s + "m for minutes or " + s + "s for seconds")
	}
	parse := core.ParseDuration
	if clockLimit().MatchString(s) {
		parse = slurm.ParseLimit
	}
	limit, err := parse(s)
	if err != nil || limit < 0 {
		return errors.New("write a duration such as 90m or 2h, or H:MM:SS such as 1:30:00")
	}
	*d = timeLimit(limit)
	return nil
}

// checkWorker rejects a --worker that the job would wait for forever. The name is not
// checked if the user cannot list the workers.
func (f *Flags) checkWorker(ctx context.Context, a *cli.App, spec *entropy.JobSpec) error {
	if f.worker == "" {
		return nil
	}
	if n := spec.Nodes; n != nil && n.Fewest() > 1 && !n.Share {
		return cli.Usagef("--worker selects one worker, but the job needs %d nodes", n.Fewest()).
			WithHint("add --share-hosts, or select workers by label with --require KEY=VALUE")
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	workers, unlisted := service.Workers(ctx)
	names := make([]string, len(workers))
	for i := range workers {
		names[i] = string(workers[i].ID)
	}
	if unlisted != nil || slices.Contains(names, f.worker) {
		return nil
	}
	unknown := entropy.Errorf(entropy.CodeNotFound, "worker %q not found", f.worker)
	if near := spelling.Closest(f.worker, names); near != "" {
		return unknown.WithHint("did you mean --worker %s?", near)
	}
	return unknown.WithHint("list the workers with entropy workers; to wait for one that has not joined yet, use --require %s=%s", jobs.LabelWorker, f.worker)
}
