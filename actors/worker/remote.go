package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/internal/step"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// A worker starts its own program again to hold its jobs. That process never gets as
// far as the program's main function, which needs no line for it.
func init() {
	if supervisor.Wanted() && len(os.Args) > 1 && os.Args[1] == supervisorArgument {
		os.Exit(supervisor.Main(os.Args[2:]))
	}
	if step.Wanted() { // a batch job calls it as srun
		os.Exit(step.Main())
	}
}

// supervisorArgument leads to the supervisor in a program that is a worker.
const supervisorArgument = "supervisor"

// SupervisorMain is the supervisor process: the program behind
// Config.SupervisorCommand calls it with the remaining arguments and exits with
// what it returns. A program that leaves SupervisorCommand empty need not call it.
func SupervisorMain(args []string) int { return supervisor.Main(args) }

// supervisorPatience bounds a supervisor's start: it may have to end what one
// before it left.
const supervisorPatience = 60 * time.Second

// remote is the executor of commands: the supervisor, over its socket. It
// connects again by itself, and starts a supervisor when there is none.
type remote struct {
	conf     Config
	root     *workspace.Root // of the supervisor's workspaces, for inputs and logs
	jobs     string          // where they are; "" in the worker's directory
	accounts *accounts
	fresh    bool              // no supervisor was running when the agent started
	left     grantqueue.Report // the grants that an earlier agent left waiting

	images atomic.Pointer[container.Runtime] // what runs images; nil while nothing does

	mu       sync.Mutex
	client   *supervisor.Client   // nil while there is none
	takeover *supervisor.Takeover // nil unless an earlier agent started the supervisor
	spawned  int                  // the PID of the supervisor that this agent started last
	closed   bool
}

// openRemote finds or starts the supervisor.
func openRemote(ctx context.Context, conf Config, jobs string, by *accounts) (*remote, error) {
	root, err := workspace.OpenShared(conf.DataDir, jobs)
	if err != nil {
		return nil, err
	}
	r := &remote{conf: conf, root: root, jobs: jobs, accounts: by}
	c, err := r.connected(ctx)
	if err != nil {
		return r, err
	}
	r.fresh = c.Hello().PID == r.spawned
	if r.left, err = r.updateGrants(ctx, grantOrder{Recall: true}); err != nil {
		return r, err
	}
	if h := c.Hello(); h.PID != r.spawned && h.Running == 0 {
		conf.Logger.Info("replacing the idle supervisor of an earlier agent", slog.String("release", h.Version))
		if err := c.Shutdown(ctx); err != nil {
			return r, err
		}
		_, err = r.connected(ctx)
	}
	return r, err
}

// sweep removes the workspaces of assignments that nobody holds. No assignment
// may be on its way.
func (r *remote) sweep(held []entropy.Held) {
	keep := make(map[entropy.AssignmentID]bool, len(held))
	for _, h := range held {
		keep[h.AssignmentID] = true
	}
	r.root.Sweep(func(id entropy.AssignmentID) bool { return keep[id] }, r.conf.Logger)
}

// connected returns the connection, making one if need be.
func (r *remote) connected(ctx context.Context) (*supervisor.Client, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, errors.New("the node has stopped")
	}
	if r.client != nil {
		select {
		case <-r.client.Gone():
			r.conf.Logger.Warn("the supervisor has exited; starting a new one")
			r.client = nil
		default:
			return r.client, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, supervisorPatience)
	defer cancel()
	var err error
	r.client, err = supervisor.Dial(ctx, r.conf.DataDir)
	if r.takeover = nil; err == nil && r.client.Hello().PID != r.spawned {
		r.takeover = supervisor.NewTakeover(r.client.Hello())
	}
	if err == nil || entropy.ErrorCode(err) == entropy.CodeConflict || outOfResources(err) {
		return r.client, err
	}
	spawn := supervisor.Spawn
	if r.conf.Limits.On {
		spawn = supervisor.SpawnApart
	}
	if r.client, err = spawn(ctx, r.conf.SupervisorCommand, r.conf.DataDir, r.conf.Version, r.conf.SupervisorIdleExit); err != nil {
		return nil, err
	}
	r.spawned = r.client.Hello().PID
	r.conf.Logger.Info("supervisor started", slog.Int("pid", r.client.Hello().PID))
	return r.client, nil
}

// close lets go of the supervisor. If it runs nothing it ends, otherwise it goes
// on without an agent.
func (r *remote) close(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if r.client == nil {
		return nil
	}
	err := r.client.Shutdown(ctx)
	if entropy.ErrorCode(err) == entropy.CodeConflict {
		r.conf.Logger.Info("jobs go on under the supervisor; the next agent reports them", slog.Int("pid", r.client.Hello().PID))
		err = nil
	}
	r.client.Close()
	return err
}

