package fabric

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/internal/connect"
)

// actorKeys is the subdirectory of a worker's data directory that holds the client certificates of running handlers.
const actorKeys = "actor-keys"

type actorClientKey struct{}

// withActorClients wraps the worker's handlers. When a handler runs an actor job, the wrapper adds an API client to its
// context. The client uses the worker's connection settings and the token of the job's current attempt.
func (c *WorkerConfig) withActorClients(servers func() string) map[string]worker.Handler {
	all := make(map[string]worker.Handler, len(c.Handlers))
	for name, handle := range c.Handlers {
		if handle == nil {
			all[name] = nil // keep the nil handler, so that the worker rejects it
			continue
		}
		all[name] = func(ctx context.Context, run *worker.Run) (any, error) {
			if !run.Actor {
				return handle(ctx, run)
			}
			dir := filepath.Join(c.DataDir, actorKeys, string(run.AssignmentID))
			defer os.RemoveAll(dir)
			conf := entropy.ClientConfig{Server: run.Env[entropy.EnvServer], Token: run.Env[entropy.EnvToken], RootCAs: c.RootCAs, Proxy: c.Proxy}
			conf.Standbys = func() []string { return strings.Split(servers(), ",") }
			client, err := entropy.NewClient(connect.CertifiedIn(dir, conf))
			if err != nil {
				return nil, err
			}
			defer client.CloseIdle()
			return handle(context.WithValue(ctx, actorClientKey{}, client), run)
		}
	}
	return all
}
