package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/internal/earlystop"
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/internal/homes"
	"github.com/entropy-fabric/entropy/actors/worker/internal/meter"
	"github.com/entropy-fabric/entropy/actors/worker/internal/unknown"
	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
	"github.com/entropy-fabric/entropy/actors/worker/internal/warm"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// DefaultMaxLog is how much of each stream of output is kept, in bytes.
const DefaultMaxLog = longlog.DefaultLimit

// StartItem is a request to start an assignment.
type StartItem struct {
	Assignment jobs.Assignment    `json:"assignment"`
	Trust      time.Duration      `json:"trust"`              // until when the lease can be trusted, on the boot clock
	MaxLog     int64              `json:"max_log,omitempty"`  // bytes kept of each output stream; 0 means DefaultMaxLog
	Stdin      bool               `json:"stdin,omitempty"`    // its workspace has its standard input
	Runtime    *container.Runtime `json:"runtime,omitempty"`  // the container runtime; nil if the job has no image
	GPUs       device.Grant       `json:"gpus,omitzero"`      // settings that expose its GPUs
	As         runas.Account      `json:"as,omitzero"`        // the account that it runs as
	Worker     entropy.WorkerID   `json:"worker,omitempty"`   // the worker's name; only for a job from sbatch or --here
	Limits     Limits             `json:"limits,omitzero"`    // its resource limits
	Inherits   *Inheritance       `json:"inherits,omitempty"` // umask and rlimits; nil means the supervisor's own
	Program    string             `json:"program,omitempty"`  // the file to execute; "" means look up the job's command
	Same       exact.Run          `json:"same,omitzero"`      // the program and directory that the allowlist approved
	Key        []byte             `json:"key,omitempty"`      // a multi-node member's private key, stored readable only by its account
	Secrets    map[string][]byte  `json:"secrets,omitempty"`  // environment variables that are never stored; see Reveal
	Note       string             `json:"note,omitempty"`     // a line for the beginning of its standard error; "" for none
	Broken     string             `json:"broken,omitempty"`   // if set, the job does not run, and this is reported as a worker error
	Stopped    entropy.Reason     `json:"stopped,omitempty"`  // with Broken: it was stopped before it could run, for this reason

	// Slots is the number of jobs that may run under a lasting account at once; 0 for other accounts.
	Slots int `json:"slots,omitempty"`

	// MaxTime limits the job's setup and program together; 0 means no limit.
	MaxTime time.Duration `json:"max_time,omitempty"`

	// AwaitMembers makes the command wait after its setup, until [Client.Proceed].
	AwaitMembers bool `json:"await_members,omitempty"`

	// SpoolsOutput lets the supervisor store short output in the exit record ([spool.Exit].Output), from which the
	// agent reads it. It is not set for a job that could print a secret, because records stay in the spool's file for a
	// while after the result is delivered.
	SpoolsOutput bool `json:"spools_output,omitempty"`
	// FilesFollow is always set. Without it, a supervisor of release 0.6.0 drops a job's changes to its project.
	FilesFollow bool `json:"files_follow,omitempty"`
	// OwnPath allows a copy of the submitter's directory to be mounted at that directory's path.
	OwnPath bool `json:"own_path,omitempty"`
	// Call is set for a job that runs in the interpreter of a Python pool.
	Call *warm.Call `json:"call,omitempty"`
}

// Reveal merges the secrets into the job's environment, in memory. Call it only after the job has been recorded on
// disk.
func (it *StartItem) Reveal() {
	if len(it.Secrets) == 0 {
		return
	}
	env := make(map[string]string, len(it.Secrets)+len(it.Assignment.Spec.Env))
	maps.Copy(env, it.Assignment.Spec.Env)
	for name, value := range it.Secrets {
		env[name] = string(value)
	}
	it.Assignment.Spec.Env, it.Secrets = env, nil
}