func (r *remote) spoolID() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.client == nil {
		return ""
	}
	return r.client.Hello().SpoolID
}

func (r *remote) check(a *entropy.Assignment) error {
	if a.Spec.Image != "" && r.runtime() == nil {
		return entropy.Errorf(entropy.CodeInvalid, "this worker has no working container runtime")
	}
	if err := r.checkConsole(&a.Spec); err != nil {
		return err
	}
	if err := r.checkSecrets(&a.Spec); err != nil {
		return err
	}
	if a.Spec.Checkpoint.SignalName() != "" && !r.signals() {
		return entropy.Errorf(entropy.CodeUnavailable, "this worker cannot signal jobs until its supervisor has been replaced")
	}
	if a.Spec.NeedsTrees() && !r.trees() {
		return entropy.Errorf(entropy.CodeUnavailable, "this worker cannot run projects until its supervisor has been replaced")
	}
	as := r.accounts.like(a)
	return as.Do(func() error { return supervisor.CheckAssignment(a) })
}

// runtime returns what runs images now, or nil. A supervisor that is older than
// images would run the command without its image.
func (r *remote) runtime() *container.Runtime {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.client == nil || !r.client.Hello().Images {
		return nil
	}
	return r.images.Load()
}

func (r *remote) start(ctx context.Context, items []supervisor.StartItem) ([]*entropy.Error, error) {
	c, err := r.connected(ctx)
	for i := 0; i < len(items) && err == nil; i++ {
		err = r.adapt(c, &items[i])
	}
	if err != nil {
		return nil, err
	}
	return c.Start(ctx, items)
}

// adapt completes an item for the supervisor that will start it.
func (r *remote) adapt(c *supervisor.Client, item *supervisor.StartItem) error {
	if r.accounts.who != RunAsWorker && c.Hello().Jobs != r.jobs { // it would run it by the worker's account
		return errors.New("the supervisor runs an older release that does not support job accounts")
	}
	if item.Assignment.Spec.Image != "" {
		item.Runtime = r.runtime()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.takeover.Apply(item)
	return nil
}

// queuesGrants reports whether the supervisor has a queue for grants.
func (r *remote) queuesGrants() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.client != nil && r.client.Hello().Grants
}

func (r *remote) updateGrants(ctx context.Context, o grantOrder) (grantqueue.Report, error) {
	c, err := r.connected(ctx)
	for i := 0; i < len(o.Items) && err == nil; i++ {
		err = r.adapt(c, &o.Items[i].Job)
	}
	if err != nil || !c.Hello().Grants && len(o.Items) == 0 {
		return grantqueue.Report{}, err
	}
	return c.UpdateGrants(ctx, o)
}

func (r *remote) stop(ctx context.Context, stops []entropy.StopDirective) error {
	c, err := r.connected(ctx)
	if err != nil {
		return err
	}
	return c.Stop(ctx, stops)
}

func (r *remote) renew(ctx context.Context, ids []entropy.AssignmentID, trust time.Duration) error {
	c, err := r.connected(ctx)
	if err != nil {
		return err
	}
	return c.Renew(ctx, ids, trust)
}

// shorten reports whether the supervisor has confirmed that it trusts a lease no longer than until trust.
func (r *remote) shorten(ctx context.Context, id entropy.AssignmentID, trust time.Duration) bool {
	c, err := r.connected(ctx)
	return err == nil && c.Shorten(ctx, id, trust)
}

func (r *remote) held(ctx context.Context) ([]entropy.Held, error) {
	c, err := r.connected(ctx)
	if err != nil {
		return nil, err
	}
	return c.Held(ctx)
}

func (r *remote) gatherExits(ctx context.Context, after uint64, limit int, delay time.Duration) ([]spool.Exit, error) {
	c, err := r.connected(ctx)
	if err != nil {
		return nil, err
	}
	return c.GatherExits(ctx, after, limit, delay)
}

func (r *remote) ends(ctx context.Context, after uint64) ([]entropy.AssignmentID, uint64, error) {
	c, err := r.connected(ctx)
	if err != nil {
		return nil, 0, err
	}
	return c.Ends(ctx, after)
}

func (r *remote) amend(ctx context.Context, x spool.Exit) error {
	c, err := r.connected(ctx)
	if err != nil {
		return err
	}
	return c.Amend(ctx, x)
}

func (r *remote) decide(ctx context.Context, ds []spool.Decision) error {
	c, err := r.connected(ctx)
	if err != nil {
		return err
	}
	return c.Decide(ctx, ds)
}

// lockAgent keeps a second agent off a state directory.
func lockAgent(state string) (io.Closer, error) {
	lock, err := supervisor.Lock(state + "/agent.lock")
	if err != nil {
		return nil, fmt.Errorf("another worker uses %s: %w", state, err)
	}
	return lock, nil
}
