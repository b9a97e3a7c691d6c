package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/deadline"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// longPoll is how long a claim or a request for directives waits.
	longPoll = 30 * time.Second
	// pollSlack is what a long poll may take on top of that.
	pollSlack = 15 * time.Second
	// callTimeout bounds every other call.
	callTimeout = 30 * time.Second
	// refusedPatience is how long a first registration is repeated while the
	// fabric takes this worker for another that is alive: it may be this one
	// before a reboot, whose lease has not ended yet.
	refusedPatience = 45 * time.Second
	// deliverFirst bounds how long a worker that comes back asks for no work while
	// results of before are on their way: what it has done already might be given
	// to it once more.
	deliverFirst = 5 * time.Second
)

// errStale ends a session: the fabric wants the worker to register again.
var errStale = errors.New("the session is stale")

// newBackoff returns the delays between a worker's tries to reach the control plane.
func newBackoff() *retry.Backoff {
	return &retry.Backoff{First: 50 * time.Millisecond, Max: 5 * time.Second, Jitter: true}
}

// unreachable reports whether err says that the control plane may be well and
// only not there: the same call may be repeated.
func unreachable(err error) bool {
	return retry.Transient(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// directives holds the control plane's current directives.
type directives struct {
	incarnation *atomic.Uint64
	state       *directiveState
}

type directiveState struct {
	mu    sync.Mutex
	drain bool
	known uint64
	stop  map[entropy.AssignmentID]entropy.Reason
}

func newWishes() directives { return directives{new(atomic.Uint64), &directiveState{}} }

func (w directives) draining() bool {
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	return w.state.drain
}

// reset forgets what an earlier incarnation was told, but whether to drain.
func (w directives) reset(incarnation uint64) {
	w.incarnation.Store(incarnation)
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	w.state.known, w.state.stop = 0, nil
}

// set replaces the directives and reports whether drain was lifted.
func (w directives) set(d entropy.Directives) (resumed bool) {
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	resumed = w.state.drain && !d.Drain
	w.state.drain, w.state.known = d.Drain, d.Version
	w.state.stop = make(map[entropy.AssignmentID]entropy.Reason, len(d.Stop))
	for _, s := range d.Stop {
		w.state.stop[s.AssignmentID] = s.Reason
	}
	return resumed
}

// stops returns the stop directives among ids.
func (w directives) stops(ids []entropy.AssignmentID) []entropy.StopDirective {
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	var list []entropy.StopDirective
	for _, id := range ids {
		if r, ok := w.state.stop[id]; ok {
			list = append(list, entropy.StopDirective{AssignmentID: id, Reason: r})
		}
	}
	return list
}

func (w directives) version() uint64 {
	w.state.mu.Lock()
	defer w.state.mu.Unlock()
	return w.state.known
}

// session is one registration and what goes on under it.
type session struct {
	n   *Node
	reg entropy.Registered
	ctx context.Context // ends with the session
	end context.CancelCauseFunc

	work  sync.WaitGroup // assignments on their way to their start
	load  atomic.Pointer[entropy.Load]
	polls polls

	recalls    recalls
	unanswered *entropy.ClaimRequest // the claim that was given up, if any

	unextended []entropy.AssignmentID // for the next heartbeat; only its goroutine uses it
}

// sessions registers again and again until life ends, or the fabric refuses the
// node at its first registration. Claims stop when ctx ends.
func (n *Node) sessions(ctx, life context.Context) error {
	for first := true; life.Err() == nil; first = false {
		reg, err := n.register(life, first)
		if err != nil {
			return err
		}
		sctx, end := context.WithCancelCause(life)
		s := &session{n: n, reg: reg, ctx: sctx, end: end, polls: newPolls()}
		s.run(ctx)
		s.leave(life)
		end(nil)
	}
	return nil
}

// register introduces the node until it is answered. An error means that it
// never will be taken.
func (n *Node) register(life context.Context, first bool) (entropy.Registered, error) {
	wait, began := newBackoff(), time.Now()
	var r *entropy.Registration
	for life.Err() == nil {
		if r == nil {
			recallErr := n.pollGrants(life, true) // a grant that the inventory lacks loses its lease
			held, err := n.inventory(life)
			if err = cmp.Or(err, recallErr); err != nil {
				n.log.Error("the executor is not responding; the worker cannot register", slog.Any("error", err))
				wait.Wait(life)
				continue
			}
			for i := range held { // a control plane that does not know them would refuse the whole
				held[i].Phase, held[i].Progress = "", nil
			}
			d := n.describe()
			d.Inventory = held
			n.tell(life)
			r = &d
		}
		ctx, cancel := context.WithTimeout(life, callTimeout)
		reg, err := n.conf.Service.Register(ctx, *r)
		cancel()
		if err == nil {
			n.out.owe(r.Inventory)
			n.registered(reg)
			return reg, nil
		}
		if n.gpus.unknown(err) {
			r = nil
			continue
		}
		if originUnknown(err) && n.origin != (entropy.WorkerOrigin{}) {
			n.origin, r = entropy.WorkerOrigin{}, nil
			continue
		}
		n.logRefusal(err, first)
		if !unreachable(err) {
			if first && hopeless(err, time.Since(began)) {
				return entropy.Registered{}, fmt.Errorf("register worker %s: %w", n.conf.Name, err)
			}
			wait.Max = refusedBackoff(err, first)
			r = nil // it was answered: the next try is another one, with a new nonce
		}
		wait.Wait(life)
	}
	return entropy.Registered{}, nil
}

// explainRefusal gives advice to a worker that the control plane knew before and now refuses.
func explainRefusal(err error, first bool) error {
	if first || entropy.ErrorCode(err) != entropy.CodeUnauthorized {
		return err
	}
	return entropy.Errorf(entropy.CodeUnauthorized, "the control plane no longer accepts this worker: %s", entropy.AsError(err).Message).
		WithHint("if it was restored from a backup, restart this worker with a new token in --token-file; create one with: entropy token create --role join")
}

// hopeless reports whether a refused first registration should not be repeated.
func hopeless(err error, after time.Duration) bool {
	switch entropy.ErrorCode(err) {
	case entropy.CodeInvalid, entropy.CodeUnauthorized, entropy.CodeForbidden, entropy.CodeNotFound, entropy.CodeTooLarge:
		return true
	case entropy.CodeConflict:
		return after > refusedPatience
	}
	return false
}

// registered acts on the verdicts about what the node held.
func (n *Node) registered(reg entropy.Registered) {
	n.touched()
	n.wanted.reset(reg.Incarnation)
	n.out.unpark()
	var stops []entropy.StopDirective
	n.slots.describe(reg.Held)
	for _, v := range reg.Held {
		if v.Verdict == entropy.VerdictStop {
			stops = append(stops, entropy.StopDirective{AssignmentID: v.AssignmentID, Reason: entropy.ReasonSuperseded})
		}
	}
	n.stop(stops)
	n.log.Info("registered", slog.String("worker_id", string(reg.WorkerID)), slog.Uint64("incarnation", reg.Incarnation),
		slog.Duration("lease_ttl", reg.LeaseTTL.D()), slog.Int("held", len(reg.Held)), slog.Int("to_stop", len(stops)))
}

// inventory returns everything the node holds, as its executors say.
func (n *Node) inventory(ctx context.Context) ([]entropy.Held, error) {
	all := n.slots.waiting()
	for _, ex := range n.executors() {
		expected, asked := n.slots.runningOn(ex), boottime.Now()
		held, err := ex.held(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, held...)
		n.reconcile(expected, held)
		n.slots.reconcileGrants(ex, held, asked)
	}
	return all, nil
}

// reconcile frees the slots of assignments that were running and are no more.
func (n *Node) reconcile(expected map[entropy.AssignmentID]entropy.JobID, held []entropy.Held) {
	running := make(map[entropy.AssignmentID]bool, len(held))
	for _, h := range held {
		running[h.AssignmentID] = !h.Spooled
	}
	for id := range expected {
		if !running[id] {
			n.slots.release(id)
		}
	}
}

// run carries on until the session is stale or life ends.
func (s *session) run(claiming context.Context) {
	var wg sync.WaitGroup
	wg.Go(s.heartbeats)
	wg.Go(s.directives)
	wg.Go(func() { s.claims(claiming) })
	wg.Go(s.reportGrants)
	wg.Go(s.shipLogs)
	wg.Go(s.saveCheckpoints)
	wg.Go(s.watchRuntime)
	wg.Go(s.watchGPUs)
	wg.Go(s.measure)
	wg.Go(s.tunnels)
	wg.Go(func() { s.send(s.n.out.ready.take) })
	for range senders - 1 {
		wg.Go(func() { s.send(s.n.out.ready.takeMany) })
	}
	for range uploaders {
		wg.Go(s.upload)
	}
	for range senders {
		wg.Go(s.finishStopped)
	}
	wg.Wait()
	s.work.Wait()
}

// failed looks at the error of a call: a stale one ends the session.
func (s *session) failed(err error) {
	if entropy.ErrorCode(err) == entropy.CodeStale {
		s.n.log.Info("the control plane asks the worker to register again")
		s.end(errStale)
	}
}

// leave says goodbye when the node, and not only the session, ends. One that holds nothing
// is gone with that; else its supervisor goes on, and an agent is to come back.
func (s *session) leave(life context.Context) {
	if life.Err() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(life), 3*time.Second)
	defer cancel()
	held := s.n.Stats()
	err := s.n.conf.Service.Leave(ctx, entropy.LeaveRequest{Incarnation: s.reg.Incarnation, Final: held.Running == 0 && held.Spooled == 0})
	if err == nil {
		err = s.returnLastGrants(ctx)
	}
	if err != nil {
		s.n.log.Warn("cannot notify the control plane of the shutdown; the leases will expire", slog.Any("error", err))
	}
}

// heartbeats renews the leases of what the executors hold, every interval.
func (s *session) heartbeats() {
	interval := s.reg.Heartbeat.D()
	if interval <= 0 {
		interval = s.reg.LeaseTTL.D() / 3
	}
	interval = max(interval, 10*time.Millisecond)
	tick := time.NewTimer(interval)
	defer tick.Stop()
	for seq := uint64(1); ; seq++ {
		tick.Reset(untilBeat(time.Now(), interval))
		if err := s.beat(seq, max(interval, time.Second)); err != nil && s.ctx.Err() == nil {
			s.n.trouble("heartbeat failed", err)
			s.failed(err)
			// A restored control plane does not know a worker that joined after the backup, and a
			// registration presents the join token again. The first heartbeat is exempt, so that
			// a worker that can register but not send heartbeats does not spin.
			if seq > 1 && entropy.ErrorCode(err) == entropy.CodeUnauthorized {
				s.end(errStale)
			}
		}
		select {
		case <-tick.C:
		case <-s.n.evac.news:
		case <-s.ctx.Done():
			return
		}
	}
}

// beatMoments is the number of moments in an interval at which workers send heartbeats.
const beatMoments = 10

// untilBeat returns the time until the next heartbeat. Heartbeats fall on a grid of the wall
// clock, so that one wake-up of the control plane serves many. Whatever that clock says,
// the result is at most the interval.
func untilBeat(now time.Time, interval time.Duration) time.Duration {
	return interval - now.Sub(now.Truncate(interval/beatMoments))
}

// beat sends one heartbeat, if the executors answer within the patience.
func (s *session) beat(seq uint64, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	held, err := s.n.inventory(ctx)
	if err != nil {
		if s.ctx.Err() == nil {
			s.n.counters.withheld.Add(1)
			s.n.log.Error("the executor is not responding; skipping the heartbeat", slog.Any("error", err))
		}
		return nil
	}
	for i := range held {
		if !s.reg.Progress {
			held[i].Phase, held[i].Progress = "", nil
		}
		if s.reg.SaveSchedules {
			held[i].SaveSchedule = s.n.pacer.schedule(held[i].AssignmentID)
		}
	}
	sent := boottime.Now()
	beat := entropy.Heartbeat{Incarnation: s.reg.Incarnation, Seq: seq, Held: held, SlotsFree: s.n.slots.free(), Load: s.load.Load()}
	beat.Unextended, s.unextended = s.unextended, nil
	if s.reg.Evacuations {
		beat.Evacuation, beat.Warnings = s.n.evac.current(), s.n.triggers.warned()
	}
	wall := time.Now()
	if unset := s.n.clock.Look(wall, sent); s.reg.Clocks {
		beat.Clock = &entropy.ClockReading{At: wall.UTC(), Unset: entropy.Duration(unset)}
	}
	reply, err := s.n.conf.Service.Heartbeat(ctx, beat)
	if err != nil {
		return err
	}
	s.n.touched()
	s.renew(ctx, held, &reply, sent-max(0, reply.Deduct.D()))
	s.obey(reply.Directives)
	s.repeatAcks(held)
	if len(held) > 0 {
		s.work.Go(s.n.updateActors)
	}
	if reply.Tunnels || reply.Directives.Drain {
		s.polls.wake()
	}
	return nil
}

// renew moves the end of trust of what the heartbeat named and the fabric did
// not ask to stop. Each lease lasts its own TTL and its extension from since.
func (s *session) renew(ctx context.Context, held []entropy.Held, reply *entropy.HeartbeatReply, since time.Duration) {
	stop := make(map[entropy.AssignmentID]bool, len(reply.Directives.Stop))
	for _, x := range reply.Directives.Stop {
		stop[x.AssignmentID] = true
	}
	ids := make([]entropy.AssignmentID, 0, len(held))
	for _, h := range held {
		if !h.Spooled && !stop[h.AssignmentID] {
			ids = append(ids, h.AssignmentID)
		}
	}
	for ttl, ids := range s.n.slots.byTTL(ids, s.reg.LeaseTTL.D(), reply.Extend) {
		trust := deadline.Trust(since, ttl)
		s.n.slots.renew(ids, trust)
		for _, ex := range s.n.executors() {
			if err := ex.renew(ctx, ids, trust); err != nil {
				s.n.log.Error("cannot pass a lease renewal to the executor", slog.Any("error", err))
			}
		}
		for _, id := range ids {
			if length, ok := reply.Extend[id]; ok && length == 0 && s.n.exec != nil && s.n.exec.shorten(ctx, id, trust) {
				s.unextended = append(s.unextended, id)
			}
		}
	}
}

// directives waits for the control plane's directives to change and obeys them at once.
func (s *session) directives() {
	wait := newBackoff()
	for s.awaitPoll(s.polls.directives) {
		ctx, cancel := context.WithTimeout(s.ctx, longPoll+pollSlack)
		d, err := s.n.conf.Service.Directives(ctx,
			entropy.DirectivesRequest{Incarnation: s.reg.Incarnation, Known: s.n.wanted.version(), Wait: entropy.Duration(longPoll)})
		cancel()
		if s.ctx.Err() != nil {
			return
		}
		if err != nil {
			s.failed(err)
			s.n.trouble("cannot read directives", err)
			wait.Wait(s.ctx)
			continue
		}
		wait.Reset()
		s.n.touched()
		s.obey(d)
	}
}

// obey carries out directives. Doing so twice is harmless.
func (s *session) obey(d entropy.Directives) {
	s.n.triggers.obey(s.reg.Incarnation, d, time.Now())
	if s.n.wanted.set(d) {
		s.n.slots.signal()
	}
	s.recall(d.Recall)
	s.n.stop(d.Stop)
	s.saveForOthers(d.Save)
}
