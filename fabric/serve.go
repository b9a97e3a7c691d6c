package fabric

import (
	"context"
	"maps"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/handler/jobfunc"
	"github.com/entropy-fabric/entropy/job"
)

// Serve does the work that others ask for, until ctx ends: it runs the handlers for the
// jobs of their kinds, and nothing else, no commands and no images. What is empty in cfg
// has a useful default: the worker is named after the host and the program, keeps its
// state where the account keeps such things, and joins the fabric that [job.Connect]
// finds, on this host with the token that lies there, else with that of TokenFile or of
// the file that ENTROPY_WORKER_TOKEN_FILE names.
func Serve(ctx context.Context, cfg WorkerConfig, handlers ...job.Handler) error {
	if len(handlers) == 0 {
		return entropy.Errorf(entropy.CodeInvalid, "no handlers were given").WithHint("create one with the Handle method of a job.Kind")
	}
	cfg, err := cfg.serving()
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
	if err != nil {
		return err
	}
	return w.Run(ctx)
}

// Handlers returns handlers as a [WorkerConfig] has them, for a worker that runs commands
// as well, or that shares its process with a control plane.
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

// serving fills in what a program that serves handlers need not say.
func (c WorkerConfig) serving() (WorkerConfig, error) {
	program := filepath.Base(os.Args[0])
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
		}
	}
	return c, nil
}

// serve makes a worker's handler of a function.
func serve(do job.Func) worker.Handler {
	return func(ctx context.Context, run *worker.Run) (any, error) {
		r := &job.Run{Files: run, JobID: run.JobID, Attempt: run.Attempt, Payload: run.Payload, Env: run.Env, GPUs: run.GPUs, AssignmentID: run.AssignmentID}
		if client, ok := ctx.Value(actorClientKey{}).(*entropy.Client); ok {
			r.Own = client
		}
		return jobfunc.Call(ctx, do, r)
	}
}
