package slurmcmd

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/shell"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

const srunLong = `Run a command as Slurm's srun does. Inside a batch job, srun starts tasks on the job's
nodes. Outside one, it is entropy run on one worker, in the current directory and with
your environment. See docs/jobs/slurm.md.`

// stepOptions are forwarded to a second srun, which runs inside the submitted job and starts its tasks. plainOptions
// are accepted and need no translation.
var (
	stepOptions  = strings.Fields("distribution error gpu-bind input kill-on-bad-exit label mpi open-mode output unbuffered wait")
	plainOptions = strings.Fields("exact overlap preserve-env pty")
)

// srunCommand returns Slurm's srun, for use outside a job.
func srunCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "srun [OPTION…] COMMAND [ARG…]", Short: "Run a command with Slurm's options", Long: srunLong}
	return slurmCommand(a, c, slurm.Srun(), func(ctx context.Context, o slurm.Options, args []string) error {
		if len(args) == 0 {
			return cli.Usagef("srun needs a command")
		}
		b := &batchJob{a: a, given: slurm.Options{}, brief: true}
		defer b.script.Close()
		if err := b.prepareCommand(ctx, o, args); err != nil {
			return err
		}
		tty := o.Has("pty")
		if err := jobcmd.AddConsole(a, &b.sub.Spec, tty); err != nil {
			return err
		}
		if err := b.deliver(ctx); err != nil {
			if service, cerr := a.Connect(); ctx.Err() != nil && cerr == nil { // the job may have been accepted anyway
				jobcmd.Abandon(a, service, b.sub.ID)
			}
			return err
		}
		if o.Has("test-only") {
			return nil
		}
		ended := jobcmd.Attend(ctx, a, b.service, b.id, tty, true)
		ctx = context.WithoutCancel(ctx)
		j, err := b.service.Job(ctx, b.id)
		if err == nil && j.State.Terminal() {
			err = b.fetchShipped(ctx, j)
		}
		if err != nil && shipped.Is(&b.sub.Spec) {
			return errors.Join(err, cli.Usagef("the job's files were not fetched; try entropy fetch %s", b.ref))
		}
		return ended
	})
}

// prepareCommand builds a batch job whose script runs the command, and whose output is not redirected.
func (b *batchJob) prepareCommand(ctx context.Context, o slurm.Options, args []string) error {
	shape, err := o.Shape()
	if err == nil {
		err = o.CheckStep("", shape.Tasks)
	}
	if err != nil {
		return cli.Usagef("%v", err)
	}
	if shape.Nodes > 1 {
		return cli.Usagef("outside a job, srun uses one node; for several, run it in a job: sbatch -N %d --wait --wrap 'srun COMMAND'", shape.Nodes)
	}
	step := ""
	for _, name := range o.Names() {
		switch why := submit.UnusableForSbatch(name); {
		case slices.Contains(stepOptions, name) && o[name] == "":
			step += " --" + name
		case slices.Contains(stepOptions, name):
			step += " " + shell.Words("--"+name+"="+o[name])
		case slices.Contains(plainOptions, name):
		case why != "" && name != "cpu-bind": // the warning for --cpu-bind depends on its value
			b.a.Remarkf("--%s is ignored (%s)", name, why)
		default:
			b.given[name] = o[name]
		}
	}
	exports := `SLURM_NTASKS="${SLURM_NTASKS:-1}"`
	if step != "" || shape.Tasks > 1 || o.Has("signal") { // --signal reaches only job steps
		if o.Has("pty") {
			step += " --pty --input=0 --unbuffered"
		}
		step = " srun" + step + " --"
	} else { // without an inner srun, the command itself is step 0
		exports += " SLURM_STEP_ID=0 SLURM_STEPID=0"
	}
	b.text = []byte("#!/bin/sh\nexport " + exports + "\nexec" + step + ` "$@"` + "\n")
	b.given.Override(slurm.Options{"output": "/dev/stdout", "error": "/dev/stderr", "no-requeue": ""})
	if err := b.prepare(ctx, "srun", filepath.Base(args[0]), args); err != nil {
		return err
	}
	b.sub.Spec.Grace = 0 // use the short default, because the user is waiting
	return nil
}
