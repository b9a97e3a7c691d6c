package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/internal/meter"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

const shellPath = "/bin/sh"

// SetupCommand returns the command that runs a setup's script.
func SetupCommand(script string) []string { return []string{shellPath, "-c", script} }

// builds ensures that only one run at a time builds a given environment. It is safe for concurrent use.
type builds struct {
	mu      sync.Mutex
	running map[workspace.Environment]*build
}

// build is an environment build in progress.
type build struct {
	spec *entropy.JobSpec // the job that runs the build
	done chan struct{}    // closed when the build ends
	// failure is set before done is closed, if the script exited with an error. It stays nil if the building job was
	// stopped or hit its own limits.
	failure *jobs.Completion
}

// begin returns the environment's current build. If there was none, the caller becomes the builder and must call end;
// otherwise end is nil.
func (b *builds) begin(env workspace.Environment, spec *entropy.JobSpec) (turn *build, end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if other := b.running[env]; other != nil {
		return other, nil
	}
	if b.running == nil {
		b.running = make(map[workspace.Environment]*build)
	}
	turn = &build{spec: spec, done: make(chan struct{})}
	b.running[env] = turn
	return turn, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.running, env)
		close(turn.done)
	}
}

// failsFor reports whether a finished build failed, and would fail the same way for another job because that job has
// the same variables and secrets.
func (b *build) failsFor(spec *entropy.JobSpec) bool {
	return b.failure != nil && maps.Equal(userVariables(b.spec), userVariables(spec)) && maps.Equal(b.spec.Secrets, spec.Secrets)
}

// userVariables returns a job's variables without those that tell the members of an array apart.
func userVariables(spec *entropy.JobSpec) map[string]string {
	env := maps.Clone(spec.Env)
	maps.DeleteFunc(env, func(name, _ string) bool { return strings.HasPrefix(name, "ENTROPY_") })
	return env
}

// admitToEnvironment lets the run's account read the software environments that were built for its tenant, by adding
// the account to the tenant's Unix group.
func (p *place) admitToEnvironment() error {
	if p.plan.Setup == nil {
		if p.item.Assignment.Spec.Setup != nil {
			return errors.New("the plan of the job's setup is missing from its workspace")
		}
		return nil
	}
	p.e.builds.mu.Lock()
	defer p.e.builds.mu.Unlock()
	gid, err := p.plan.Setup.Environment.Admit(p.item.As.UID != 0)
	if gid != 0 {
		p.setupGroup = gid
		p.item.As.Groups = append(slices.Clip(p.item.As.Groups), gid)
	}
	return err
}

// setup is the setup phase of a run: it builds the job's software environment, activates it, and waits for the other members.
type setup struct {
	e        *Engine
	item     *StartItem
	place    *place
	stop     *stopState
	shortage *shortage
	clock    *runClock
	meter    *meter.Meter
	console  *console // nil unless the job is interactive

	phase     atomic.Pointer[jobs.Phase] // nil unless the command is waiting for a setup to finish
	proceed   chan struct{}              // signals that all members have finished their setup
	took      time.Duration
	activated map[string]string // the variables set by activating the environment
}

// errSetupFailed ends a run whose completion already describes its failed setup.
var errSetupFailed = errors.New("the setup failed")

// ensureBuilt builds the run's environment unless it exists, or waits for the run that is building it.
func (s *setup) ensureBuilt(c *jobs.Completion, log *workspace.Log) error {
	if s.place.plan.Setup == nil {
		return nil
	}
	if why := s.place.plan.Setup.Problem; why != "" {
		c.Outcome, c.Reason, c.ExitCode, c.Message, c.Permanent = jobs.OutcomeFailed, entropy.ReasonExit, new(1), cut(why), true
		s.console.notef(log, "%s", c.Message)
		return errSetupFailed
	}
	if base := s.place.plan.Setup.Base; base != "" && !base.Use() {
		return workerFault(errors.New("the environment's dependencies were evicted from the cache just before the job started"))
	}
	env, spec := s.place.plan.Setup.Environment, &s.item.Assignment.Spec
	for !env.Use() {
		turn, end := s.e.builds.begin(env, spec)
		if end != nil {
			defer end()
			if env.Use() {
				return nil
			}
			err := s.build(c, log)
			if errors.Is(err, errSetupFailed) && c.Outcome == jobs.OutcomeFailed && c.Reason == entropy.ReasonExit && c.ExitCode != nil {
				turn.failure = new(*c)
			}
			return err
		}
		s.console.notef(log, "waiting for another job to build the environment")
		select {
		case <-turn.done:
		case <-s.stop.halted:
			return errors.New("stopped before it started")
		case <-s.e.closing:
			return errClosing
		}
		if f := turn.failure; turn.failsFor(spec) {
			c.Outcome, c.Reason, c.ExitCode, c.Permanent = f.Outcome, f.Reason, f.ExitCode, f.Permanent
			c.Message = fmt.Sprintf("its setup did not finish: exited with code %d in job %s, whose standard error has the setup's output", *f.ExitCode, f.JobID)
			s.console.notef(log, "%s", c.Message)
			return errSetupFailed
		}
	}
	return nil
}

