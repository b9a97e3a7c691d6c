package jobcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// submitFlags are the flags of submit, before they are a [entropy.Submission].
type submitFlags struct {
	id, key, name, queue, tenant string
	priority, maxAttempts        int
	noRetry, noRequeue           bool
	lostTimeout                  time.Duration
	maxLosses                    int
	grace                        time.Duration
	runTimeout, queueTimeout     time.Duration
	notBefore                    string
	require, label, env, secret  []string
	input, artifact              []string
	artifactsOn                  string
	cwd, disconnect              string
	reassignAfter                time.Duration
	handler, payload, image      string
	worker                       string
	graph                        graphFlags
	project                      projectFlags
	file, script                 string
	wait, checkpoint             bool
	checkpointSignal             string
	checkpointInterval           time.Duration
	waitTimeout                  time.Duration
	header                       *pflag.FlagSet // the flags of a script's header and of the command line; nil: no script
	done                         func()         // removes what was made of a script; nil: nothing
}

// noRequeueTimeout is how long a job with --no-requeue waits for a lost worker.
const noRequeueTimeout = 10 * time.Second

const submitLong = `Submit a job: a command that a worker runs without a shell.

submit prints only the ID of the job or array on standard output. It generates the ID
before sending the request, so a request that is repeated after a network error never
creates a second job. --wait waits for the job to finish.

The job starts in a new directory that contains only its inputs. If the command is a
local file, such as ./train, it is uploaded too. With --project, the job starts in a copy of
that directory; see docs/jobs/projects.md.

Without "--", the first argument can be a local script that starts with "#!". Header lines
such as "#ENTROPY --gpus 1 --run-timeout 2h" set flags, and the command line overrides
them. #SBATCH and #PBS lines are translated; submit prints the resulting flags and the
options that it ignores.

-f reads a YAML job file with one or more jobs, and submits all of them or none.
See docs/jobs/job-files.md.`

const submitExample = `  entropy submit -- echo hello
  entropy submit --wait --artifact 'out/*.csv' --input crunch.py --input data.json -- python3 crunch.py
  entropy submit --project . --setup requirements.txt -- python train.py
  entropy submit --name nightly --max-attempts 5 --run-timeout 2h -- sh -c 'make && ./bench'
  entropy submit --image docker.io/library/python:3.13 -- python3 -c 'print(1)'
  entropy submit --array 0-99 --after prepare -- ./train --fold {}
  entropy submit --array 1-10%2 --time 2h -e SEED=1 -- ./train --fold {}
  entropy submit ./train.sh --fold 3
  entropy submit -f pipeline.yaml --wait`

func submitCommand(a *cli.App) *cobra.Command {
	var f submitFlags
	c := &cobra.Command{
		Use:     "submit [flags] -- ARGV… | SCRIPT [ARG…] | -f FILE",
		Short:   "Submit a job and print its ID",
		Long:    submitLong,
		Example: submitExample,
	}
	s := c.Flags()
	s.SetInterspersed(false) // flags after the command's name are the command's own
	f.register(s)
	s.StringVarP(&f.file, "file", "f", "", "read jobs from the YAML job `FILE` (- for standard input) instead of ARGV")
	s.BoolVar(&f.wait, "wait", false, "wait for the job to finish; exit with 7 if it did not succeed")
	cli.DurationVar(s, &f.waitTimeout, "wait-timeout", 0, "stop waiting after `DURATION` and exit with 8 (default: no limit)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if f.file != "" {
			return submitFile(ctx, a, c.Flags(), &f, args)
		}
		return f.orScript(a, c, args, func(f *submitFlags, argv []string) error { return submit(ctx, a, f, argv) })
	})
}

// orScript calls do with the flags and the command line or, when the first word
// without "--" is a script, with those that its header makes of them.
func (f *submitFlags) orScript(a *cli.App, c *cobra.Command, args []string, do func(f *submitFlags, argv []string) error) error {
	if c.ArgsLenAtDash() >= 0 || len(args) == 0 {
		return do(f, args)
	}
	script, err := f.readScript(args[0])
	if err != nil || script == nil {
		return errOr(err, func() error { return do(f, args) })
	}
	defer script.close()
	merged, err := script.flags(c.Flags(), f)
	if err != nil {
		return err
	}
	for _, n := range append(script.notes, script.warnOfLostFiles(merged)...) {
		a.Notef("%s", cli.Printable(n))
	}
	return do(merged, script.argv(args[1:]))
}

