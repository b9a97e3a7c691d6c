package jobcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const submitLong = `Submit a job: a command that a worker runs without a shell.

With --here, the job runs in the current directory with your environment. If no worker
shares the directory, it runs in a copy, and --wait or entropy fetch brings back the files
that it writes. A program that fails there, or in --cwd, is run again only with
--max-attempts. See entropy run --help and docs/jobs/results.md.

Otherwise the job starts in a new directory that contains only its inputs. If the command is a
local file, such as ./train, it is uploaded too. For the other ways to move files, such as
--project, --input and --artifact, see docs/reference/results.md.

A file on standard input, as in "< input.txt", becomes that of the job. A pipe does not.

submit prints only the ID of the job or array on standard output. It generates the ID
before sending the request, so a request that is repeated after a network error never
creates a second job. --wait waits for the job to finish.

Without "--", the first argument can be a local script that starts with "#!". Header lines
such as "#ENTROPY --gpus 1 --run-timeout 2h" set flags, and the command line overrides
them. #SBATCH and #PBS lines are translated; submit prints the resulting flags and the
options that it ignores.

-f reads a YAML job file with one or more jobs, and submits all of them or none.
See docs/jobs/job-files.md.`

const submitExample = `  entropy submit --here --name train --gpus 1 -- python3 train.py
  entropy wait train && entropy fetch train
  entropy submit --here --wait --setup requirements.txt -- python train.py
  entropy submit -- echo hello
  entropy submit --name nightly --max-attempts 5 --run-timeout 2h -- sh -c 'make && ./bench'
  entropy submit --image docker.io/library/python:3.13 -- python3 -c 'print(1)'
  entropy submit --here --array 0-99 --after prepare -- ./train --fold {}
  entropy submit --here --array 1-10%2 --time 2h -e SEED={} -- ./train
  entropy submit --here --param lr=0.1,0.01 --param seed=1..5 -- ./train --lr {lr} --seed {seed}
  entropy submit ./train.sh --fold 3
  entropy submit -f pipeline.yaml --wait`

// waitFlags controls whether and how long submit waits for its jobs.
type waitFlags struct {
	on      bool
	timeout time.Duration
}

func submitCommand(a *cli.App) *cobra.Command {
	var f submit.Flags
	var file string
	var wait waitFlags
	c := &cobra.Command{
		Use:     "submit [flags] -- ARGV… | SCRIPT [ARG…] | -f FILE",
		Short:   "Submit a job and print its ID",
		Long:    submitLong,
		Example: submitExample,
	}
	s := c.Flags()
	s.SetInterspersed(false) // flags after the job's command are passed to that command
	f.Register(s)
	s.StringVarP(&file, "file", "f", "", "read jobs from the YAML job `FILE` (- for standard input) instead of ARGV")
	s.BoolVar(&wait.on, "wait", false, "wait for the job to finish; exit with 7 if it did not succeed")
	cli.DurationVar(s, &wait.timeout, "wait-timeout", 0, "stop waiting after `DURATION` and exit with 8 (default: no limit)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if wait.timeout != 0 && !wait.on {
			return cli.Usagef("--wait-timeout requires --wait")
		}
		if err := cli.NotNegative(map[string]time.Duration{"wait-timeout": wait.timeout}); err != nil {
			return err
		}
		if file != "" {
			return submitFile(ctx, a, &f, file, wait, args)
		}
		return f.OrScript(a, args, func(f *submit.Flags, argv []string) error { return submitJob(ctx, a, f, wait, argv) })
	})
}

func submitJob(ctx context.Context, a *cli.App, f *submit.Flags, wait waitFlags, args []string) error {
	sub, files, err := submit.Prepare(ctx, a, f, args)
	if err == nil {
		files, err = files.WithStdin(a, &sub.Spec)
	}
	if err != nil {
		return err
	}
	service, result, err := submit.Deliver(ctx, a, sub, files, f.NotBefore)
	if err != nil {
		return err
	}
	err = a.One(result, func() error { return a.Printf("%s\n", result.ID) })
	if err != nil || !wait.on {
		announce(ctx, a, service, result.ID)
		if shipped.IsHere(&sub.Spec) || sub.Spec.Project != nil && cli.IsTerminal(a.Stderr) {
			a.Notef("when the job has ended, get its files with: entropy fetch %s", cli.RefOf(ctx, service, result.ID))
		}
		return err
	}
	o, ref := WaitOptions{timeout: wait.timeout, fetch: shipped.IsHere(&sub.Spec), Quiet: true}, string(result.ID)
	if j, err := service.Job(ctx, result.ID); err == nil { // WaitFor retries, and reports a lasting error
		ref = cli.JobRef(j)
		warnIfUnrunnable(ctx, a, service, j)
	}
	if o.status = "waiting for job " + ref + "; follow its output with: entropy logs -f " + ref; !a.PrintRemarks() {
		a.Notef("%s", o.status)
		o.status = ""
	}
	return WaitFor(ctx, a, service, []entropy.JobID{result.ID}, o)
}

// submitFile submits the jobs of a job file atomically and prints their IDs in file order.
func submitFile(ctx context.Context, a *cli.App, f *submit.Flags, file string, wait waitFlags, args []string) error {
	switch other := f.GivenOption(); {
	case len(args) > 0:
		return cli.Usagef("-f cannot be combined with a command").WithHint("put the command in the job file, as command: [%s]", args[0])
	case other != "":
		return cli.Usagef("--%s cannot be combined with -f", other).WithHint("set it in the job file; see docs/jobs/job-files.md")
	}
	subs, files, err := submit.FileSubmissions(ctx, a, file)
	if err != nil {
		return err
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	p := a.NewPatience(cli.SendPatience)
	if err := files.Upload(ctx, a, service, p); err != nil {
		return err
	}
	return submitAll(ctx, a, service, p, wait, subs)
}

// submitAll sends subs in one request, retrying during an outage.
func submitAll(ctx context.Context, a *cli.App, service cli.Client, p *retry.Patience, wait waitFlags, subs []entropy.Submission) error {
	var results []entropy.SubmitResult
	err := p.Do(ctx, func() (err error) {
		results, err = service.Submit(ctx, subs)
		return err
	})
	if err != nil {
		return err
	}
	ids := make([]entropy.JobID, len(results))
	for i := range results {
		ids[i] = results[i].ID
	}
	err = cli.List(a, results, func(results []entropy.SubmitResult) *cli.Table {
		t := new(cli.Table)
		for i := range results {
			t.Row(string(results[i].ID))
		}
		return t
	})
	if err != nil || !wait.on {
		return err
	}
	return WaitFor(ctx, a, service, ids, WaitOptions{timeout: wait.timeout, Quiet: true})
}

// announce tells a user at a terminal the number of a job that was just submitted, and warns if it cannot run.
func announce(ctx context.Context, a *cli.App, service cli.Client, id entropy.JobID) {
	if !cli.IsTerminal(a.Stderr) {
		return
	}
	j, err := service.Job(ctx, id)
	if err != nil { // the notes are optional
		return
	}
	if ref := cli.JobRef(j); ref != string(id) {
		a.Notef("submitted job %s; follow its output with: entropy logs -f %s", ref, ref)
	}
	warnIfUnrunnable(ctx, a, service, j)
}
