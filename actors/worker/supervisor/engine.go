package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
)

// DefaultMaxLog is how much of each stream of output is kept, in bytes.
const DefaultMaxLog = 16 << 20

// StartItem asks that an assignment begin.
type StartItem struct {
	Assignment entropy.Assignment `json:"assignment"`
	Trust      time.Duration      `json:"trust"`              // until when the lease can be trusted, on the boot clock
	MaxLog     int64              `json:"max_log,omitempty"`  // bytes of each stream; 0 means DefaultMaxLog
	Runtime    *container.Runtime `json:"runtime,omitempty"`  // what runs its image; nil without one
	GPUs       device.Grant       `json:"gpus,omitzero"`      // what it gets of the devices
	As         runas.Account      `json:"as,omitzero"`        // by whom it runs
	Worker     entropy.WorkerID   `json:"worker,omitempty"`   // its name; only for a batch job
	Limits     Limits             `json:"limits,omitzero"`    // what it may use
	Inherits   *Inheritance       `json:"inherits,omitempty"` // nil means the supervisor's own
	Program    string             `json:"program,omitempty"`  // the file to execute; "" means the one that its command names
	Same       exact.Run          `json:"same,omitzero"`      // what was looked at, and has to be what runs
	Key        []byte             `json:"key,omitempty"`      // of a member, by which the others know it; written for its account alone
	Secrets    map[string][]byte  `json:"secrets,omitempty"`  // variables that are written nowhere; see Reveal
	Note       string             `json:"note,omitempty"`     // a line for the beginning of its standard error; "" for none
	Broken     string             `json:"broken,omitempty"`   // why it cannot run after all: it is reported as a worker error at once
	Stopped    entropy.Reason     `json:"stopped,omitempty"`  // with Broken: it was stopped before it could run, for this reason

	// SpoolsOutput says that the agent reads [spool.Exit].Output. It is not set for a job that could
	// print a secret, because the spool's file keeps records after their jobs are decided.
	SpoolsOutput bool `json:"spools_output,omitempty"`
}

// Reveal puts the secrets among the job's variables, in memory: what is written of a job
// has been written before.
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

// Engine runs commands. It is what the supervisor process is made of, apart
// from its socket. Its methods may be called from any goroutine.
type Engine struct {
	log      *slog.Logger
	spool    *spool.Spool
	watch    *deadline.Watch
	grants   *grantqueue.Queue[StartItem]
	root     *workspace.Root
	slots    *slots
	spares   *spares
	groups   *cgroups // nil: none on this machine
	children *children
	parent   *parent

	builds    builds
	noOverlay sync.Once // logs why overlays fail

	suspects *suspects
	boxes    *boxes
	consoles *consoles
	null     *os.File
	bootID   string
	jobs     string // where their directories are; "" in the state directory
	users    *runas.Pool
	account  account       // that jobs run as, unless they are to run by another
	login    []variable    // of every job
	zone     string        // of the machine
	patience time.Duration // see hostPatience

	copying sync.Mutex
	copied  bool // this program is where jobs can start it; see ownFile

	told      atomic.Pointer[json.RawMessage] // what the agent last said of itself
	hostKills hostKills

	lastWasBrief atomic.Bool // the run that ended last; see briefRun

	runs    sync.Map // *run by assignment, until it has finished
	reading sync.Map // assignments whose program has ended and whose files are read
	reports sync.Map // where running programs say how far they are: a report by assignment

	mu      sync.Mutex
	running int
	ceiling []uint64      // see Hello.Ceiling; replaced, never changed
	ending  bool          // nothing is begun any more
	guilty  entropy.JobID // who wanted that, if it was a job
	idle    chan struct{} // closed and replaced when running falls to 0
	closing chan struct{}
	removal chan entropy.AssignmentID
	removed sync.WaitGroup
}

// OpenEngine opens the spool below a state directory, ends what a supervisor
// before left behind, and returns an engine that is ready. The caller holds the
// directory's lock.
func OpenEngine(state string, log *slog.Logger) (*Engine, error) {
	return openEngine(state, log, native)
}

