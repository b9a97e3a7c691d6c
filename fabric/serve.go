package fabric

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/handler/jobfunc"
	"github.com/entropy-fabric/entropy/job"
)

// serveSlots is high because most handlers wait for I/O. One that computes requests CPUs, which limits it.
const serveSlots = 100

// Serve runs a worker for the given handlers until ctx ends, and then gives the running ones [WorkerConfig.StopTimeout]
// to finish. The worker runs no commands and no container images.
//
// Empty fields of cfg have defaults. The worker is named after the host and the program, stores its state in the
// user's default data directory, and joins the control plane that [job.Connect] finds. It reads the join token from
// TokenFile, or else from the file that ENTROPY_WORKER_TOKEN_FILE names, or else from the data directory of a
// control plane on this host. It needs the token only until it has joined. On a host with neither a login nor a control
// plane, it searches the local networks. Without a Logger, it writes warnings and errors to standard error.
func Serve(ctx context.Context, cfg WorkerConfig, handlers ...job.Handler) error {
	if len(handlers) == 0 {
		return entropy.Errorf(entropy.CodeInvalid, "no handlers were given").WithHint("create one with the Handle method of a job.Kind")
	}
	cfg, err := cfg.withServeDefaults(accepts)
	if err != nil {
		return err
	}
	cfg.NoCommands = true
	own, err := Handlers(handlers...)
	if err != nil {
		return err
	}
	maps.Copy(own, cfg.Handlers)
	cfg.Handlers = own
	w, err := OpenWorker(ctx, cfg)
	if e := entropy.AsError(err); err != nil && cfg.TokenFile == "" && reasons.NoToken.In(e.Message) { // its hint names flags, which the caller lacks
		return e.WithHint("create a join token with (umask 077; entropy token create --role join > join.token), " +
			"and start this program with ENTROPY_WORKER_TOKEN_FILE=join.token; later starts need no token")
	} else if err != nil {
		return err
	}
	return w.Run(ctx)
}

// Handlers converts handlers to the form that [WorkerConfig] takes. Use it for a worker that also runs commands, or
// that shares its process with a control plane.
func Handlers(handlers ...job.Handler) (map[string]worker.Handler, error) {
	all := make(map[string]worker.Handler, len(handlers))
	for _, h := range handlers {
		if all[h.Name] != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "there are two handlers for %q", h.Name)
		}
		all[h.Name] = serve(h.Do)
	}
	return all, nil
}

// withServeDefaults returns c with the defaults of [Serve] filled in. listens reports whether a server is at an address.
func (c WorkerConfig) withServeDefaults(listens func(address string) bool) (WorkerConfig, error) {
	program := filepath.Base(os.Args[0])
	c.Slots = cmp.Or(c.Slots, serveSlots)
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, entropy.Errorf(entropy.CodeInvalid, "cannot determine the host name: %v", err).WithHint("set the worker's Name")
		}
		c.Name = entropy.WorkerID(host + "-" + program)
	}
	finder := new(connect.Finder)
	if c.DataDir == "" {
		c.DataDir = filepath.Join(finder.DataDir(), "serve", string(c.Name))
	}
	if c.Control != nil {
		return c, nil
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	unnamed := c.Server == "" && finder.Getenv("ENTROPY_SERVER") == ""
	if c.Server == "" {
		var err error
		if c.Server, err = finder.Address(); err != nil {
			return c, err
		}
	}
	if c.TokenFile == "" {
		c.TokenFile = finder.Getenv("ENTROPY_WORKER_TOKEN_FILE")
	}
	if own := filepath.Join(finder.DataDir(), WorkerTokenFile); c.TokenFile == "" && connect.OnLoopback(c.Server) {
		if _, err := os.Stat(own); err == nil {
			c.TokenFile = own
			return c, nil
		}
	}
	if unnamed && !c.NoDiscovery && c.Server == "https://"+DefaultListen && !listens(DefaultListen) {
		c.Server = "" // the address was only a guess, so search as "entropy worker" does
	}
	return c, nil
}

// accepts reports whether a server listens at a TCP address.
func accepts(address string) bool {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	return err == nil && conn.Close() == nil
}

// serve adapts a job.Func to a worker.Handler.
func serve(do job.Func) worker.Handler {
	return func(ctx context.Context, run *worker.Run) (any, error) {
		r := &job.Run{Files: run, JobID: run.JobID, Attempt: run.Attempt, Payload: run.Payload, Env: run.Env, GPUs: run.GPUs, AssignmentID: run.AssignmentID}
		if client, ok := ctx.Value(actorClientKey{}).(*entropy.Client); ok {
			r.Own = client
		}
		return jobfunc.Call(ctx, do, r)
	}
}