// Engine runs commands. It implements all of the supervisor except its socket. It is safe for concurrent use.
type Engine struct {
	homes    homes.Holds
	log      *slog.Logger
	spool    *spool.Spool
	watch    *deadline.Watch
	grants   *grantqueue.Queue[StartItem]
	root     *workspace.Root
	slots    *slots
	spares   *spares
	copies   *copies
	groups   *cgroups // nil if cgroups are unavailable
	children *children
	parent   *parent
	requests evacuation.Dir
	init     initState

	names    *userdb.DB
	nameless atomic.Bool // the latest account could not be named, which was logged

	noNewPrivs bool // the supervisor has no_new_privs, so all jobs do

	interpreters warm.Idle[*interpreter]
	warm         sync.WaitGroup // counts the interpreters, idle or not

	builds    builds
	noOverlay sync.Once // logs why overlays fail

	suspects     *suspects
	containers   *boxes
	consoles     *consoles
	null         *os.File
	bootID       string
	jobs         string // parent of the jobs' workspaces; "" means the state directory
	homesDir     string // parent of the lasting accounts' homes, if jobs is set
	users        *runas.Pool
	account      account              // the default account for jobs
	login        []container.Variable // see workerVariables
	shortageWait time.Duration        // how long a run waits out a resource shortage
	workTimeout  time.Duration

	copying sync.Mutex
	copied  bool // this executable has been copied for jobs to run; see ownFile

	told      atomic.Pointer[json.RawMessage] // the settings last sent by Client.Tell
	hostKills hostKills

	lastWasBrief atomic.Bool // the most recently ended run was shorter than briefRun

	starting earlystop.Set
	runs     sync.Map // *run by assignment, until it has finished
	reading  sync.Map // assignments whose program has exited and whose artifacts are being collected
	programs sync.Map // *measured by assignment, while its command or setup runs

	sampler meter.Sampler
	begun   chan struct{} // wakes the sampler

	stopping  context.Context // ends when StopAll begins
	beginStop context.CancelFunc

	mu      sync.Mutex
	running int
	ceiling []uint64      // see Hello.Ceiling; replaced, never changed
	ending  bool          // no more runs may start
	suspect entropy.JobID // the job suspected of terminating the supervisor, if any
	idle    chan struct{} // closed and replaced when running falls to 0
	closing chan struct{}
	removal chan entropy.AssignmentID
	removed sync.WaitGroup
}

// OpenEngine opens the spool in a state directory, cleans up after any previous supervisor, and returns a ready
// engine. The caller holds the directory's lock.
func OpenEngine(state string, log *slog.Logger) (*Engine, error) {
	return openEngine(state, log, native)
}

func openEngine(state string, log *slog.Logger, by processTracker) (*Engine, error) {
	e := &Engine{log: log, idle: make(chan struct{}), closing: make(chan struct{}), removal: make(chan entropy.AssignmentID, 1024), consoles: newConsoles()}
	e.stopping, e.beginStop = context.WithCancel(context.Background())
	e.shortageWait, e.workTimeout, e.ceiling = shortageWait, workTimeout, ownCeiling()
	e.grants = grantqueue.New(boottime.Now, func(items []StartItem, by time.Duration) error { _, err := e.startBy(items, by); return err })
	var err error
	if e.bootID, err = boottime.BootID(); err != nil {
		return nil, err
	}
	if e.children, err = newChildren(by); err != nil {
		return nil, err
	}
	e.children.meterOf, e.begun = e.meterOfOrphan, make(chan struct{}, 1)
	e.suspects, e.requests = openSuspects(state, e.bootID, log), evacuation.Dir(state)
	e.parent = &parent{state: state, children: e.children, suspects: e.suspects, log: log}
	e.account = e.children.findAccount()
	e.login, e.names, e.noNewPrivs = workerVariables(), userdb.New(state), tame()
	e.users = &runas.Pool{Taken: e.children.takenUsers}
	g, err := guards.Read(state)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	e.jobs, e.homesDir = g.Jobs, g.Homes()
	if e.root, err = workspace.OpenShared(state, e.jobs); err != nil {
		return nil, err
	}
	e.spares = &spares{root: e.root, users: e.users, log: log}
	e.copies = &copies{dir: filepath.Join(state, "copies"), log: log}
	if e.null, err = os.Open(os.DevNull); err != nil {
		return nil, err
	}
	if e.spool, err = spool.Open(spool.Config{Path: filepath.Join(state, "spool.log"), Logger: log}); err != nil {
		return nil, err
	}
	e.parent.spool, e.children.spool = e.spool.ID(), e.spool.ID()
	if e.containers, err = openContainers(state, e.spool.ID(), e.children, log); err != nil {
		return nil, err
	}
	if err := e.recover(); err != nil {
		return nil, fmt.Errorf("clean up after the previous supervisor: %w", err)
	}
	e.copies.clear()
	if e.watch, err = deadline.NewWatch(); err != nil {
		return nil, err
	}
	e.slots = &slots{log: log}
	if e.groups, err = openCgroups(e.spool.ID()[:12]); err != nil {
		log.Warn("cgroups are unavailable; tracking job processes by process group, parent and environment", slog.Any("cause", err))
	}
	e.slots.cgroups, e.slots.why = e.groups, err
	e.removed.Go(e.remover)
	go e.sample()
	return e, nil
}