func openEngine(state string, log *slog.Logger, by processTracker) (*Engine, error) {
	e := &Engine{log: log, idle: make(chan struct{}), closing: make(chan struct{}), removal: make(chan entropy.AssignmentID, 1024), consoles: newConsoles()}
	e.patience, e.ceiling = hostPatience, ownCeiling()
	e.grants = grantqueue.New(boottime.Now, func(items []StartItem) error { _, err := e.Start(items); return err })
	var err error
	if e.bootID, err = boottime.BootID(); err != nil {
		return nil, err
	}
	if e.children, err = newChildren(by); err != nil {
		return nil, err
	}
	e.suspects = openSuspects(state, e.bootID, log)
	e.parent = &parent{state: state, children: e.children, suspects: e.suspects, log: log}
	e.account = e.children.findAccount()
	e.login, e.zone = e.account.login(), localZone("/etc/localtime")
	e.users = &runas.Pool{Taken: e.children.takenUsers}
	if e.jobs, err = guards.Jobs(state); err != nil {
		return nil, err
	}
	if e.root, err = workspace.OpenShared(state, e.jobs); err != nil {
		return nil, err
	}
	e.spares = &spares{root: e.root, users: e.users, log: log}
	if e.null, err = os.Open(os.DevNull); err != nil {
		return nil, err
	}
	if e.spool, err = spool.Open(spool.Config{Path: filepath.Join(state, "spool.log"), Logger: log}); err != nil {
		return nil, err
	}
	e.parent.spool, e.children.spool = e.spool.ID(), e.spool.ID()
	if e.boxes, err = openBoxes(state, e.spool.ID(), e.children, log); err != nil {
		return nil, err
	}
	if err := e.recover(); err != nil {
		return nil, fmt.Errorf("clean up after the previous supervisor: %w", err)
	}
	if e.watch, err = deadline.NewWatch(); err != nil {
		return nil, err
	}
	e.slots = &slots{log: log}
	if e.groups, err = openCgroups(e.spool.ID()[:12]); err != nil {
		log.Warn("cgroups are unavailable; tracking job processes by process group, parent and environment", slog.Any("cause", err))
	}
	e.slots.cgroups, e.slots.why = e.groups, err
	e.removed.Go(e.remover)
	return e, nil
}

// Start begins assignments whose ACK was answered. One that is held already, or
// has ended undecided, is left as it is. The error of an item says why it could
// not be begun; it is then not held.
func (e *Engine) Start(items []StartItem) ([]*entropy.Error, error) {
	results := make([]*entropy.Error, len(items))
	starts := make([]spool.Start, 0, len(items))
	index := make([]int, 0, len(items))
	for i, it := range items {
		if err := entropy.ValidateID("assignment", string(it.Assignment.AssignmentID)); err != nil {
			results[i] = entropy.AsError(err)
			continue
		}
		starts = append(starts, spool.Start{Salvage: salvageable(&it.Assignment.Spec),
			JobID: it.Assignment.JobID, AssignmentID: it.Assignment.AssignmentID, GPUs: it.Assignment.GPUs,
			Attempt: it.Assignment.Attempt, BootID: e.bootID, Cgroup: e.slots.dir(), At: time.Now().UTC()})
		index = append(index, i)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ending {
		return nil, entropy.Errorf(entropy.CodeUnavailable, "the supervisor is stopping")
	}
	fresh, err := e.spool.Start(starts)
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
	spec := &it.Assignment.Spec
	r := &run{e: e, item: it, halted: make(chan struct{}), dir: e.root.Dir(it.Assignment.AssignmentID)}
	if spec.Console != nil {
		r.console = newConsole(&r.item.Assignment, r.signal)
		e.consoles.add(r.console)
	}
	r.began = boottime.Now()
	e.running++
	e.runs.Store(it.Assignment.AssignmentID, r)
	e.watch.Add(it.Assignment.AssignmentID, it.limits(), r)
	go r.main()
}

// limits returns the times that bound a run which begins now. One that must end with its
// lease has at most a third of that for its grace: a short lease leaves time to work.
func (it *StartItem) limits() deadline.Limits {
	spec := &it.Assignment.Spec
	l := deadline.Limits{Trust: it.Trust, Contract: spec.Disconnect.Worker == entropy.DisconnectStop, Grace: spec.Grace.D()}
	if most := it.Assignment.TTL.D() / 3; l.Contract && l.Grace == 0 && most > 0 {
		l.Grace = min(most, deadline.DefaultGrace)
	}
	if spec.RunTimeout > 0 {
		l.Timeout = boottime.Now() + spec.RunTimeout.D()
	}
	return l
}

// finish spools the end of a run. A full disk holds the run where it is until
// there is room: its result is not given up.
func (e *Engine) finish(r *run, x spool.Exit) {
	e.charge(&x.Completion)
	e.consoles.release(r.console, e.closing)
	e.lastWasBrief.Store(boottime.Now()-r.began < briefRun)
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
			return // the start is in the spool: the next supervisor reports it
		case <-time.After(time.Second):
		}
	}
}

