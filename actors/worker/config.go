package worker

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/actorslots"
)

// Config configures a worker [Node].
type Config struct {
	// DataDir holds the node's state: spools, workspaces, input cache. One node
	// at a time may use it. It is made if it does not exist. Required.
	DataDir string
	// Home is the worker's directory as shown to users in messages; "" means DataDir.
	Home string
	// Name is the worker's name, for logs. The control plane identifies the worker by the credential that Service
	// uses. Required.
	Name entropy.WorkerID
	// Slots is how many assignments run at once; 0 means the number of CPUs.
	Slots int
	// ActorSlots is the number of further slots, which only runners use; 0 means none.
	ActorSlots int
	// Labels are matched against the requirements of jobs. They extend and override the detected labels (os, arch,
	// and gpu if present).
	Labels map[string]string
	// Resources is the node's capacity. It extends and overrides the detected resources (cpu, mem, and gpu if
	// present). An amount of 0 hides a resource.
	Resources entropy.Resources
	// Service is the control plane. Required.
	Service service.WorkerService
	// Secrets provides the secrets of jobs, and the tokens of actors. Without it, the worker refuses such jobs.
	Secrets service.SecretWorkerService
	// Server returns the control plane's comma-separated URLs, which are passed to actors. Nil disables actors.
	Server func() string
	// Handlers are the Go handlers offered, by name. A job with a handler goes
	// only to workers that offer it.
	Handlers map[string]Handler
	// Exec lets the node run commands, through the supervisor process. One of
	// Exec and Handlers is required.
	Exec bool
	// ContainerRuntime is the program that runs jobs with an image, if Exec is set: "podman", "docker", "nerdctl", or
	// "auto" for the first of these that works. "" or "none" disables such jobs. The node probes the runtime every
	// 30 s, and receives no container jobs while it is unavailable.
	ContainerRuntime string
	// ContainerArgs are extra runtime arguments for every container, such as "--network=none" or "--gpus=all".
	ContainerArgs []string
	// ShowGPUs controls whether jobs that request no GPU can see the node's GPUs: "never", "always", or "auto"
	// (the default), which shows the GPU if the node has only one.
	ShowGPUs string
	// Allow is the path of the allowlist file; see package allow. If it is empty, commands may do anything that
	// their account permits.
	Allow string
	// RunAs selects the account that commands run as: [RunAsWorker] (the default), [RunAsJob], [RunAsUserAccount], [RunAsLoginAccount], [RunAsSubmitter],
	// [RunAsAuto], or an account name. Groups may follow, as in "job:video,data". The worker must run as root to use
	// any account other than its own.
	RunAs string
	// BesideControl means that the worker's account can read the control plane's files. If [RunAsAuto] selects that account,
	// the node runs only admins' jobs.
	BesideControl bool
	// UIDRange is the range of UIDs that the worker accepts for users' lasting accounts, as FIRST-LAST. "" means the
	// control plane's default.
	UIDRange string
	// HomeSize is the size in bytes above which caches are removed from a lasting account's home directory. 0 means a
	// tenth of the disk, and at least 4 GiB.
	HomeSize int64
	// Limits enforces each command's resource requests and the worker's per-job maximums.
	// The zero value enforces nothing.
	Limits Limits
	// Power selects the power supplies to monitor. The node evacuates its jobs when one loses mains power.
	Power Power
	// SupervisorCommand is the command line that starts the supervisor, and must end up calling [SupervisorMain].
	// Flags are appended. Empty means this executable with the argument "supervisor".
	SupervisorCommand []string
	// SupervisorIdleExit is how long an idle supervisor waits for an agent before it exits; 0 means 10 s.
	SupervisorIdleExit time.Duration
	// Address returns the address by which jobs on other hosts reach those that run here;
	// nil or "" means that there are no other hosts.
	Address func() string
	// KeyHash is the SHA-256 of the worker's own key, hex, sent at registration.
	KeyHash string
	// Version is this program's version, sent at registration.
	Version string
	// MaxLog is how much of each stream of a job's output is kept, in bytes;
	// 0 means 4 GiB.
	MaxLog int64
	// CacheSize bounds the cache of job inputs, projects and environments, in bytes; 0 means a
	// tenth of the data directory's file system, and at least 4 GiB.
	CacheSize int64
	// MinFree is the free space on the data directory's file system, in bytes, below which the node takes no more
	// work. 0 means 16 MiB, and a negative value disables the check.
	MinFree int64
	// HealthCheck is a shell command that runs every 30 s. While it fails, the worker takes no jobs. "" means none.
	HealthCheck string
	// StopTimeout is how long running handlers may continue when the node stops, before their contexts are canceled.
	StopTimeout time.Duration
	// Grace is how long handlers may then take to return. It is also the time between TERM and KILL for jobs that set
	// no grace period. 0 means 5 s.
	Grace time.Duration
	// Logger receives the node's log; nil discards it.
	Logger *slog.Logger

	bootID  string        // overridden by tests
	devices device.Finder // overridden by tests
	probe   time.Duration // interval between container runtime probes; overridden by tests
}

