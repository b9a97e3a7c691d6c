package sim

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/simnet"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// clonesEvery sets how often a simulation has cloned workers: one in this many does. Simulations of the mutants
// BootTrusted and CopyAdmitted always do, because only a clone exposes those bugs.
const clonesEvery = 6

// The kinds of clone, as the Side of a FaultClone.
const (
	exactImage = iota // on another machine with the same host name: it looks like a reboot
	otherHost
	sameKernel // a copy of the directory, as in a second container
)

// planClones adds cloned workers to the planned faults. It uses its own random source, so that it does not affect the
// other random choices for a seed.
func (w *world) planClones() {
	r := drawing{rand.New(rand.NewPCG(w.cfg.Seed, 0x636c6f6e6573))}
	if r.IntN(clonesEvery) != 0 && !w.mutant(BootTrusted) && !w.mutant(CopyAdmitted) {
		return
	}
	s := &w.shape
	for range 1 + r.IntN(4) {
		w.faults = append(w.faults, Fault{At: between(r.Rand, time.Second, s.horizon), Kind: FaultClone, For: between(r.Rand, s.ttl, 4*s.ttl),
			Worker: r.IntN(s.workers), Side: r.IntN(3), number: len(w.faults)})
	}
}

// clone starts a copy of a worker's disk, and switches it off for good after a while. Usually
// the control plane restarts meanwhile, and either host may be the first to reach it.
func (w *world) clone(original *worker, kind int, lasts time.Duration) {
	c := original.copyDisk(kind)
	w.clones = append(w.clones, c)
	if w.chance(.75) {
		w.after(w.between(0, w.shape.heartbeat), func() {
			if !w.chaos {
				return
			}
			down := w.between(50*time.Millisecond, time.Second)
			w.crashControl(down)
			for _, host := range []*worker{original, c} {
				if w.chance(.5) {
					host.link.cut(2, w.now+down+w.between(0, 3*w.shape.ttl/2))
				}
			}
		})
	}
	w.note("%s starts as a clone of %s", c.link.Name, original.id)
	c.startAgent()
	w.after(lasts, c.powerOff)
}

// copyDisk returns a running host with a copy of the worker's key and disk contents.
func (wk *worker) copyDisk(kind int) *worker {
	w := wk.w
	name := w.name(string(wk.id) + "-clone")
	c := &worker{w: w, id: wk.id, link: link{Link: simnet.Link{Name: name}, session: wk.id}, slots: wk.slots, labels: wk.labels, resources: wk.resources,
		up: true, bootID: w.name("boot"), hostname: wk.hostname, origin: wk.origin, spoolID: w.name("spool"), started: maps.Clone(wk.started)}
	c.link.host = c
	switch kind {
	case otherHost:
		c.hostname, c.stranger = name, true
	case sameKernel:
		c.bootID, c.origin.Inode, c.stranger = wk.bootID, name, true
	}
	for _, e := range wk.spool {
		if e.durable {
			c.spool = append(c.spool, &entry{completion: e.completion, durable: true, at: e.at})
		}
	}
	return c
}

func (wk *worker) host() jobs.WorkerHost {
	return jobs.WorkerHost{Hostname: wk.hostname, BootID: wk.bootID, Origin: wk.origin}
}

// admit decides whether a registration may take the worker's name.
func (s *session) admit(r *jobs.Registration) error {
	if slices.Contains(s.worker.PastNonces, r.Nonce) {
		return nil // Register refuses it
	}
	w := s.c.w
	p := jobs.WorkerPresence{Met: s.met, Silence: s.c.listening() - s.heard, Heartbeat: w.shape.heartbeat, LeaseTTL: w.shape.ttl}
	err := s.worker.Admit(r.Host(), p)
	if w.mutant(CopyAdmitted) && entropy.ErrorCode(err) == entropy.CodeUnavailable {
		err = nil
	}
	switch c := w.cloneAt(r.Host()); {
	case c != nil && err != nil:
		w.tally[CloneRefused]++
	case c != nil && !c.named:
		w.tally[CloneAdmitted]++
		w.check.cloneAdmitted(c)
		c.named = true
	case c == nil && err == nil && w.cloneAt(s.worker.Host()) != nil:
		w.tally[NameTakenBack]++
	}
	return err
}

// cloneAt returns the clone that runs at a host, or nil for an original.
func (w *world) cloneAt(h jobs.WorkerHost) *worker {
	for _, c := range w.clones {
		if c.host() == h {
			return c
		}
	}
	return nil
}

// cloneAdmitted checks that a clone took over a worker's name only after the previous holder was silent for a whole
// lease TTL. A clone that cannot be told from a reboot of the original is exempt.
func (k *checker) cloneAdmitted(c *worker) {
	const tolerance = 10 * time.Millisecond
	last, heard := k.beats[c.id]
	if silence := k.listened() - last.promised; heard && c.stranger && silence < k.w.shape.ttl-tolerance {
		k.w.fail(NameKept, "%s gets the name of %s, which was heard %s ago", c.link.Name, c.id, silence)
	}
}