// errOr returns err, or what do returns when it is nil.
func errOr(err error, do func() error) error {
	if err != nil {
		return err
	}
	return do()
}

// register adds the flags that say what a job is.
func (f *submitFlags) register(s *pflag.FlagSet) {
	f.graph.register(s)
	f.project.register(s)
	s.StringVar(&f.id, "id", "", "use this job `ID`; repeating the submission does not create a second job")
	s.StringVar(&f.key, "idempotency-key", "", "`KEY` that makes the submission safe to repeat, as an alternative to --id")
	s.StringVar(&f.name, "name", "", "job `NAME`; if it is unique, commands accept it in place of the ID")
	s.StringVar(&f.queue, "queue", "", "`QUEUE` to submit to (default \"default\", or the user's own queue)")
	s.StringVar(&f.tenant, "tenant", "", "`TENANT` that owns the job (default \"default\")")
	s.IntVar(&f.priority, "priority", 0, "priority, a `NUMBER` from -100 to 100; higher runs first")
	s.IntVar(&f.maxAttempts, "max-attempts", 0, "fail the job after this `NUMBER` of failed attempts (default 3; for run, 1)")
	s.IntVar(&f.maxLosses, "max-losses", 0, "fail the job after this `NUMBER` of lost workers; outages do not count, and a new checkpoint resets the count (default 5)")
	cli.DurationVar(s, &f.grace, "grace", 0, "`DURATION` between SIGTERM and SIGKILL when the job is stopped (default 5s)")
	s.BoolVar(&f.noRetry, "no-retry", false, "never run the job a second time, even if its worker is lost")
	cli.DurationVar(s, &f.lostTimeout, "lost-timeout", 0, "with --no-retry, wait `DURATION` for a lost worker to return before the job fails (default 24h)")
	s.BoolVar(&f.noRequeue, "no-requeue", false, "fail soon after the worker is lost, as in Slurm; same as --no-retry --lost-timeout 10s")
	cli.DurationVar(s, &f.runTimeout, "run-timeout", 0, "stop an attempt after `DURATION`, such as 90s or 2h")
	s.Var((*timeLimit)(&f.runTimeout), "time", "same as --run-timeout; the `DURATION` needs a unit (90m) or the form H:MM:SS")
	s.StringVar(&f.worker, "worker", "", "run only on the worker with this `NAME`")
	cli.DurationVar(s, &f.queueTimeout, "queue-timeout", 0, "fail the job if it has not started within `DURATION`")
	s.StringVar(&f.notBefore, "not-before", "", "do not start before `TIME`: a date and time, or a duration from now")
	s.StringArrayVar(&f.require, "require", nil, "run only on workers with the label `KEY=VALUE` (repeatable)")
	s.StringArrayVar(&f.input, "input", nil, "upload the file or directory `PATH` to the job's working directory and ENTROPY_INPUT_DIR (repeatable)")
	s.StringArrayVar(&f.artifact, "artifact", nil, "keep the files in the working directory that match the shell pattern `GLOB`; in an array, {} is the index (repeatable)")
	s.StringVar(&f.artifactsOn, "artifacts-on", "", "`WHEN` to keep artifacts: always (also after a failed attempt) or success (default always)")
	s.StringArrayVarP(&f.env, "env", "e", nil, "set the environment variable `KEY=VALUE` (repeatable)")
	s.StringArrayVar(&f.secret, "secret", nil, "set an environment variable to a secret: `KEY=NAME` for a stored secret, or KEY=file:/PATH for a file on the worker (repeatable)")
	s.StringVar(&f.cwd, "cwd", "", "run in `DIR`, an absolute path on the worker (default: a new scratch directory)")
	s.StringArrayVar(&f.label, "label", nil, "add the label `KEY=VALUE` to the job, for filtering (repeatable)")
	s.StringVar(&f.disconnect, "disconnect", "", "`MODE` of the job while its worker is disconnected: continue or stop (default continue)")
	cli.DurationVar(s, &f.reassignAfter, "reassign-after", 0, "reassign the job after its worker has been unreachable for `DURATION`; if the worker returns sooner, the job continues there (default: set by the queue or the policy, otherwise the lease's 15s)")
	s.StringVar(&f.handler, "handler", "", "run the worker's Go handler `NAME` instead of ARGV")
	s.StringVar(&f.image, "image", "", "run ARGV, or the image's default command, in the container image `REF`; requires a worker with podman, docker or nerdctl")
	s.BoolVar(&f.checkpoint, "checkpoint", false, "enable checkpoints: the job renames its state into $ENTROPY_CHECKPOINT_DIR/ready/, and later attempts find it in restored/")
	s.StringVar(&f.checkpointSignal, "checkpoint-signal", "", "send `SIGNAL` (USR1, USR2 or HUP) when the job should save a checkpoint; implies --checkpoint")
	cli.DurationVar(s, &f.checkpointInterval, "checkpoint-interval", 0, "ask the job to save every `DURATION` (default: learned from the cost of a save and the host's failures)")
	s.StringVar(&f.payload, "payload", "", "argument for the handler: `JSON`, or @FILE")
}

