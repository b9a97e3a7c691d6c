package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/allow"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Rules describes a node's configured restrictions on jobs, and its detected container runtime and GPUs.
type Rules struct {
	At           time.Time     `json:"at"` // when the node reported them
	Limits       Limits        `json:"limits"`
	Allow        string        `json:"allow"`      // path of the allowlist, if any
	AllowProblem string        `json:"-"`          // why the allowlist is unusable; "" if it is valid, or the worker runs as another user
	Containers   string        `json:"containers"` // the container runtime, if any
	Devices      []jobs.Device `json:"devices"`
	ShowGPUs     string        `json:"show_gpus"`
	Unfit        string        `json:"unfit,omitempty"`         // why the node takes no jobs, if a check fails
	ContactError string        `json:"contact_error,omitempty"` // why the latest registration or heartbeat failed, if it did
	RuntimeDown  string        `json:"runtime_down,omitempty"`  // the container runtime that should work but does not, if any
	RuntimeError string        `json:"runtime_error,omitempty"` // why the installed container runtimes do not work, if none does
	GPUProblem   string        `json:"gpu_problem,omitempty"`   // why Devices may be wrong, as when nvidia-smi fails
}

func (n *Node) rules() Rules {
	r := Rules{At: time.Now().UTC(), Limits: n.conf.Limits, Allow: n.conf.Allow, Devices: n.devices(), ShowGPUs: n.conf.ShowGPUs, Unfit: n.unfit()}
	r.ContactError, _ = n.contactError.Load().(string)
	if found := n.gpus.seen(); found != nil {
		r.GPUProblem = found.Doubt()
	}
	if rt := n.runtime(); rt != nil {
		r.Containers = rt.Kind
	} else if n.wantsRuntime() {
		r.RuntimeDown = n.expectedRuntime()
		r.RuntimeError, _ = n.exec.runtimeError.Load().(string)
	}
	return r
}

// publishRules stores the node's rules in the supervisor, where [Examine] reads them.
func (n *Node) publishRules(ctx context.Context) {
	if n.exec == nil {
		return
	}
	n.publishing.Lock()
	defer n.publishing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := n.exec.connected(ctx)
	if err == nil {
		n.exec.rulesDue.Store(false)
		err = c.Tell(ctx, n.rules())
	}
	if err != nil {
		n.log.Debug("the supervisor was not told of the worker's rules", slog.Any("error", err))
	}
}

// publishContact stores the outcome of the latest registration or heartbeat, if it or the supervisor has changed, so
// that [Examine] can report it.
func (n *Node) publishContact(ctx context.Context, err error) {
	message := ""
	if err != nil {
		message = err.Error()
	}
	due := n.exec != nil && n.exec.rulesDue.Load()
	if old, _ := n.contactError.Swap(message).(string); (due || old != message) && ctx.Err() == nil {
		n.publishRules(ctx)
	}
}

// Examination reports which restrictions a worker enforces on jobs.
type Examination struct {
	Running bool             // the worker's agent and its supervisor both run
	Rules   *Rules           // as reported by the worker's latest agent; nil if none has reported them
	Trial   supervisor.Trial // the results of test processes that exceeded their limits
}

// Examine tests which limits the worker in dataDir enforces. If no worker is running, it starts a temporary supervisor
// to test what a worker started by this process would enforce. The command argument starts that supervisor, as
// Config.SupervisorCommand does.
func Examine(ctx context.Context, dataDir string, command []string) (x Examination, err error) {
	if pid := suspendedAgent(dataDir); pid != 0 {
		return x, entropy.Errorf(entropy.CodeInternal, "the worker in %s is suspended", dataDir).WithHint("resume it with: kill -CONT %d", pid)
	}
	dial, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := supervisor.Dial(dial, dataDir)
	for wait := newBackoff(); notListening(err) && needsSupervisor(dataDir) && dial.Err() == nil; { // it may be starting
		wait.Wait(dial)
		c, err = supervisor.Dial(dial, dataDir)
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return x, entropy.Errorf(entropy.CodeForbidden, "the worker in %s belongs to another user", dataDir).WithHint("run the command as that user, or as root")
	case err == nil:
		defer c.Close()
		x.Running = lockHeld(filepath.Join(dataDir, "agent.lock")) // a supervisor with jobs outlives its agent
	case dial.Err() != nil || needsSupervisor(dataDir):
		return x, entropy.Errorf(entropy.CodeInternal, "the supervisor in %s is not responding: %v", dataDir, err).
			WithHint("read the worker's log, and %s", filepath.Join(dataDir, "supervisor.log"))
	default:
		if len(command) == 0 {
			self, err := os.Executable()
			if err != nil {
				return x, err
			}
			command = []string{self, "supervisor"}
		}
		dir, err := os.MkdirTemp("", "entropy-doctor-")
		if err != nil {
			return x, err
		}
		defer os.RemoveAll(dir)
		if c, err = supervisor.SpawnApart(ctx, command, dir, "", time.Second); err != nil {
			return x, err
		}
		defer func() {
			_ = c.Shutdown(ctx) // otherwise it exits when idle
			c.Close()
		}()
	}
	if x.Trial, err = c.Try(ctx); err != nil {
		return x, fmt.Errorf("try the limits: %w", err)
	}
	if len(x.Trial.Told) > 0 {
		x.Rules = new(Rules)
		if err = json.Unmarshal(x.Trial.Told, x.Rules); err == nil && x.Rules.Allow != "" && os.Geteuid() == x.Trial.Found.UID {
			if _, aerr := allow.Open(x.Rules.Allow); aerr != nil {
				x.Rules.AllowProblem = aerr.Error()
			}
		}
	}
	return x, err
}

func notListening(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, supervisor.ErrGone)
}

// needsSupervisor reports whether an agent that needs a supervisor runs in dataDir. One that runs only Go handlers never starts one.
func needsSupervisor(dataDir string) bool {
	_, err := os.Stat(filepath.Join(dataDir, "supervisor.lock"))
	return err == nil && lockHeld(filepath.Join(dataDir, "agent.lock"))
}

// suspendedAgent returns the PID of the agent in dataDir if a signal has stopped it, or else 0.
func suspendedAgent(dataDir string) int {
	lock := filepath.Join(dataDir, "agent.lock")
	holder, _ := os.ReadFile(lock) // without a readable lock file, the PID is 0
	pid, _ := strconv.Atoi(strings.TrimSpace(string(holder)))
	if p, _ := system.ProcessOf(pid); p.Stopped && lockHeld(lock) {
		return pid
	}
	return 0
}
