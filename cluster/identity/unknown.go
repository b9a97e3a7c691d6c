package identity

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

const (
	unknownKept = 10 * time.Minute
	maxUnknown  = 20 // limited because the names are unauthenticated
)

// unknownWorkers records the worker names that rejected requests claimed, and when each was last seen.
type unknownWorkers struct {
	sync.Mutex
	last map[entropy.WorkerID]time.Time
}

func (u *unknownWorkers) expire(now time.Time) {
	maps.DeleteFunc(u.last, func(_ entropy.WorkerID, at time.Time) bool { return now.Sub(at).Abs() > unknownKept })
}

// noteUnknown remembers the worker that a refused request claims to come from.
func (a *Authenticator) noteUnknown(r *http.Request) {
	c, ok := bearer(r)
	if ok && c.Role == core.RoleJoin {
		key, err := Parse(r.Header.Get(service.HeaderWorkerKey))
		c, ok = key, err == nil && a.matchesCluster(c)
	}
	id := entropy.WorkerID(c.ID)
	if !ok || c.Role != core.RoleWorker || core.ValidateID("worker", c.ID) != nil || a.knows(id) {
		return
	}
	u, now := &a.unknown, a.now()
	u.Lock()
	defer u.Unlock()
	if u.last == nil {
		u.last = make(map[entropy.WorkerID]time.Time)
	}
	u.expire(now)
	if _, listed := u.last[id]; listed || len(u.last) < maxUnknown {
		u.last[id] = now
	}
}

func (a *Authenticator) knows(id entropy.WorkerID) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.keys[id] != "" || a.ended[id] != ""
}

// UnknownWorkers returns up to 20 workers that were rejected in the last ten minutes and have not joined since. The
// names are unverified.
func (a *Authenticator) UnknownWorkers() []entropy.WorkerID {
	u := &a.unknown
	u.Lock()
	u.expire(a.now())
	ids := slices.Sorted(maps.Keys(u.last))
	u.Unlock()
	return slices.DeleteFunc(ids, a.knows)
}
