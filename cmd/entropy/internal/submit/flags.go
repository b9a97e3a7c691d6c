package submit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Flags holds the raw values of the job flags, which are converted to an [entropy.Submission].
type Flags struct {
	Spec  spec  // the options that need no parsing
	saves saves // checkpoint options

	id, key, NotBefore, worker, payload string
	require, label, env, secret         []string
	hold, noRequeue, checkpoint         bool

	Here                     bool
	ProjectDir, setup        string
	input, links, setupFiles []string
	after, inputFrom         []string

	param      []string
	paramsFile string

	Array, EachLine, replace string
	maxRunning, maxFailures  int

	cpus, memory, gpus, gpuMemory string
	resource                      []string

	nodes, launch string
	hostWait      entropy.Duration
	shareHosts    bool
	members       []string

	start     string        // set by placeHere; see hereJob
	continues entropy.JobID // the job that is retried or edited, or ""

	given  *pflag.FlagSet // for a script, this includes its header's flags
	names  []string       // names of the options registered in given
	script string         // path of the script to upload, or ""
	done   func()         // removes the script's temporary copy; it may be nil
}

// NoRequeueTimeout is how long a job with --no-requeue waits for a lost worker.
const NoRequeueTimeout = 10 * time.Second

// OrScript passes f and args to the callback, unless the command line has no "--" and its first argument is a local
// script. In that case it passes the flags merged with those in the script's header, and a command line that runs the
// script.
func (f *Flags) OrScript(a *cli.App, args []string, do func(f *Flags, argv []string) error) error {
	if f.given.ArgsLenAtDash() >= 0 || len(args) == 0 {
		return do(f, args)
	}
	script, err := f.readScript(args[0])
	if err != nil {
		return err
	} else if script == nil {
		return do(f, args)
	}
	defer script.close()
	merged, err := script.flags(f.given)
	if err != nil {
		return err
	}
	for _, n := range script.notes {
		a.Remarkf("%s", n)
	}
	return do(merged, script.argv(args[1:]))
}

// submission builds a submission, without inputs, from the flags and arguments. The spec is not validated, because
// for a clone it holds only the changes.
func (f *Flags) submission(ctx context.Context, a *cli.App, args []string) (sub entropy.Submission, err error) {
	sub = entropy.Submission{ID: entropy.JobID(f.id), IdempotencyKey: f.key, Hold: f.hold, Spec: f.Spec}
	spec := &sub.Spec
	spec.Command = withSlashes(args)
	if err := cmp.Or(f.checkID(), f.setRetries(spec), f.setParsed(spec, a.Now()), f.setNeeds(spec), f.setNodes(spec)); err != nil {
		return sub, err
	}
	if sub.ID == "" && sub.IdempotencyKey == "" {
		sub.ID = entropy.JobID(entropy.NewID())
	}
	if saves := f.saves; f.checkpoint || saves != (entropy.CheckpointPolicy{}) {
		spec.Checkpoint = &saves
	}
	if (spec.ConcurrencyKey != "" || spec.Nodes != nil) && spec.Disconnect.Worker == "" {
		spec.Disconnect.Worker = jobs.DisconnectStop // otherwise two copies could run during a network partition
	}
	if sub.Array, err = f.arraySpec(a); err != nil {
		return sub, err
	}
	if err := cmp.Or(checkPlaceholders(&sub), f.checkHeader(&sub)); err != nil {
		return sub, err
	}
	if sub.Array != nil && f.maxFailures >= 0 {
		sub.Array.MaxFailures = f.maxFailures
	} else if f.maxFailures != 0 {
		return sub, cli.Usagef("--max-failures requires an array, and must not be negative")
	}
	spec.After, err = f.dependencies(ctx, a)
	return sub, err
}

func (f *Flags) checkID() error {
	switch {
	case f.id == "":
		return nil
	case f.key != "":
		return cli.Usagef("--id and --idempotency-key cannot be combined")
	}
	return core.ValidateID("--id", f.id)
}

// setRetries checks the timeouts, and completes the retry policy.
func (f *Flags) setRetries(spec *entropy.JobSpec) error {
	durations := map[string]time.Duration{}
	for _, o := range options {
		if d, ok := o.value(f).(*entropy.Duration); ok {
			durations[o.name] = d.D()
		}
	}
	if err := cli.NotNegative(durations); err != nil {
		return err
	}
	r := &spec.Retry
	if f.noRequeue {
		r.NoRetry, r.LostTimeout = true, cmp.Or(r.LostTimeout, entropy.Duration(NoRequeueTimeout))
	}
	if r.LostTimeout != 0 && !r.NoRetry {
		return cli.Usagef("--lost-timeout requires --no-retry or --no-requeue; for other jobs, use --reassign-after")
	}
	return nil
}

// setParsed sets the fields of a spec whose flags need parsing.
func (f *Flags) setParsed(spec *entropy.JobSpec, now time.Time) (err error) {
	if spec.Require, err = cli.KeyValues("require", f.require); err != nil {
		return err
	}
	if f.worker != "" {
		spec.Require = Overlay(spec.Require, map[string]string{jobs.LabelWorker: f.worker})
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
	if spec.NotBefore, err = cli.Moment("not-before", f.NotBefore, now); err != nil {
		return err
	}
	if spec.Setup, err = f.checkProject(); err != nil {
		return err
	}
	spec.Payload, err = payload(f.payload)
	return err
}

// payload parses a handler's argument, which is JSON or @FILE.
func payload(s string) (json.RawMessage, error) {
	if s == "" {
		return nil, nil
	}
	b := []byte(s)
	if name, ok := strings.CutPrefix(s, "@"); ok {
		var err error
		if b, err = textfile.ReadFile(name, service.MaxRequest); err != nil {
			return nil, cli.Usagef("--payload: %s", entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
		}
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, b); err != nil {
		return nil, cli.Usagef("--payload is not valid JSON: %v", err).WithHint(`quote it for the shell, as in --payload '{"n": 3}'`)
	}
	return compact.Bytes(), nil
}