// submission builds what the flags and the command line ask for, inputs aside.
func (f *submitFlags) submission(args []string, now time.Time) (entropy.Submission, error) {
	sub := entropy.Submission{ID: entropy.JobID(f.id), IdempotencyKey: f.key}
	if f.id != "" && f.key != "" {
		return sub, cli.Usagef("--id and --idempotency-key cannot be combined")
	}
	if f.waitTimeout != 0 && !f.wait {
		return sub, cli.Usagef("--wait-timeout requires --wait")
	}
	if err := cli.NotNegative(map[string]time.Duration{"grace": f.grace, "lost-timeout": f.lostTimeout, "run-timeout": f.runTimeout, "queue-timeout": f.queueTimeout, "reassign-after": f.reassignAfter, "wait-timeout": f.waitTimeout}); err != nil {
		return sub, err
	}
	sub.Spec = entropy.JobSpec{
		Name: f.name, Command: args, Handler: f.handler, Image: f.image, Queue: f.queue, Tenant: f.tenant, Priority: f.priority,
		Cwd: f.cwd, Artifacts: f.artifact, ArtifactsOn: f.artifactsOn, Disconnect: entropy.Disconnect{Worker: f.disconnect, ReassignAfter: entropy.Duration(f.reassignAfter)},
		Retry:      entropy.RetryPolicy{MaxAttempts: f.maxAttempts, MaxLosses: f.maxLosses, NoRetry: f.noRetry || f.noRequeue, LostTimeout: entropy.Duration(f.lostTimeout)},
		RunTimeout: entropy.Duration(f.runTimeout), QueueTimeout: entropy.Duration(f.queueTimeout), Grace: entropy.Duration(f.grace),
	}
	if f.lostTimeout != 0 && !sub.Spec.Retry.NoRetry {
		return sub, cli.Usagef("--lost-timeout requires --no-retry or --no-requeue; for other jobs, use --reassign-after")
	}
	if f.noRequeue && f.lostTimeout == 0 {
		sub.Spec.Retry.LostTimeout = entropy.Duration(noRequeueTimeout)
	}
	if f.checkpoint {
		sub.Spec.Checkpoint = new(entropy.CheckpointPolicy)
	}
	changeCheckpoint(&sub.Spec, func(p *entropy.CheckpointPolicy) {
		p.Signal, p.Interval = f.checkpointSignal, entropy.Duration(f.checkpointInterval)
	})
	err := f.maps(&sub.Spec, now)
	if err == nil {
		err = sub.Spec.Validate()
	}
	if err != nil {
		return sub, err
	}
	if sub.ID == "" && sub.IdempotencyKey == "" {
		sub.ID = entropy.JobID(entropy.NewID())
	} else if sub.ID != "" {
		err = entropy.ValidateID("--id", f.id)
	}
	return sub, err
}

func (f *submitFlags) maps(spec *entropy.JobSpec, now time.Time) (err error) {
	if spec.Require, err = cli.KeyValues("require", f.require); err != nil {
		return err
	}
	if f.worker != "" {
		spec.Require = joined(spec.Require, map[string]string{entropy.LabelWorker: f.worker})
	}
	if spec.Labels, err = cli.KeyValues("label", f.label); err != nil {
		return err
	}
	if spec.Env, err = cli.KeyValues("env", f.env); err != nil {
		return err
	}
	if spec.Secrets, err = cli.KeyValues("secret", f.secret); err != nil {
		return err
	}
	if spec.NotBefore, err = cli.Moment("not-before", f.notBefore, now); err != nil {
		return err
	}
	if spec.Setup, err = f.project.check(); err != nil {
		return err
	}
	spec.Payload, err = payload(f.payload)
	return err
}

