package worker

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// Config says what a worker node is.
type Config struct {
	// DataDir holds the node's state: spools, workspaces, input cache. One node
	// at a time may use it. It is made if it does not exist. Required.
	DataDir string
	// Home is the directory that users know as the worker's, for messages; "" means DataDir.
	Home string
	// Name is the worker's name in the fabric, for logs; the credential behind
	// Service decides. Required.
	Name entropy.WorkerID
	// Slots is how many assignments run at once; 0 means the number of CPUs.
	Slots int
	// Labels are offered to jobs that require them, beside the detected ones
	// (os, arch, and gpu where there is one), which they override.
	Labels map[string]string
	// Resources are what the node has to give, beside what is detected (cpu, mem,
	// and gpu where there are some), which they override. An amount of 0 hides one.
	Resources entropy.Resources
	// Service is the control plane. Required.
	Service entropy.WorkerService
	// Server returns the control plane's URLs, separated by commas, which actors get. Nil means that the node runs none.
	Server func() string
	// Handlers are the Go handlers offered, by name. A job with a handler goes
	// only to workers that offer it.
	Handlers map[string]Handler
	// Exec lets the node run commands, through the supervisor process. One of
	// Exec and Handlers is required.
	Exec bool
	// ContainerRuntime is the program that runs jobs with an image, if Exec is
	// set: "podman", "docker" or "nerdctl", or "auto" for the first of the three
	// that works; "" or "none" for no such jobs. It is looked for again every half
	// minute, and while there is none the node is offered no such jobs.
	ContainerRuntime string
	// ContainerArgs are added to the runtime's command for every container, as
	// "--network=none" or "--gpus=all".
	ContainerArgs []string
	// ShowGPUs says whether jobs that asked for no GPU see the node's: "never",
	// "always", or "auto", the default: if there is only one.
	ShowGPUs string
	// Allow is a file of what commands may do here, see package allow; "" means
	// everything that the node's account may.
	Allow string
	// RunAs is by whose account commands run: [RunAsWorker], which is the default,
	// [RunAsJob], [RunAsSubmitter], [RunAsAuto], or the name of an account. Groups may
	// follow, as in "job:video,data". All but the first need a worker that is root.
	RunAs string
	// Limits holds commands to what they asked for, and to what nobody may exceed.
	// The zero value leaves them what the machine gives.
	Limits Limits
	// Power names the supplies whose loss evacuates the node.
	Power Power
	// SupervisorCommand is the program that becomes the supervisor, with the
	// arguments that lead to [SupervisorMain]; flags are appended. Empty means
	// this executable with the argument "supervisor".
	SupervisorCommand []string
	// SupervisorIdleExit is how long a supervisor waits for an agent with
	// nothing to do; 0 means 10 s.
	SupervisorIdleExit time.Duration
	// Address returns the address by which jobs on other hosts reach those that run here;
	// nil or "" means that there are no other hosts.
	Address func() string
	// KeyHash is the SHA-256 of the worker's own key, hex, sent at registration.
	KeyHash string
	// Version is that of this program, sent at registration.
	Version string
	// MaxLog is how much of each stream of a job's output is kept, in bytes;
	// 0 means 16 MiB.
	MaxLog int64
	// CacheSize bounds the cache of job inputs, projects and environments, in bytes; 0 means a
	// tenth of the data directory's file system, and at least 4 GiB.
	CacheSize int64
	// MinFree is the free space on the data directory's file system, in bytes,
	// below which the node takes no more work; 0 means 16 MiB, negative none.
	MinFree int64
	// Grace is how long handlers may take to return when the node stops, and
	// between TERM and KILL for jobs that name none; 0 means 5 s.
	Grace time.Duration
	// Logger receives the node's log; nil discards it.
	Logger *slog.Logger

	bootID  string        // of tests
	devices device.Finder // of tests
	probe   time.Duration // between two looks for a container runtime; of tests
}

func (c Config) withDefaults() (Config, error) {
	if c.Slots == 0 {
		c.Slots = runtime.NumCPU()
	}
	c.MaxLog = cmp.Or(c.MaxLog, supervisor.DefaultMaxLog)
	c.MinFree = cmp.Or(c.MinFree, 16<<20)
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
	if err := entropy.ValidateID("worker name", string(c.Name)); err != nil {
		bad("%w", err)
	}
	if c.Service == nil {
		bad("a service to request work from is required")
	}
	if c.Slots < 1 || c.Slots > 100_000 {
		bad("%d slots; must be between 1 and 100,000", c.Slots)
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
		if err := entropy.ValidateID("resource", name); err != nil {
			bad("%w", err)
		}
		if amount < 0 || amount > entropy.MaxAmount || name == entropy.ResourceGPU && amount%entropy.Unit != 0 {
			bad("invalid amount of resource %s: %s; it must not be negative, and GPUs must be a whole number", name, amount)
		}
	}
	for name, h := range c.Handlers {
		if err := entropy.ValidateID("handler name", name); err != nil {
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