// build builds the environment. If that fails, nothing of it is left.
func (s *setup) build(c *jobs.Completion, log *workspace.Log) (err error) {
	env, as, began := s.place.plan.Setup.Environment, &s.item.As, time.Now()
	defer func() {
		if err != nil {
			_ = env.Remove() // leftovers are never used, because they have no ready file
		}
	}()
	spec, choices := &s.item.Assignment.Spec, ""
	if spec.Here != nil && spec.Here.SetupForCopy { // the user has not chosen it
		choices = "; --setup FILE chooses another recipe, and --setup= uses the workers' software"
	}
	s.console.notef(log, "building the environment: %s%s", strings.Join(strings.Fields(cut(spec.Setup.Command)), " "), choices)
	if err := env.Begin(context.Background(), &s.place.plan, as.UID, as.GID); err != nil {
		return workerFault(fmt.Errorf("prepare the environment: %w", err))
	}
	result := *c
	if err := s.runScript(&result, log, s.place.plan.Setup.Script, env.Source()); err != nil {
		if errors.Is(err, errSetupFailed) {
			*c = result
		}
		return err
	}
	if result.Outcome != jobs.OutcomeSucceeded {
		*c = result
		c.Message = cut("its setup did not finish: " + result.Message + "; the job's standard error has the setup's output")
		if c.Reason == entropy.ReasonExit && !s.place.plan.Setup.Packages {
			s.console.notef(log, "the setup failed: %s; it has only the files that its command names, and those of --setup-file", result.Message)
		}
		return errSetupFailed
	}
	if list, err := jobfs.List(env.Dir()); !errors.Is(err, jobfs.ErrTooMany) && len(list) == 0 {
		s.console.notef(log, "the setup installed nothing into $ENTROPY_ENV_DIR; the job does not see the setup's working directory")
	}
	var size int64
	if as.Own {
		size, err = env.Seal(as.UID)
	} else { // seal with the account's permissions, because its other processes may replace files with symlinks
		err = as.Do(func() (err error) { size, err = env.Seal(0); return err })
	}
	if err == nil {
		err = env.Publish(size)
	}
	if err != nil {
		return workerFault(fmt.Errorf("save the environment: %w", err))
	}
	s.console.notef(log, "built the environment in %s", time.Since(began).Round(100*time.Millisecond))
	return nil
}

// runScript runs a script as a run of its own, with the job's account, limits and variables.
// All its output goes to the job's standard error.
func (s *setup) runScript(c *jobs.Completion, log *workspace.Log, script, cwd string) error {
	child := newRun(s.e, s.item, s.place.dir, s.meter)
	child.place.temp, child.place.plan, child.clock.job = s.place.setupTemp, s.place.plan, s.clock
	spec := &child.item.Assignment.Spec
	spec.Command, spec.Cwd, spec.Checkpoint, spec.Console, spec.Nodes = SetupCommand(script), cwd, nil, nil, nil
	child.item.Program, child.item.Same, child.setup.activated = shellPath, exact.Run{}, s.activated
	child.item.Assignment.Rank, child.item.Assignment.Members, child.item.Assignment.Places = 0, 0, nil
	if exported.In(spec) {
		if err := prepareSetup(&child.place, !s.item.inPlace(), c); err != nil {
			return err
		}
	}
	var b *slot
	if err := s.shortage.retry(func() (err error) { b, err = s.e.slots.getWithReserve(&s.item.As); return err }); err != nil {
		return workerFault(fmt.Errorf("prepare the setup: %w", err))
	}
	defer s.e.slots.put(b)
	b.err.attach(log, s.console.tap(1))
	defer b.err.detach()
	s.stop.mu.Lock()
	s.stop.builder, child.reason = child, s.stop.reason
	s.stop.mu.Unlock()
	defer func() {
		child.mu.Lock()
		defer child.mu.Unlock()
		child.over = true
	}()
	merged := &slot{out: b.err, err: b.err, cgroup: b.cgroup}
	err := s.shortage.retry(func() error { return child.spawn(merged) })
	if b.cgroup = merged.cgroup; err != nil {
		return err
	}
	return child.wait(c)
}