// Start starts assignments whose ACK was confirmed. It ignores any that are already running or awaiting a verdict.
// It returns one error or nil per item; an item with an error was neither started nor recorded.
func (e *Engine) Start(items []StartItem) ([]*entropy.Error, error) { return e.startBy(items, 0) }

// startBy is like Start, with a start deadline; see [grantqueue.Record].
func (e *Engine) startBy(items []StartItem, by time.Duration) ([]*entropy.Error, error) {
	results := make([]*entropy.Error, len(items))
	starts := make([]spool.Start, 0, len(items))
	index := make([]int, 0, len(items))
	for i, it := range items {
		if err := core.ValidateID("assignment", string(it.Assignment.AssignmentID)); err != nil {
			results[i] = entropy.AsError(err)
			continue
		}
		starts = append(starts, spool.Start{Salvage: salvageable(&it.Assignment.Spec), Owner: unknown.OwnerOf(&it.Assignment),
			JobID: it.Assignment.JobID, AssignmentID: it.Assignment.AssignmentID, GPUs: it.Assignment.GPUs,
			Attempt: it.Assignment.Attempt, BootID: e.bootID, Cgroup: e.slots.dir(), At: time.Now().UTC()})
		index = append(index, i)
	}
	e.starting.Add(starts)
	defer e.starting.Remove(starts)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ending {
		return nil, entropy.Errorf(entropy.CodeUnavailable, "the supervisor is stopping")
	}
	fresh, err := grantqueue.Record(e.spool, starts, by)
	if err != nil {
		return nil, err
	}
	for n, i := range index {
		if fresh[n] {
			e.begin(items[i])
		}
	}
	return results, nil
}

// begin starts the goroutine of a run. The caller holds mu.
func (e *Engine) begin(it StartItem) {
	if it.MaxLog <= 0 {
		it.MaxLog = DefaultMaxLog
	}
	it.Reveal()
	e.lowerCeiling(it.Inherits)
	spec, umask := &it.Assignment.Spec, it.takeUmask()
	r := newRun(e, &it, e.root.Dir(it.Assignment.AssignmentID), new(meter.Meter))
	r.starter.umask = umask
	if spec.Setup != nil {
		r.setup.phase.Store(new(jobs.PhaseSetup))
		r.setup.proceed = make(chan struct{}, 1)
	}
	if spec.Console != nil {
		r.console = newConsole(&r.item.Assignment, r.signal)
		r.setup.console, r.directory.console = r.console, r.console
		e.consoles.add(r.console)
	}
	r.clock = runClock{assignment: &r.item.Assignment, watch: e.watch, began: boottime.Now(), maxTime: it.MaxTime}
	e.running++
	e.runs.Store(it.Assignment.AssignmentID, r)
	e.watch.Add(it.Assignment.AssignmentID, it.limits(), r)
	if stop, ok := e.starting.Stopped(it.Assignment.AssignmentID); ok {
		e.watch.Obey(stop)
	}
	retry.Wake(e.begun)
	go r.main()
}

// limits returns the deadlines of a run that starts now. If the run must stop before its lease expires, its default
// grace period is capped at a third of the lease's TTL, so that a short lease still leaves time to work.
func (it *StartItem) limits() deadline.Limits {
	spec := &it.Assignment.Spec
	l := deadline.Limits{Trust: it.Trust, Contract: spec.Disconnect.Worker == jobs.DisconnectStop, Grace: spec.Grace.D()}
	if most := it.Assignment.TTL.D() / 3; l.Contract && l.Grace == 0 && most > 0 {
		l.Grace = min(most, deadline.DefaultGrace)
	}
	if spec.RunTimeout > 0 {
		l.Timeout = boottime.Now() + spec.RunTimeout.D()
	}
	return l
}

// finish writes a run's result to the spool. If the disk is full, it retries until there is space, so the result is
// not lost.
func (e *Engine) finish(r *run, x spool.Exit) {
	e.charge(&x.Completion)
	e.consoles.release(r.console, e.closing)
	e.lastWasBrief.Store(boottime.Now()-r.clock.began < briefRun)
	defer func() {
		e.watch.Remove(x.ID())
		e.runs.Delete(x.ID())
		e.grants.Done(x)
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.running--; e.running == 0 {
			close(e.idle)
			e.idle = make(chan struct{})
		}
	}()
	for {
		err := e.spool.Exit(x)
		if err == nil {
			return
		}
		e.log.Error("cannot write the result of an assignment to the spool", slog.Any("error", err), slog.String("assignment_id", string(x.ID())))
		if entropy.ErrorCode(err) != entropy.CodeDiskFull {
			return
		}
		select {
		case <-e.closing:
			return // the start is in the spool, so the next supervisor will report the run
		case <-time.After(time.Second):
		}
	}
}

