package harness

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/actors/internal/simnet"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ioError is a way in which a journal commit can fail.
type ioError int

const (
	noError ioError = iota
	beforeWrite
	afterWrite
)

// takeIOError returns the fault that is to be injected into the next commit.
func (w *world) takeIOError() ioError {
	e := w.disk.ioError
	w.disk.ioError = noError
	return e
}

// scheduleFaults chooses random times and targets for the faults, which all occur before shape.horizon.
func (w *world) scheduleFaults() {
	often := func(n int, f func()) {
		for range n {
			w.after(nil, w.between(time.Second, w.shape.horizon), func() {
				if w.chaos {
					f()
				}
			})
		}
	}
	often(w.shape.crashes, func() { w.crashControl(w.between(100*time.Millisecond, 2*w.shape.ttl)) })
	often(w.shape.pauses, w.pauseControl)
	often(w.shape.powerCuts, w.cutPower)
	often(w.shape.fullDisks, w.fillDisk)
	often(w.shape.ioErrors, func() { w.disk.ioError = beforeWrite + ioError(w.rng.IntN(2)) })
	often(w.shape.steps, w.stepClock)
	often(w.shape.agentCrashes, func() { w.someHost().crashAgent(w.between(50*time.Millisecond, w.shape.ttl)) })
	often(w.shape.reboots, func() { w.someHost().reboot(w.between(time.Second, 2*w.shape.ttl)) })
	often(w.shape.suspends, func() { w.someHost().suspend(w.between(100*time.Millisecond, 3*w.shape.ttl)) })
	often(w.shape.cuts, func() { w.cutLink(&w.busyHost().link) })
	often(w.shape.lostStages, func() { w.stored.losing = true })
	often(w.shape.totalCuts, w.cutAll)
	often(w.shape.forgeries, w.forge)
}

func (w *world) someHost() *host { return w.hosts[w.rng.IntN(len(w.hosts))] }

// busyHost draws a host that runs something, if there is one.
func (w *world) busyHost() *host {
	var busy []*host
	for _, h := range w.hosts {
		if len(h.runs) > 0 {
			busy = append(busy, h)
		}
	}
	if len(busy) == 0 {
		return w.someHost()
	}
	return busy[w.rng.IntN(len(busy))]
}

func (w *world) cutPower() {
	w.tally[tally.LabPowerCut]++
	w.note("the power fails")
	w.crashControl(w.between(time.Second, 10*time.Second))
	for _, h := range w.hosts {
		h.reboot(w.between(time.Second, 10*time.Second))
	}
}

// cutLink cuts a link, in one direction or both.
func (w *world) cutLink(l *simnet.Link) {
	until := w.now() + w.between(time.Second, 3*w.shape.ttl)
	side := w.rng.IntN(3)
	if side != 0 {
		l.Up.CutUntil = until
	}
	if side != 1 {
		l.Down.CutUntil = until
	}
	w.note("%s is cut off (%d) until %s", l.Name, side, until)
}

// isolate is called when a host has just started a job. It sometimes disconnects the host for longer than a lease TTL,
// which stresses the invariants most. It then returns how long the job should run, which is also longer than a TTL. It
// returns 0 if the host stays connected.
func (w *world) isolate(h *host) time.Duration {
	if !w.chaos || !w.chance(w.shape.isolating) {
		return 0
	}
	w.after(nil, w.between(0, w.shape.heartbeat), func() {
		until := w.now() + w.between(w.shape.ttl, 3*w.shape.ttl)
		h.link.Up.CutUntil, h.link.Down.CutUntil = until, until
		w.note("%s is isolated until %s", h.id, until)
	})
	return w.between(w.shape.ttl, longest*w.shape.ttl)
}

// longest is the maximum run time of a job, in lease TTLs.
const longest = 4

// cutAll disconnects everything from the control plane.
func (w *world) cutAll() {
	for _, h := range w.hosts {
		w.cutLink(&h.link)
	}
	w.cutLink(&w.client.link)
}

// stepClock sets the control plane's wall clock back. It corrects the clock within a minute, before the control plane
// would accept the new time.
func (w *world) stepClock() {
	by := -w.between(3*time.Second, 2*time.Hour)
	w.note("the wall clock is set back by %s", by)
	w.tally[tally.ClockStepped]++
	w.ahead.Store(int64(by))
	w.after(nil, w.between(time.Second, 45*time.Second), func() {
		w.note("the wall clock is set right")
		w.ahead.Store(0)
	})
}

// fillDisk leaves the control plane's disk without room for a while.
func (w *world) fillDisk() {
	w.note("the disk is full")
	w.disk.full = true
	w.after(nil, w.between(time.Second, 2*w.shape.ttl), func() {
		w.note("the disk has room")
		w.disk.full = false
	})
}

// forge reports the completion of another worker's assignment.
func (w *world) forge() {
	h := w.someHost()
	if h.agent == nil || h.agent.inc == 0 {
		return
	}
	var target *invariant.Assignment
	var id entropy.JobID
	for _, j := range w.check.Jobs() {
		if j.Live != nil && j.Live.Worker != h.id {
			target, id = j.Live, j.ID
		}
	}
	if target == nil {
		return
	}
	r := jobs.CompleteRequest{Incarnation: h.agent.inc, Items: []jobs.Completion{{JobID: id, AssignmentID: target.ID,
		SpoolID: h.spoolID, CompletionSeq: 1 << 40, Outcome: jobs.OutcomeSucceeded}}}
	q := &request{w: w, link: &h.link, from: h.agent.plane, what: "forged completion", ctx: as(core.RoleWorker, string(h.id)), limit: timeout,
		do: func(ctx context.Context, s *actors.System) (any, error) {
			v, err := s.Complete(ctx, r)
			if err == nil && v[0].Verdict == jobs.VerdictRefused {
				w.tally[tally.ForgeryRefused]++
			}
			if err == nil && (v[0].Verdict == jobs.VerdictAccepted || v[0].Verdict == jobs.VerdictSuperseded) {
				w.fail("INV-14", "%s reported the completion of %s, which is not its own, and was answered %s", h.id, target.ID, v[0].Verdict)
			}
			return v, err
		}, heard: func(any, error) {}}
	q.send()
}

// heal ends the first phase: it stops injecting faults and restarts everything that is down.
func (w *world) heal() {
	w.chaos, w.healed, w.net.Faults = false, w.now(), simnet.Faults{}
	w.note("everything heals")
	w.disk.full, w.disk.ioError = false, noError
	w.client.link.Heal()
	if w.ctl == nil { // a paused control plane resumes by itself within two lease TTLs
		w.startControl()
	}
	for _, h := range w.hosts {
		h.link.Heal()
		switch {
		case !h.up():
			h.boot()
		case h.plane.paused:
			// A suspended host wakes by itself within three lease TTLs.
		case h.agent == nil:
			h.startAgent()
		}
	}
}
