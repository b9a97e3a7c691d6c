package fleet

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// copyShownFor is how long a host that uses a copy of a worker's key is still reported after it was last refused.
	// Downtime of the control plane does not count.
	copyShownFor = 15 * time.Minute
	// maxCopies limits the number of such hosts remembered per worker.
	maxCopies = 32
)

// refusedHost is a host that presented a worker's key and was not admitted.
type refusedHost struct {
	jobs.WorkerHost
	first, last time.Duration // its first and last refusal, by the Listening clock
}

// admit decides whether a host that registers with the worker's key may take the worker's name. It remembers the hosts
// that it refuses.
func (s *Session) admit(m *Register) error {
	if m.KeyHash != s.worker.KeyHash || slices.Contains(s.worker.PastNonces, m.Nonce) || m.Local && !s.met {
		return nil // Worker.Register checks another key or a reused nonce; a local worker is no copy
	}
	now, host := s.cfg.Listening(), m.Host()
	err := s.worker.Admit(host, jobs.WorkerPresence{Met: s.met, Contested: s.cfg.Registry.contested(s.id, host),
		Silence: now - max(s.heard, s.checked), Heartbeat: s.cfg.Heartbeat, LeaseTTL: s.cfg.LeaseTTL})
	if err != nil && s.cfg.Registry.refuse(s.id, host, now) {
		s.cfg.Logger.Warn("a second host uses a worker's key", "worker", s.id, "holder", s.worker.Host().String(), "refused", host.String())
	}
	return err
}

// refuse records a host that was not admitted, and reports whether it is new.
func (r *Registry) refuse(id entropy.WorkerID, h jobs.WorkerHost, listening time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.refused[id]
	if i := slices.IndexFunc(list, func(o refusedHost) bool { return o.Same(h) }); i >= 0 {
		list[i].last = listening
		return false
	}
	r.refused[id] = append(list[max(0, len(list)-maxCopies+1):], refusedHost{h, listening, listening})
	return true
}

// contested reports whether the worker has been heard from since host h first tried to register with the worker's key
// and was refused. If so, h is a second machine, and not the worker after a reboot.
func (r *Registry) contested(id entropy.WorkerID, h jobs.WorkerHost) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.ContainsFunc(r.refused[id], func(o refusedHost) bool { return o.Same(h) && r.workers[id].heard > o.first })
}

// admitted forgets the refusals of a host that has registered, under whatever name.
func (r *Registry) admitted(h jobs.WorkerHost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, list := range r.refused {
		if r.refused[id] = slices.DeleteFunc(list, func(o refusedHost) bool { return o.Same(h) }); len(r.refused[id]) == 0 {
			delete(r.refused, id)
		}
	}
}

// copies returns the hosts that recently presented the key of a live worker and were refused. A host that could be the same
// machine after a quick reboot is included only if the original has been heard from since. The caller holds the lock.
func (r *Registry) copies(s *workerEntry) (hosts []jobs.WorkerHost) {
	if s.worker.State != jobs.WorkerAlive {
		return nil
	}
	for _, h := range r.refused[s.worker.ID] {
		if s.heard-h.last <= copyShownFor && (s.heard > h.first || !h.Resembles(s.worker.Host())) {
			hosts = append(hosts, h.WorkerHost)
		}
	}
	return hosts
}
