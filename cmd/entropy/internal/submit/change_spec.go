package submit

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// Clone submits a copy of a job, changed by the flags. A non-empty argv replaces the command.
func Clone(ctx context.Context, a *cli.App, f *Flags, old *entropy.Job, argv []string) (entropy.SubmitResult, error) {
	sub, files, err := changed(ctx, a, f, old, argv)
	if err == nil {
		files, err = files.WithStdin(a, &sub.Spec)
	}
	if err == nil {
		err = files.checkHidden(a, &sub.Spec, &old.Spec)
	}
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	member, index := old.Spec.Array != nil || old.Spec.RetryOf != "", old.Spec.Env["ENTROPY_INDEX"]
	if member && index != "" && sub.Array == nil && sub.Spec.Name != "" && !f.given.Changed("name") { // the name must still mean the array
		sub.Spec.Name = human.Ellipsis(sub.Spec.Name, 240) + "-" + index
	}
	noteCloneFiles(a, &sub.Spec, old, f.Here)
	if f.id == "" && InActor(a) {
		sub.ID = "" // nameChild then derives a key that is the same in every attempt
	}
	_, result, err := Deliver(ctx, a, sub, files, f.NotBefore)
	return result, err
}

// noteCloneFiles says whether a clone runs today's files, or those of the old job. reshipped means that --here was given.
func noteCloneFiles(a *cli.App, spec *entropy.JobSpec, old *entropy.Job, reshipped bool) {
	ran, ref := old.SpecOf(old.LastAttempt()).Project, cli.JobRef(old)
	switch mode := dirid.ModeOf(spec); {
	case mode == dirid.Named:
		a.Notef("the clone runs the files that are in %s now, which may differ from those of job %s", cli.Printable(spec.Cwd), ref)
	case mode == dirid.InPlace:
		a.Notef("the clone runs the files that are in %s now, which may differ from those of job %s", cli.Printable(dirid.Placement(spec).Dir.Path), ref)
	case ran != nil && spec.Project != nil && ran.SHA256 != spec.Project.SHA256:
		a.Notef("the clone runs other files than job %[1]s did; to get those of job %[1]s, run: entropy files project %[1]s", ref)
	case reshipped:
	case mode == dirid.Either:
		a.Notef("the clone runs the files that are in %s now if its worker sees them, and otherwise the files as they were last shipped",
			cli.Printable(dirid.Placement(spec).Dir.Path))
	case shipped.IsHere(spec):
		a.Notef("in a copy, the clone runs the files as they were last shipped; to send your edits, add --here")
	}
}

// changed returns a submission for a copy of the old job, modified by the flags and argv.
func changed(ctx context.Context, a *cli.App, f *Flags, old *entropy.Job, argv []string) (entropy.Submission, Files, error) {
	given := f.given
	f.inherit(old)
	sub, err := f.submission(ctx, a, argv)
	if err != nil {
		return sub, nil, err
	}
	if old.Array != nil && sub.Array == nil {
		return sub, nil, cli.Usagef("%s is an array", cli.JobRef(old)).WithHint("say which members the copy has, as in --array 0-9 or --each-line FILE")
	}
	if old.Array != nil && sub.Array.MaxRunning == 0 && !given.Changed("max-running") {
		sub.Array.MaxRunning = old.Array.MaxRunning
	}
	if old.Array != nil && !given.Changed("max-failures") {
		sub.Array.MaxFailures = old.Array.MaxFailures
	}
	files, err := f.gatherAll(ctx, a)
	if err != nil {
		return sub, nil, err
	}
	if len(argv) == 0 {
		files.keepExecutable(&old.Spec)
	}
	if err := files.Describe(&sub.Spec); err != nil {
		return sub, nil, err
	}
	spec := old.Spec
	f.start = moveBack(&spec)
	spec.RetryOf, spec.Array, spec.Console, spec.After = "", nil, nil, jobs.SubmittedDependencies(spec.After)
	spec.Labels = withoutKeys(spec.Labels, map[string]string{jobs.LabelRetryOf: "", reruns.LabelFirstRun: "", schedules.LabelSchedule: ""})
	given.VisitAll(func(flag *pflag.Flag) {
		i := slices.IndexFunc(options, func(o option) bool { return o.name == flag.Name })
		if flag.Changed && i >= 0 && options[i].take != nil {
			options[i].take(&spec, &sub.Spec)
		}
	})
	if len(argv) > 0 {
		spec.Command, spec.Handler, spec.Payload = argv, "", nil
	} else if f.Spec.Handler != "" {
		spec.Command = nil
	}
	sub.Spec = spec
	if err := keepBatch(&sub, &old.Spec, len(argv) > 0 || given.Changed("nodes")); err != nil {
		return sub, nil, err
	}
	if err := f.checkWorker(ctx, a, &sub.Spec); err != nil {
		return sub, nil, err
	}
	if f.Here {
		project, err := f.placeAgain(ctx, a, &sub.Spec, &old.Spec)
		if files = append(files, project...); err != nil {
			return sub, nil, err
		}
	}
	return sub, files, cmp.Or(checkOwnProject(&sub.Spec), moveBelow(&sub.Spec, f.start), sub.Spec.Validate())
}

