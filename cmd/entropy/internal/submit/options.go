// Package submit builds job submissions from flags, script headers and job files. It uploads their local inputs and
// sends the submissions. All commands that create jobs use it.
//
// Each job option is one row of the table in options.go.
package submit

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

type (
	spec  = entropy.JobSpec
	nodes = entropy.Nodes
	saves = entropy.CheckpointPolicy
)

// options are the flags that describe a job. submit, run, clone, schedule and the #ENTROPY lines of
// a script all take them.
var options = []option{
	// Identity.
	parsed("id", func(f *Flags) any { return &f.id }, nil, "use this job `ID`; repeating the submission does not create a second job"),
	parsed("idempotency-key", func(f *Flags) any { return &f.key }, nil,
		"`KEY` that makes the submission safe to repeat, as an alternative to --id"),
	field("name", func(s *spec) *string { return &s.Name }, "job `NAME`; commands accept it in place of the ID"),
	field("queue", func(s *spec) *string { return &s.Queue }, "`QUEUE` to submit to (default \"default\", or the user's own queue)"),
	field("tenant", func(s *spec) *string { return &s.Tenant }, "`TENANT` that owns the job (default \"default\")"),
	parsed("label", func(f *Flags) any { return &f.label }, takeLabels, "add the label `KEY=VALUE` to the job, for filtering (repeatable)"),

	// Command and environment.
	field("handler", func(s *spec) *string { return &s.Handler }, "run the worker's Go handler `NAME` instead of ARGV"),
	parsed("payload", func(f *Flags) any { return &f.payload }, func(to, from *spec) { to.Payload = from.Payload },
		"argument for the handler: `JSON`, or @FILE"),
	field("image", func(s *spec) *string { return &s.Image },
		"run ARGV, or the image's default command, in the container image `REF`; requires a worker with podman, docker or nerdctl"),
	field("cwd", func(s *spec) *string { return &s.Cwd }, "run in `DIR`, an absolute path on the worker (default: a new scratch directory)"),
	field("actor", func(s *spec) *bool { return &s.Actor }, "give the job a token, children and a mailbox; see docs/jobs/actors.md"),
	field("persistent", func(s *spec) *bool { return &s.Persistent }, "make the job an actor that is held, with its state and messages, instead of failing"),
	parsed("env/e", func(f *Flags) any { return &f.env }, takeEnv, "set the environment variable `KEY=VALUE` (repeatable)"),
	parsed("secret", func(f *Flags) any { return &f.secret }, takeSecrets,
		"set an environment variable to a secret: `KEY=NAME` for a stored secret, or KEY=file:/PATH for a file on the worker (repeatable)"),

	// Files.
	parsed("here", func(f *Flags) any { return &f.Here }, func(to, from *spec) { to.Here = from.Here },
		"run in the current directory with your environment, or in a copy whose changes come back if workers do not share it"),
	parsed("input", func(f *Flags) any { return &f.input }, takeInputs,
		"upload the file or directory `PATH` to the job's working directory and ENTROPY_INPUT_DIR (repeatable)"),
	parsed("project", func(f *Flags) any { return &f.ProjectDir }, takeProject,
		"upload `DIR` and run the job in it, without what .gitignore and .entropyignore exclude"),
	parsed("links", func(f *Flags) any { return &f.links }, nil,
		"`CHOICE` for links that point outside the project: ship (upload the target), keep (workers have the path), or "+
			"PATH=CHOICE for one link (repeatable)"),
	parsed("setup", func(f *Flags) any { return &f.setup }, takeSetup,
		"build the job's environment once per worker from a pip, uv, conda or npm file or pyproject.toml, or with a shell "+
			"`COMMAND` that installs into $ENTROPY_ENV_DIR"),
	parsed("setup-file", func(f *Flags) any { return &f.setupFiles }, nil,
		"also give the setup the project's file or directory `PATH`, and rebuild when it changes (repeatable)"),
	field("artifact", func(s *spec) *[]string { return &s.Artifacts },
		"keep the files in the working directory that match the shell pattern `GLOB`; in an array, {} is the index (repeatable)"),
	field("artifacts-on", func(s *spec) *string { return &s.ArtifactsOn },
		"`WHEN` to keep artifacts: always (also after a failed attempt) or success (default always)"),

	// Scheduling.
	field("priority", func(s *spec) *int { return &s.Priority }, "priority, a `NUMBER` from -100 to 100; higher runs first"),
	parsed("hold", func(f *Flags) any { return &f.hold }, nil, "hold the job until entropy release"),
	parsed("not-before", func(f *Flags) any { return &f.NotBefore }, func(to, from *spec) { to.NotBefore = from.NotBefore },
		"do not start before `TIME`: a date and time, or a duration from now"),
	field("queue-timeout", func(s *spec) *entropy.Duration { return &s.QueueTimeout }, "fail the job if it has not started within `DURATION`"),
	parsed("after", func(f *Flags) any { return (*commaList)(&f.after) }, takeDependencies(false),
		"start after `JOB` succeeds, with JOB:failure after it fails or is canceled, or with JOB:end after it finishes in any "+
			"state; an array means all its members (comma-separated or repeatable)"),
	parsed("input-from", func(f *Flags) any { return &f.inputFrom }, takeDependencies(true),
		"start after `JOB` succeeds, with its artifacts in a directory named after it (\"results\" if it has no name), or in DIR "+
			"with DIR=JOB; each member of an array gets a subdirectory (repeatable)"),
	parsed("key", func(f *Flags) any { return &f.Spec.ConcurrencyKey }, takeKey,
		"run at most one job with this concurrency `KEY` at a time; implies --disconnect stop"),

	// Arrays.
	parsed("param", func(f *Flags) any { return &f.param }, nil,
		"submit an array with one job for each combination of `NAME=VALUES`, such as lr=0.1,0.01 or seed=1..5; the value is the "+
			"variable NAME, and replaces {NAME} in ARGV, --env and --artifact (repeatable)"),
	parsed("params", func(f *Flags) any { return onceFlag{&f.paramsFile, oneList} }, nil,
		"like --param, with one job for each row of the CSV `FILE` (- for standard input), whose first row has the names"),
	parsed("array", func(f *Flags) any { return onceFlag{&f.Array, oneList} }, nil,
		"submit an array with one job for each of the `INDEXES`: a range (0-99), a list (3,7,9) or a step (0-99:10), with %N to "+
			"run at most N at a time (1-10%2); the index replaces {} in ARGV and --env, and is in ENTROPY_INDEX"),
	parsed("each-line", func(f *Flags) any { return onceFlag{&f.EachLine, oneList} }, nil,
		"submit an array with one job for each non-blank line of `FILE` (- for standard input); the line replaces {} in ARGV and --env, and is in ENTROPY_LINE"),
	parsed("replace", func(f *Flags) any { return &f.replace }, nil, "use `TEXT` as the placeholder instead of {}, and allow other braces"),
	parsed("max-running", func(f *Flags) any { return &f.maxRunning }, nil,
		"run at most `N` members of the array at a time, like %N in --array (default: no limit)"),
	parsed("max-failures", func(f *Flags) any { return &f.maxFailures }, nil,
		"hold the array when `N` members have a failed attempt, so that you can edit and release it (default: no limit)"),

	// Placement and resources.
	parsed("worker", func(f *Flags) any { return &f.worker }, takeWorker, "run only on the worker with this `NAME`"),
	parsed("require", func(f *Flags) any { return &f.require }, takeRequire, "run only on workers with the label `KEY=VALUE` (repeatable)"),
	parsed("cpus", func(f *Flags) any { return &f.cpus }, takeResources, "`NUMBER` of CPUs to reserve, such as 2 or 0.5"),
	parsed("mem", func(f *Flags) any { return &f.memory }, takeResources, "memory to reserve, a `SIZE` such as 500M or 64Gi"),
	parsed("gpus", func(f *Flags) any { return &f.gpus }, takeResources, "`NUMBER` of GPUs to reserve, or a fraction of one"),
	parsed("resource", func(f *Flags) any { return &f.resource }, takeResources, "reserve a custom resource, `NAME=AMOUNT` (repeatable)"),
	field("gpu", func(s *spec) *string { return &s.GPU },
		"required GPU `MODEL`, such as h100, a100-80gb or \"rtx 3090\"; reserves one GPU unless --gpus is set"),
	parsed("gpu-mem", func(f *Flags) any { return &f.gpuMemory }, func(to, from *spec) { to.GPUMemory = from.GPUMemory },
		"minimum memory of each GPU, a `SIZE` such as 40G"),

	// Multi-node jobs.
	parsed("nodes", func(f *Flags) any { return &f.nodes }, takeNodes(func(to, from *nodes) { to.Most, to.Least = from.Most, from.Least }),
		"run a multi-node job on `NUMBER` hosts, or on a range such as 2-4 if it is elastic; resources are per host; implies --disconnect stop"),
	parsed("wait-for-host", func(f *Flags) any { return &f.hostWait }, takeNodes(func(to, from *nodes) { to.Wait = from.Wait }),
		"with a range in --nodes, wait `DURATION` for all hosts before running on fewer"),
	parsed("share-hosts", func(f *Flags) any { return &f.shareHosts }, takeNodes(func(to, from *nodes) { to.Share = from.Share }),
		"allow several members of a multi-node job on one host"),
	parsed("launch", func(f *Flags) any { return &f.launch }, takeNodes(func(to, from *nodes) { to.Launch = from.Launch }),
		"`MEMBERS` of a multi-node job that run ARGV: all, or first if it starts the others as mpirun does (default all)"),
	parsed("member", func(f *Flags) any { return &f.members }, takeNodes(func(to, from *nodes) { to.Members = from.Members }),
		"override the requirements of some members: `RANKS:FLAGS`, such as '0: --gpus 0 --mem 64G' or '1-2: --require rack=a' (repeatable)"),

	// Timeouts and retries.
	field("run-timeout", func(s *spec) *entropy.Duration { return &s.RunTimeout }, "stop an attempt after `DURATION`, such as 90s or 2h"),
	field("time", func(s *spec) *timeLimit { return (*timeLimit)(&s.RunTimeout) },
		"same as --run-timeout; the `DURATION` needs a unit (90m) or the form H:MM:SS"),
	field("grace", func(s *spec) *entropy.Duration { return &s.Grace }, "`DURATION` between SIGTERM and SIGKILL when the job is stopped (default 5s)"),
	field("max-attempts", func(s *spec) *int { return &s.Retry.MaxAttempts },
		"fail the job after this `NUMBER` of failed attempts (default 3; 10 for --handler; 1 for run, --here and --cwd)"),
	field("max-losses", func(s *spec) *int { return &s.Retry.MaxLosses },
		"fail the job after this `NUMBER` of lost workers; outages do not count, and a new checkpoint resets the count (default 5)"),
	parsed("no-retry", func(f *Flags) any { return &f.Spec.Retry.NoRetry }, takeNoRetry,
		"never run the job a second time, even if its worker is lost"),
	parsed("no-requeue", func(f *Flags) any { return &f.noRequeue }, takeNoRetry,
		"fail soon after the worker is lost, as in Slurm; same as --no-retry --lost-timeout 10s"),
	parsed("lost-timeout", func(f *Flags) any { return &f.Spec.Retry.LostTimeout }, takeNoRetry,
		"with --no-retry, wait `DURATION` for a lost worker to return before the job fails (default 24h)"),
	field("disconnect", func(s *spec) *string { return &s.Disconnect.Worker },
		"`MODE` of the job while its worker is disconnected: continue or stop (default continue)"),
	field("reassign-after", func(s *spec) *entropy.Duration { return &s.Disconnect.ReassignAfter },
		"reassign the job after its worker has been unreachable for `DURATION`; if the worker returns sooner, the job continues "+
			"there (default: set by the queue or the policy, otherwise the lease's 15s)"),
	field("preemptible", func(s *spec) *bool { return &s.Preemptible }, "allow the job to be stopped and requeued to make room for an urgent job"),
	field("restart-stuck", func(s *spec) *bool { return &s.RestartStuck },
		"allow the job to be stopped and run again, from its checkpoint, if it takes far longer than usual"),

	// Checkpoints.
	parsed("checkpoint", func(f *Flags) any { return &f.checkpoint }, func(to, from *spec) { to.Checkpoint = from.Checkpoint },
		"enable checkpoints: the job renames its state into $ENTROPY_CHECKPOINT_DIR/ready/, and later attempts find it in restored/"),
	parsed("checkpoint-signal", func(f *Flags) any { return &f.saves.Signal }, takeCheckpoint(func(to, from *saves) { to.Signal = from.Signal }),
		"send `SIGNAL` (USR1, USR2 or HUP) when the job should save a checkpoint; implies --checkpoint"),
	parsed("checkpoint-interval", func(f *Flags) any { return &f.saves.Interval }, takeCheckpoint(func(to, from *saves) { to.Interval = from.Interval }),
		"ask the job to save every `DURATION` (default: learned from the cost of a save and the host's failures)"),
	parsed("checkpoint-shards", func(f *Flags) any { return &f.saves.Shards }, takeCheckpoint(func(to, from *saves) { to.Shards = from.Shards }),
		"like --checkpoint, but each member saves its own shard as ready/step-N; a step is complete when all have saved it"),

	// Notifications.
	parsed("notify", func(f *Flags) any { return onceFlag{&f.Spec.Notify, "a job has only one notification target"} }, takeNotify,
		"send a message to `TARGET`, which an admin defines, when the job or array ends"),
	field("notify-on", func(s *spec) *string { return &s.NotifyOn }, "send the message on this `EVENT`: end (default) or fail"),
}

