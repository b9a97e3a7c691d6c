package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const cloneLong = `Submit a copy of a job, changed by the given flags, and print its ID. Arguments after
"--" replace the command. A repeatable flag replaces all the original values, except that
--env, --secret, --label, --require and --resource change only the keys that you give.` + refsHelp

func cloneCommand(a *cli.App) *cobra.Command {
	var f submitFlags
	c := &cobra.Command{Use: "clone JOB [flags] [-- ARGV…]", Short: "Submit a copy of a job, with changes", Long: cloneLong,
		Example: "  entropy clone 17 --gpus 2 --name bigger", Args: cli.Argument(1, -1, "a job ID")}
	f.register(c.Flags())
	return a.Command(c, func(ctx context.Context, args []string) error { return clone(ctx, a, c.Flags(), &f, args) })
}

func clone(ctx context.Context, a *cli.App, given *pflag.FlagSet, f *submitFlags, args []string) error {
	if len(args) > 1 && given.ArgsLenAtDash() != 1 {
		return cli.Usagef("unexpected argument %q", args[1]).WithHint("put -- before the new command")
	}
	service, id, err := connectJob(ctx, a, args[0])
	if err != nil {
		return err
	}
	p := a.NewPatience(cli.SendPatience)
	var old *entropy.Job
	if err := p.Do(ctx, func() (err error) {
		old, err = service.Job(ctx, id)
		return err
	}); err != nil {
		return err
	}
	sub, files, err := changed(ctx, a, given, f, old, args[1:])
	if err == nil {
		err = files.checkHidden(a, &sub.Spec, &old.Spec)
	}
	if err != nil {
		return err
	}
	if err := files.upload(ctx, a, service, p); err != nil {
		return err
	}
	if f.id == "" && inActor(a) {
		sub.ID = ""
	}
	if err := nameChild(a, &sub, f.notBefore); err != nil {
		return err
	}
	result, err := send(ctx, service, p, sub)
	if err != nil {
		return err
	}
	defer announce(ctx, a, service, result.ID)
	return a.One(result, func() error { return a.Printf("%s\n", result.ID) })
}

// changed returns a submission like an old job, changed by what is given.
func changed(ctx context.Context, a *cli.App, given *pflag.FlagSet, f *submitFlags, old *entropy.Job, argv []string) (entropy.Submission, inputFiles, error) {
	command := old.Spec.Command
	if len(argv) > 0 {
		command = argv
	} else if f.handler == "" && old.Spec.Handler != "" {
		command = []string{"-"} // for the check of the flags alone; the old handler stays
	}
	if n := old.Spec.Nodes; n != nil && !given.Changed("nodes") { // the flags about members need it
		f.graph.nodes.nodes = fmt.Sprintf("%d-%d", n.Fewest(), n.Most)
	}
	if f.checkpointInterval != 0 && f.handler == "" && !given.Changed("checkpoint-signal") { // the interval needs it
		if f.checkpointSignal = old.Spec.Checkpoint.SignalName(); old.Spec.Handler != "" && len(argv) == 0 {
			f.checkpointSignal = "USR1" // for the check of the flags alone, like the command
		}
	}
	if f.lostTimeout != 0 && !given.Changed("no-retry") { // the timeout needs it
		f.noRetry = old.Spec.Retry.NoRetry
	}
	sub, err := f.submission(command, a.Now())
	if err == nil {
		err = f.graph.apply(ctx, a, &sub)
	}
	if err != nil {
		return sub, nil, err
	}
	if old.Array != nil && sub.Array == nil {
		return sub, nil, cli.Usagef("%s is an array", cli.JobRef(old)).WithHint("say which members the copy has, as in --array 0-9 or --each-line FILE")
	}
	if old.Array != nil && sub.Array.MaxRunning == 0 && !given.Changed("max-running") {
		sub.Array.MaxRunning = old.Array.MaxRunning
	}
	files, err := f.gatherAll(ctx, a)
	if err != nil {
		return sub, nil, err
	}
	if len(argv) == 0 {
		files.keepExecutable(&old.Spec)
	}
	if err := files.describe(&sub.Spec); err != nil {
		return sub, nil, err
	}
	spec := old.Spec
	spec.RetryOf, spec.Array, spec.Console, spec.After = "", nil, nil, entropy.SubmittedDependencies(spec.After)
	spec.Labels = lacking(spec.Labels, map[string]string{entropy.LabelRetryOf: ""})
	given.VisitAll(func(fl *pflag.Flag) {
		if take := specOf[fl.Name]; take != nil && fl.Changed {
			take(&spec, &sub.Spec)
		}
	})
	if len(argv) > 0 {
		spec.Command, spec.Handler, spec.Payload = argv, "", nil
	} else if f.handler != "" {
		spec.Command = nil
	}
	sub.Spec = spec
	if err := keepBatch(&sub, &old.Spec, len(argv) > 0 || given.Changed("nodes")); err != nil {
		return sub, nil, err
	}
	if err := f.checkWorker(ctx, a, &sub.Spec); err != nil {
		return sub, nil, err
	}
	return sub, files, sub.Spec.Validate()
}

