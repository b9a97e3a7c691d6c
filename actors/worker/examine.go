package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/allow"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// Rules are what the owner of a node has decided about its jobs, and what it found there.
type Rules struct {
	At           time.Time        `json:"at"` // when the node said so
	Limits       Limits           `json:"limits"`
	Allow        string           `json:"allow"`      // the file of what may run; "" without one
	AllowProblem string           `json:"-"`          // why nothing runs; "" when that file is in order, or belongs to a worker of another user
	Containers   string           `json:"containers"` // what runs images; "" for nothing
	Devices      []entropy.Device `json:"devices"`
	ShowGPUs     string           `json:"show_gpus"`
}

// rules returns what holds for the node's jobs at this moment.
func (n *Node) rules() Rules {
	r := Rules{At: time.Now().UTC(), Limits: n.conf.Limits, Allow: n.conf.Allow, Devices: n.devices(), ShowGPUs: n.conf.ShowGPUs}
	if rt := n.runtime(); rt != nil {
		r.Containers = rt.Kind
	}
	return r
}

// tell leaves the rules with the supervisor, for [Examine].
func (n *Node) tell(ctx context.Context) {
	if n.exec == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := n.exec.connected(ctx)
	if err == nil {
		err = c.Tell(ctx, n.rules())
	}
	if err != nil { // one of an earlier release does not listen
		n.log.Debug("the supervisor was not told of the worker's rules", slog.Any("error", err))
	}
}

// Examination is what holds jobs at a worker.
type Examination struct {
	Running bool             // a worker's supervisor was asked; else one that was started for the purpose
	Rules   *Rules           // of the newest agent of that worker; nil if none has said them
	Trial   supervisor.Trial // what came of a process that broke its limits
}

// Examine finds out which limits hold the jobs of the worker with a data directory. Where
// none runs it tries what would hold those of a worker that this process started; command
// is the supervisor's then, as in Config.
func Examine(ctx context.Context, dataDir string, command []string) (x Examination, err error) {
	c, err := supervisor.Dial(ctx, dataDir)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return x, entropy.Errorf(entropy.CodeForbidden, "the worker in %s belongs to another user", dataDir).WithHint("run the command as that user, or as root")
	case err == nil:
		defer c.Close()
		x.Running = true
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
			_ = c.Shutdown(ctx) // it ends by itself as well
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