// option is one flag that describes a job.
type option struct {
	name, letter, usage string
	value               func(*Flags) any // a pointer to the flag's variable, or a pflag.Value
	// take copies the spec fields that this flag sets into the spec of an existing job, for "entropy clone" and
	// "entropy schedule update". It is nil if the flag is not part of the spec, or only modifies another flag.
	take func(to, from *spec)
}

// field declares a flag whose value is a field of the spec.
func field[T any](name string, of func(*spec) *T, usage string) option {
	return parsed(name, func(f *Flags) any { return of(&f.Spec) }, func(to, from *spec) { *of(to) = *of(from) }, usage)
}

// parsed declares a flag that does not map directly to a spec field. Its name is NAME or NAME/LETTER. The code in
// flags.go applies its value.
func parsed(name string, value func(*Flags) any, take func(to, from *spec), usage string) option {
	name, letter, _ := strings.Cut(name, "/")
	return option{name, letter, usage, value, take}
}

// commaList is a repeatable flag whose values are also split at commas.
type commaList []string

// Register adds the named options to s, or all of them if there are no names.
func (f *Flags) Register(s *pflag.FlagSet, names ...string) {
	f.given = s
	for _, o := range options {
		if len(names) > 0 && !slices.Contains(names, o.name) {
			continue
		}
		f.names = append(f.names, o.name)
		switch v := o.value(f).(type) {
		case *string:
			s.StringVar(v, o.name, "", o.usage)
		case *int:
			s.IntVar(v, o.name, 0, o.usage)
		case *bool:
			s.BoolVar(v, o.name, false, o.usage)
		case *[]string:
			s.StringArrayVarP(v, o.name, o.letter, nil, o.usage)
		case *commaList:
			s.StringSliceVar((*[]string)(v), o.name, nil, o.usage)
		case *entropy.Duration:
			cli.DurationVar(s, (*time.Duration)(v), o.name, 0, o.usage)
		default:
			s.Var(v.(pflag.Value), o.name, o.usage)
		}
	}
}

// GivenOption returns the name of an option that was given, or "".
func (f *Flags) GivenOption() string {
	if i := slices.IndexFunc(f.names, f.given.Changed); i >= 0 {
		return f.names[i]
	}
	return ""
}