// keepBatch completes the clone of an sbatch job. Reshaped says that it has a new command or node count.
func keepBatch(sub *entropy.Submission, old *entropy.JobSpec, reshaped bool) error {
	if old.Batch == nil {
		return nil
	}
	if reshaped {
		return cli.Usagef("the clone of an sbatch job keeps its script and its nodes; to change them, run sbatch again")
	}
	spec, batch := &sub.Spec, *old.Batch
	isScript := func(in entropy.Input) bool { return "./"+in.Path == old.Command[0] }
	if i := slices.IndexFunc(old.Inputs, isScript); i >= 0 && !slices.ContainsFunc(spec.Inputs, isScript) {
		spec.Inputs = append(slices.Clip(spec.Inputs), old.Inputs[i])
	}
	batch.Variables = joined(batch.Variables, nil)
	setArrayVariables(batch.Variables, sub.Array)
	spec.Batch = &batch
	return nil
}

// takeNodes returns what takes one setting of a job on several hosts, and keeps the others.
func takeNodes(take func(to, from *entropy.Nodes)) func(to, from *entropy.JobSpec) {
	return func(to, from *entropy.JobSpec) {
		if from.Nodes == nil { // --nodes ""
			to.Nodes = nil
			return
		}
		n := *cmp.Or(to.Nodes, from.Nodes)
		take(&n, from.Nodes)
		to.Nodes, to.Disconnect.Worker = &n, from.Disconnect.Worker
	}
}

