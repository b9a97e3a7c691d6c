package turns

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// rejectionTTL is how long a kind's rejections are reported after the newest one.
const rejectionTTL = 24 * time.Hour

// rejections counts the rejected messages of which no sender learns. It is kept in memory, because each actor's own
// record has its rejected messages. It is safe for concurrent use.
type rejections struct {
	mu    sync.Mutex
	kinds map[string]rejection // by TENANT/KIND
}

type rejection struct {
	count int
	actor *entropy.Job // the one that rejected a message last
	at    time.Time
}

// add notes that an actor has rejected n messages.
func (r *rejections) add(actor *entropy.Job, n int, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.kinds == nil {
		r.kinds = map[string]rejection{}
	}
	key := actor.TenantName() + "/" + actor.Spec.Named.Kind
	if old := r.kinds[key]; now.Sub(old.at) <= rejectionTTL {
		n += old.count
	}
	r.kinds[key] = rejection{n, actor, now}
}

// RejectedSends returns a concern for each kind whose actors have rejected a client's send or a timer in the last day.
// It omits the reasons, which may quote messages. The concerns' jobs are as of the rejection, and must not be modified.
func (s *Service) RejectedSends() (all []service.Concern) {
	r, now := &s.rejections, s.cfg.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.kinds, func(_ string, x rejection) bool { return now.Sub(x.at) > rejectionTTL })
	for _, key := range slices.Sorted(maps.Keys(r.kinds)) {
		x := r.kinds[key]
		all = append(all, service.Concern{Kind: service.ConcernFailed, Key: "rejected:" + key, Dismissible: true, Job: x.actor.Summary(), Count: 1, At: &x.at,
			Title:  fmt.Sprintf("actors of kind %s rejected %s, and no sender was told", x.actor.Spec.Named.Kind, human.Count(x.count, "message")),
			Detail: fmt.Sprintf("see the newest with entropy job %d", x.actor.Number)})
	}
	return all
}