// payload reads a handler's argument: JSON, or @ and a file that holds it.
func payload(s string) (json.RawMessage, error) {
	if s == "" {
		return nil, nil
	}
	b := []byte(s)
	if name, ok := strings.CutPrefix(s, "@"); ok {
		var err error
		if b, err = textfile.ReadFile(name, entropy.MaxRequest); err != nil {
			return nil, cli.Usagef("--payload: %s", entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
		}
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, b); err != nil {
		return nil, cli.Usagef("--payload is not valid JSON: %v", err).WithHint(`quote it for the shell, as in --payload '{"n": 3}'`)
	}
	return compact.Bytes(), nil
}

func submit(ctx context.Context, a *cli.App, f *submitFlags, args []string) error {
	sub, files, err := prepare(ctx, a, f, args)
	if err != nil {
		return err
	}
	service, result, err := deliver(ctx, a, sub, files, f.notBefore)
	if err != nil {
		return err
	}
	err = a.One(result, func() error { return a.Printf("%s\n", result.ID) })
	if err != nil || !f.wait {
		announce(ctx, a, service, result.ID)
		return err
	}
	ref := refOf(ctx, service, result.ID)
	a.Notef("waiting for job %s; follow its output with: entropy logs -f %s", ref, ref)
	return waitFor(ctx, a, service, []entropy.JobID{result.ID}, waitOptions{timeout: f.waitTimeout, quiet: true})
}

// prepare builds the submission that the flags and the command line ask for, and
// finds its inputs.
func prepare(ctx context.Context, a *cli.App, f *submitFlags, args []string) (sub entropy.Submission, files inputFiles, err error) {
	if sub, err = f.submission(args, a.Now()); err != nil {
		return sub, nil, err
	}
	if f.id == "" && inActor(a) {
		sub.ID = "" // see nameChild
	}
	if err = f.graph.apply(ctx, a, &sub); err != nil {
		return sub, nil, err
	}
	if err = f.checkWorker(ctx, a, &sub.Spec); err != nil {
		return sub, nil, err
	}
	if files, err = f.gatherAll(ctx, a); err != nil {
		return sub, nil, err
	}
	files.makeExecutable(f.script)
	err = placeCommand(ctx, &sub, &files, ".")
	return sub, files, err
}

// deliver ships a job's inputs and submits it. For notBefore, see nameChild.
func deliver(ctx context.Context, a *cli.App, sub entropy.Submission, files inputFiles, notBefore string) (cli.Client, entropy.SubmitResult, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, entropy.SubmitResult{}, err
	}
	p := a.NewPatience(cli.SendPatience)
	if err := files.upload(ctx, a, service, p); err != nil {
		return nil, entropy.SubmitResult{}, err
	}
	if err := nameChild(a, &sub, notBefore); err != nil {
		return nil, entropy.SubmitResult{}, err
	}
	result, err := send(ctx, service, p, sub)
	return service, result, err
}

// send submits one job, repeating it over an outage.
func send(ctx context.Context, service cli.Client, p *cli.Patience, sub entropy.Submission) (entropy.SubmitResult, error) {
	var result entropy.SubmitResult
	err := p.Do(ctx, func() error {
		results, err := service.Submit(ctx, []entropy.Submission{sub})
		if err != nil {
			return err
		}
		if len(results) != 1 {
			return entropy.Errorf(entropy.CodeInternal, "the control plane returned %d results for one job", len(results))
		}
		if results[0].Error != nil {
			return results[0].Error
		}
		result = results[0]
		return nil
	})
	if err != nil && entropy.ErrorCode(err) == entropy.CodeUnknown {
		same := "--id " + string(sub.ID)
		if sub.ID == "" {
			same = "the same --idempotency-key"
		}
		return result, entropy.Errorf(entropy.CodeUnknown, "the job may or may not have been accepted: %s", entropy.AsError(err).Message).
			WithHint("repeat the command with %s; this cannot create a second job", same)
	}
	return result, err
}