// charge fails the job that is suspected of having sent SIGTERM to the supervisor. The other jobs that the resulting
// shutdown ends count only as stopped.
func (e *Engine) charge(c *jobs.Completion) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c.JobID == e.suspect && c.Reason == entropy.ReasonContract {
		c.Outcome, c.Reason = jobs.OutcomeFailed, entropy.ReasonWorkerError
		c.Message = "the worker's supervisor received SIGTERM, most likely from this job"
	}
}

// Stop sends TERM to the given assignments, and kills their process trees after the grace period. It ignores
// assignments that are neither starting nor running.
func (e *Engine) Stop(stops []jobs.StopDirective) {
	for _, s := range stops {
		e.starting.Stop(s)
		e.watch.Obey(s)
	}
}

// Renew extends the trust deadline of assignments: the boot clock time until which their leases can be relied on.
func (e *Engine) Renew(ids []entropy.AssignmentID, trust time.Duration) {
	now := int64(boottime.Now())
	for _, id := range ids {
		e.watch.Renew(id, trust)
		v, _ := e.runs.Load(id)
		if r, ok := v.(*run); ok {
			r.clock.renewed.Store(now)
		}
	}
}

// Held returns every assignment that is running or awaiting a verdict. It doubles as a health check: it succeeds only
// if the deadline watch is running and the disk neither fails nor hangs; see [spool.Spool.Held].
func (e *Engine) Held(ctx context.Context) ([]entropy.Held, error) {
	if err := e.watch.Check(ctx); err != nil {
		return nil, err
	}
	_ = e.Running()          // blocks if mu is deadlocked
	_ = e.children.orphans() // reaps orphans that have exited
	e.grants.Sync()
	held, err := e.spool.Held(ctx)
	_ = e.Running() // takes mu, to wait for any start that is in the spool but not yet in e.runs
	for i := range held {
		held[i].Phase = e.setupPhase(held[i].AssignmentID)
		if _, reads := e.reading.Load(held[i].AssignmentID); reads && !held[i].Spooled {
			held[i].Phase = jobs.PhaseFiles
		}
		e.addSample(&held[i])
	}
	return held, err
}

// Decide removes assignments that have received a final verdict, and their files.
func (e *Engine) Decide(ds []spool.Decision) error {
	if err := e.spool.Decide(ds); err != nil {
		return err
	}
	for _, d := range ds {
		select {
		case e.removal <- d.AssignmentID:
		case <-e.closing: // the workspace is removed at the next start
		}
	}
	return nil
}

func (e *Engine) remover() {
	hourly := time.NewTicker(time.Hour)
	defer hourly.Stop()
	for {
		select {
		case <-hourly.C:
			e.root.KeepTemp()
		case id := <-e.removal:
			e.copies.keep(id, e.root.Dir(id))
			if err := e.spares.remove(id); err != nil {
				e.log.Warn("cannot remove a workspace", slog.Any("error", err))
			}
		case <-e.closing:
			return
		}
	}
}

// Running returns how many runs are in progress.
func (e *Engine) Running() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.running
}

// StopAll stops every run for a worker shutdown, and refuses new ones. It blocks until all have ended or ctx ends.
func (e *Engine) StopAll(ctx context.Context) error {
	starts, _ := e.spool.Unfinished()
	e.mu.Lock()
	e.ending = true
	e.beginStop()
	if len(starts) > 0 {
		e.suspect = e.suspects.blame(starts, time.Now(), false)
	}
	e.mu.Unlock()
	for _, s := range starts {
		e.watch.Stop(s.AssignmentID, entropy.ReasonContract)
	}
	for {
		e.mu.Lock()
		n, idle := e.running, e.idle
		e.mu.Unlock()
		if n == 0 {
			return nil
		}
		select {
		case <-idle:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Close closes the engine. It leaves any remaining processes for the next supervisor to kill.
func (e *Engine) Close() error {
	e.mu.Lock()
	e.ending = true
	idle := e.running == 0
	close(e.closing)
	e.mu.Unlock()
	if e.evictInterpreters(0); idle {
		e.warm.Wait()
	}
	e.removed.Wait()
	e.containers.close(idle)
	e.slots.close()
	if e.groups != nil {
		e.groups.close()
	}
	e.spares.clear()
	e.copies.clear()
	e.root.Close()
	e.users.Close()
	e.names.Close()
	if idle {
		e.root.ForgetTemp()
	}
	close(e.children.spawner)
	return errors.Join(e.watch.Close(), e.spool.Close(), e.null.Close())
}