func (c Config) withDefaults() (Config, error) {
	if c.Slots == 0 {
		c.Slots = runtime.NumCPU()
	}
	labels := map[string]string{}
	maps.Copy(labels, c.Labels)
	if delete(labels, actorslots.Label); c.ActorSlots > 0 {
		labels[actorslots.Label] = strconv.Itoa(c.ActorSlots)
	}
	c.Labels = labels
	c.MaxLog = cmp.Or(c.MaxLog, supervisor.DefaultMaxLog)
	c.MinFree = cmp.Or(c.MinFree, defaultMinFree)
	c.Grace = cmp.Or(c.Grace, deadline.DefaultGrace)
	c.ShowGPUs = cmp.Or(c.ShowGPUs, ShowGPUsAuto)
	c.probe = cmp.Or(c.probe, 30*time.Second)
	c.SupervisorIdleExit = cmp.Or(c.SupervisorIdleExit, supervisor.DefaultIdleExit)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	var err error
	if c.Exec && len(c.SupervisorCommand) == 0 {
		var self string
		if self, err = os.Executable(); err != nil {
			return c, fmt.Errorf("find the supervisor's program: %w", err)
		}
		c.SupervisorCommand = []string{self, supervisorArgument}
	}
	if c.bootID == "" {
		c.bootID, err = boottime.BootID()
	}
	if c.DataDir != "" && err == nil {
		c.DataDir, err = filepath.Abs(c.DataDir)
	}
	return c, err
}

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if c.DataDir == "" {
		bad("a data directory is required")
	}
	if err := core.ValidateID("worker name", string(c.Name)); err != nil {
		bad("%w", err)
	}
	if c.Service == nil {
		bad("a service to request work from is required")
	}
	if c.Slots < 1 || c.Slots > 100_000 {
		bad("%d slots; must be between 1 and 100,000", c.Slots)
	}
	if c.ActorSlots < 0 || c.ActorSlots > actorslots.Max {
		bad("%d actor slots; must be between 0 and 100,000", c.ActorSlots)
	}
	if !c.Exec && len(c.Handlers) == 0 {
		bad("the worker must run commands, handlers or both")
	}
	if !container.Valid(c.ContainerRuntime) {
		bad("invalid container runtime %q: must be auto, podman, docker, nerdctl or none", c.ContainerRuntime)
	}
	if !slices.Contains([]string{ShowGPUsAuto, ShowGPUsAlways, ShowGPUsNever}, c.ShowGPUs) {
		bad("invalid setting %q for showing GPUs: must be auto, always or never", c.ShowGPUs)
	}
	for name, amount := range c.Resources {
		if err := core.ValidateID("resource", name); err != nil {
			bad("%w", err)
		}
		if amount < 0 || amount > jobs.MaxAmount || name == jobs.ResourceGPU && amount%entropy.Unit != 0 {
			bad("invalid amount of resource %s: %s; it must not be negative, and GPUs must be a whole number", name, amount)
		}
	}
	for name, h := range c.Handlers {
		if err := core.ValidateID("handler name", name); err != nil {
			bad("%w", err)
		}
		if h == nil {
			bad("handler %q is nil", name)
		}
	}
	if err := c.Limits.validate(); err != nil {
		bad("%w", err)
	}
	if c.MaxLog < 0 || c.CacheSize < 0 || c.Grace < 0 || c.Power.Delay < 0 || c.SupervisorIdleExit < 0 {
		bad("sizes and durations must not be negative")
	}
	if len(errs) == 0 {
		return nil
	}
	return entropy.Errorf(entropy.CodeInvalid, "worker configuration: %v", errors.Join(errs...))
}