// charge makes the end of a run a failure if it was the job that ended them all.
func (e *Engine) charge(c *entropy.Completion) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c.JobID == e.guilty && c.Reason == entropy.ReasonContract {
		c.Outcome, c.Reason = entropy.OutcomeFailed, entropy.ReasonWorkerError
		c.Message = "the worker's supervisor received SIGTERM, most likely from this job"
	}
}

// Stop asks running assignments to end: TERM, grace, KILL of the whole tree.
// Others are ignored.
func (e *Engine) Stop(stops []entropy.StopDirective) {
	for _, s := range stops {
		e.watch.Obey(s)
	}
}

// Renew moves the end of trust of assignments.
func (e *Engine) Renew(ids []entropy.AssignmentID, trust time.Duration) {
	now := int64(boottime.Now())
	for _, id := range ids {
		e.watch.Renew(id, trust)
		v, _ := e.runs.Load(id)
		if r, ok := v.(*run); ok {
			r.renewed.Store(now)
		}
	}
}

// Held returns every assignment that runs or has ended undecided. It answers
// only while the engine does its work: deadlines are kept and the spool's disk
// takes writes.
func (e *Engine) Held(ctx context.Context) ([]entropy.Held, error) {
	if err := e.watch.Check(ctx); err != nil {
		return nil, err
	}
	_ = e.Running()          // a lock that somebody holds for ever is noticed here
	_ = e.children.orphans() // reaps those that ended by themselves
	e.grants.Sync()
	held, err := e.spool.Held(ctx)
	for i := range held {
		if _, reads := e.reading.Load(held[i].AssignmentID); reads && !held[i].Spooled {
			held[i].Phase = entropy.PhaseFiles
		}
		if at, ok := e.reports.Load(held[i].AssignmentID); ok {
			held[i].Progress = at.(report).read()
		}
	}
	return held, err
}

// Decide forgets assignments that the fabric has decided, with their files.
func (e *Engine) Decide(ds []spool.Decision) error {
	if err := e.spool.Decide(ds); err != nil {
		return err
	}
	for _, d := range ds {
		select {
		case e.removal <- d.AssignmentID:
		case <-e.closing: // the next supervisor sweeps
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

// StopAll ends every run as the worker's own doing and blocks until all have
// ended or ctx has. Nothing is begun any more.
func (e *Engine) StopAll(ctx context.Context) error {
	starts, _ := e.spool.Unfinished()
	e.mu.Lock()
	e.ending = true
	if len(starts) > 0 {
		e.guilty = e.suspects.blame(starts, time.Now(), false)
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

// Close ends the engine. Runs in progress should have ended: their processes
// are left alone, for the next supervisor to end.
func (e *Engine) Close() error {
	e.mu.Lock()
	e.ending = true
	idle := e.running == 0
	close(e.closing)
	e.mu.Unlock()
	e.removed.Wait()
	e.boxes.close(idle)
	e.slots.close()
	if e.groups != nil {
		e.groups.close()
	}
	e.spares.clear()
	e.root.Close()
	e.users.Close()
	if idle {
		e.root.ForgetTemp()
	}
	close(e.children.spawner)
	return errors.Join(e.watch.Close(), e.spool.Close(), e.null.Close())
}