// specOf says for each flag of submit which part of a specification it sets.
var specOf = map[string]func(to, from *entropy.JobSpec){
	"name":          func(to, from *entropy.JobSpec) { to.Name = from.Name },
	"queue":         func(to, from *entropy.JobSpec) { to.Queue = from.Queue },
	"tenant":        func(to, from *entropy.JobSpec) { to.Tenant = from.Tenant },
	"priority":      func(to, from *entropy.JobSpec) { to.Priority = from.Priority },
	"max-attempts":  func(to, from *entropy.JobSpec) { to.Retry.MaxAttempts = from.Retry.MaxAttempts },
	"max-losses":    func(to, from *entropy.JobSpec) { to.Retry.MaxLosses = from.Retry.MaxLosses },
	"grace":         func(to, from *entropy.JobSpec) { to.Grace = from.Grace },
	"no-retry":      takeNoRetry,
	"no-requeue":    takeNoRetry,
	"lost-timeout":  takeNoRetry,
	"run-timeout":   func(to, from *entropy.JobSpec) { to.RunTimeout = from.RunTimeout },
	"time":          func(to, from *entropy.JobSpec) { to.RunTimeout = from.RunTimeout },
	"worker":        takeWorker,
	"queue-timeout": func(to, from *entropy.JobSpec) { to.QueueTimeout = from.QueueTimeout },
	"not-before":    func(to, from *entropy.JobSpec) { to.NotBefore = from.NotBefore },
	"require":       func(to, from *entropy.JobSpec) { to.Require = joined(to.Require, from.Require) },
	"label":         func(to, from *entropy.JobSpec) { to.Labels = joined(to.Labels, from.Labels) },
	"env": func(to, from *entropy.JobSpec) {
		to.Env, to.Secrets = joined(to.Env, from.Env), lacking(to.Secrets, from.Env)
	},
	"secret": func(to, from *entropy.JobSpec) {
		to.Env, to.Secrets = lacking(to.Env, from.Secrets), joined(to.Secrets, from.Secrets)
	},
	"input":         func(to, from *entropy.JobSpec) { to.Inputs, to.InputTrees = from.Inputs, from.InputTrees },
	"project":       func(to, from *entropy.JobSpec) { to.Project = from.Project },
	"setup":         func(to, from *entropy.JobSpec) { to.Setup = from.Setup },
	"input-from":    takeDependencies(true),
	"artifact":      func(to, from *entropy.JobSpec) { to.Artifacts = from.Artifacts },
	"artifacts-on":  func(to, from *entropy.JobSpec) { to.ArtifactsOn = from.ArtifactsOn },
	"cwd":           func(to, from *entropy.JobSpec) { to.Cwd = from.Cwd },
	"disconnect":    func(to, from *entropy.JobSpec) { to.Disconnect.Worker = from.Disconnect.Worker },
	"image":         func(to, from *entropy.JobSpec) { to.Image = from.Image },
	"handler":       func(to, from *entropy.JobSpec) { to.Handler = from.Handler },
	"payload":       func(to, from *entropy.JobSpec) { to.Payload = from.Payload },
	"after":         takeDependencies(false),
	"cpus":          takeResources,
	"mem":           takeResources,
	"gpus":          takeResources,
	"gpu":           func(to, from *entropy.JobSpec) { to.GPU = from.GPU },
	"gpu-mem":       func(to, from *entropy.JobSpec) { to.GPUMemory = from.GPUMemory },
	"resource":      takeResources,
	"checkpoint":    func(to, from *entropy.JobSpec) { to.Checkpoint = from.Checkpoint },
	"actor":         func(to, from *entropy.JobSpec) { to.Actor = from.Actor },
	"preemptible":   func(to, from *entropy.JobSpec) { to.Preemptible = from.Preemptible },
	"restart-stuck": func(to, from *entropy.JobSpec) { to.RestartStuck = from.RestartStuck },
	"notify-on":     func(to, from *entropy.JobSpec) { to.NotifyOn = from.NotifyOn },
	"notify": func(to, from *entropy.JobSpec) {
		if to.Notify = from.Notify; to.Notify == "" {
			to.NotifyOn = ""
		}
	},
	"key": func(to, from *entropy.JobSpec) {
		to.ConcurrencyKey, to.Disconnect.Worker = from.ConcurrencyKey, from.Disconnect.Worker
	},
	"nodes":               takeNodes(func(to, from *entropy.Nodes) { to.Most, to.Least = from.Most, from.Least }),
	"wait-for-host":       takeNodes(func(to, from *entropy.Nodes) { to.Wait = from.Wait }),
	"share-hosts":         takeNodes(func(to, from *entropy.Nodes) { to.Share = from.Share }),
	"launch":              takeNodes(func(to, from *entropy.Nodes) { to.Launch = from.Launch }),
	"member":              takeNodes(func(to, from *entropy.Nodes) { to.Members = from.Members }),
	"checkpoint-shards":   takeCheckpoint(func(to, from *entropy.CheckpointPolicy) { to.Shards = from.Shards }),
	"checkpoint-signal":   takeCheckpoint(func(to, from *entropy.CheckpointPolicy) { to.Signal = from.Signal }),
	"checkpoint-interval": takeCheckpoint(func(to, from *entropy.CheckpointPolicy) { to.Interval = from.Interval }),
	"reassign-after":      func(to, from *entropy.JobSpec) { to.Disconnect.ReassignAfter = from.Disconnect.ReassignAfter },
}

// takeDependencies replaces the dependencies whose results are inputs, or the others.
func takeDependencies(results bool) func(to, from *entropy.JobSpec) {
	return func(to, from *entropy.JobSpec) {
		kept := slices.DeleteFunc(slices.Clone(to.After), func(d entropy.Dependency) bool { return d.Into != "" == results })
		to.After = append(kept, slices.DeleteFunc(slices.Clone(from.After), func(d entropy.Dependency) bool { return d.Into != "" != results })...)
	}
}

func takeNoRetry(to, from *entropy.JobSpec) {
	to.Retry.NoRetry, to.Retry.LostTimeout = from.Retry.NoRetry, from.Retry.LostTimeout
}

// takeWorker moves a job to another worker; --worker "" lets it run on any.
func takeWorker(to, from *entropy.JobSpec) {
	to.Require = joined(lacking(to.Require, map[string]string{entropy.LabelWorker: ""}), from.Require)
}

func takeResources(to, from *entropy.JobSpec) { to.Resources = joined(to.Resources, from.Resources) }

// lacking returns a copy of base that lacks the keys of other.
func lacking(base, other map[string]string) map[string]string {
	m := maps.Clone(base)
	maps.DeleteFunc(m, func(k, _ string) bool { _, there := other[k]; return there })
	return m
}

// joined returns a copy of base with the entries of over in place of its own.
func joined[M ~map[K]V, K comparable, V any](base, over M) M {
	m := maps.Clone(base)
	if m == nil {
		m = make(M, len(over))
	}
	maps.Copy(m, over)
	return m
}