// checkOwnProject explains why a spec that was copied from another user's job or schedule is invalid.
func checkOwnProject(spec *entropy.JobSpec) error {
	if spec.Project == nil || spec.Project.SHA256 != redact.Hidden {
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: the project is private to its owner").
		WithHint("give your own with --project or --here; the owner of a job can open its files with entropy share")
}

// inherit fills in the settings of the old job that the given flags depend on.
func (f *Flags) inherit(old *entropy.Job) {
	if n := old.Spec.Nodes; n != nil && !f.given.Changed("nodes") { // the other multi-node flags require --nodes
		f.nodes = fmt.Sprintf("%d-%d", n.Fewest(), n.Most)
	}
	if f.saves.Interval != 0 && f.Spec.Handler == "" && !f.given.Changed("checkpoint-signal") { // keep the old signal, which --checkpoint would clear
		f.saves.Signal = old.Spec.Checkpoint.SignalName()
	}
	if f.Spec.Retry.LostTimeout != 0 && !f.given.Changed("no-retry") { // --lost-timeout requires --no-retry
		f.Spec.Retry.NoRetry = old.Spec.Retry.NoRetry
	}
	if old.Spec.Here != nil && !f.given.Changed("here") { // these flags decide where the job runs
		f.Here = f.ProjectDir != "" || dirid.ModeOf(&old.Spec) == dirid.InPlace && (f.setup != "" || len(f.inputFrom) > 0)
	}
}

// keepBatch copies the script and batch settings to the clone of an sbatch job. The "reshaped" argument means that the
// user gave a new command or node count, which is an error for such a job.
func keepBatch(sub *entropy.Submission, old *entropy.JobSpec, reshaped bool) error {
	if old.Batch == nil {
		return nil
	}
	if reshaped {
		return cli.Usagef("an sbatch job keeps its script and its nodes; to change them, run sbatch again")
	}
	spec, batch := &sub.Spec, *old.Batch
	isScript := func(in entropy.Input) bool { return "./"+in.Path == old.Command[0] }
	if i := slices.IndexFunc(old.Inputs, isScript); i >= 0 && !slices.ContainsFunc(spec.Inputs, isScript) {
		spec.Inputs = append(slices.Clip(spec.Inputs), old.Inputs[i])
	}
	batch.Variables = Overlay(batch.Variables, nil)
	SetArrayVariables(batch.Variables, sub.Array)
	spec.Batch = &batch
	return nil
}

// takeInputs replaces a job's inputs, but not its standard input.
func takeInputs(to, from *spec) {
	stdin, _ := to.SplitStdin()
	if to.Inputs, to.InputTrees = from.Inputs, from.InputTrees; stdin != nil {
		to.Inputs = append(slices.Clip(to.Inputs), *stdin)
	}
}

// takeNodes returns a function that copies one multi-node setting and keeps the others.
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

// takeDependencies returns a function that copies one kind of dependency between specs and keeps the other kind. It
// copies those from --input-from if its argument is true, and those from --after otherwise.
func takeDependencies(results bool) func(to, from *entropy.JobSpec) {
	return func(to, from *entropy.JobSpec) {
		kept := slices.DeleteFunc(slices.Clone(to.After), func(d entropy.Dependency) bool { return d.Into != "" == results })
		to.After = append(kept, slices.DeleteFunc(slices.Clone(from.After), func(d entropy.Dependency) bool { return d.Into != "" != results })...)
	}
}

// takeCheckpoint returns a function that copies one checkpoint setting and keeps the others.
func takeCheckpoint(take func(to, from *saves)) func(to, from *spec) {
	return func(to, from *spec) {
		p := *cmp.Or(to.Checkpoint, new(saves))
		if take(&p, cmp.Or(from.Checkpoint, new(saves))); to.Checkpoint != nil || p != (saves{}) {
			to.Checkpoint = &p
		}
	}
}

func takeLabels(to, from *spec)  { to.Labels = Overlay(to.Labels, from.Labels) }
func takeRequire(to, from *spec) { to.Require = Overlay(to.Require, from.Require) }

func takeProject(to, from *spec) { (&entropy.RetryChanges{Project: from.Project}).Apply(to) }

func takeSetup(to, from *spec) {
	if (&entropy.RetryChanges{Setup: from.Setup}).Apply(to); from.Setup == nil {
		to.Setup = nil
	}
}

func takeEnv(to, from *spec) {
	to.Env, to.Secrets = Overlay(to.Env, from.Env), withoutKeys(to.Secrets, from.Env)
}

func takeSecrets(to, from *spec) {
	to.Env, to.Secrets = withoutKeys(to.Env, from.Secrets), Overlay(to.Secrets, from.Secrets)
}

func takeKey(to, from *spec) {
	to.ConcurrencyKey, to.Disconnect.Worker = from.ConcurrencyKey, from.Disconnect.Worker
}

func takeNotify(to, from *spec) {
	if to.Notify = from.Notify; to.Notify == "" {
		to.NotifyOn = ""
	}
}

func takeNoRetry(to, from *entropy.JobSpec) {
	to.Retry.NoRetry, to.Retry.LostTimeout = from.Retry.NoRetry, from.Retry.LostTimeout
}

// takeWorker moves a job to another worker; --worker "" lets it run on any.
func takeWorker(to, from *entropy.JobSpec) {
	to.Require = Overlay(withoutKeys(to.Require, map[string]string{jobs.LabelWorker: ""}), from.Require)
}

// takeResources changes the given resources; an amount of 0 removes one.
func takeResources(to, from *entropy.JobSpec) {
	(&entropy.RetryChanges{Resources: from.Resources}).Apply(to)
}

// withoutKeys returns a copy of base that lacks the keys of other.
func withoutKeys(base, other map[string]string) map[string]string {
	m := maps.Clone(base)
	maps.DeleteFunc(m, func(k, _ string) bool { _, there := other[k]; return there })
	return m
}

// Overlay returns a copy of base merged with the second map, whose entries take precedence.
func Overlay[M ~map[K]V, K comparable, V any](base, over M) M {
	m := maps.Clone(base)
	if m == nil {
		m = make(M, len(over))
	}
	maps.Copy(m, over)
	return m
}
