package turns

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

const (
	// startSample is how many wakes of a kind are judged together.
	startSample = 32
	// startAdviceTTL is how long a kind's slow starts are reported.
	startAdviceTTL = 24 * time.Hour
)

// starts finds the kinds whose actors spend most of their time starting the program. It reports each only once, until the
// control plane restarts. It is safe for concurrent use.
type starts struct {
	mu    sync.Mutex
	kinds map[string]startTimes // by TENANT/KIND
}

type startTimes struct {
	wakes          int
	starting, busy time.Duration // busy includes starting, but not the waits for messages
	actor          *entropy.Job  // the one that completed a slow sample; nil until then
	at             time.Time
}

// noteWait records that an attempt has waited for messages, perhaps for the first time, and whether it was told to sleep.
func (s *Service) noteWait(id entropy.JobID, first bool, waited time.Duration, sleeps bool) {
	j := s.slots.holder(id)
	if j == nil || j.Spec.Handler != "" || j.Spec.Pool != nil {
		return
	}
	key, ran := j.TenantName()+"/"+j.Spec.Named.Kind, s.ran(j)
	s.starts.mu.Lock()
	defer s.starts.mu.Unlock()
	x := s.starts.kinds[key]
	if x.actor != nil {
		return
	}
	if first {
		x.starting += ran - waited
	}
	if x.busy -= waited; sleeps {
		x.wakes, x.busy = x.wakes+1, x.busy+ran
	}
	switch {
	case x.wakes < startSample:
	case 2*x.starting > x.busy && canReuse(j.Spec):
		x.actor, x.at = j, s.cfg.Now()
	default:
		x = startTimes{}
	}
	if s.starts.kinds == nil {
		s.starts.kinds = map[string]startTimes{}
	}
	s.starts.kinds[key] = x
}

// canReuse reports whether an actor's spec would be valid with a pool.
func canReuse(spec entropy.JobSpec) bool {
	spec.Pool = &jobs.Pool{ID: "pool"}
	return spec.Validate() == nil
}

// SlowStarts returns a concern for each kind that was found in the last day to spend most of its time starting, and that
// still does not reuse its interpreters. The concerns' jobs must not be modified.
func (s *Service) SlowStarts() (all []service.Concern) {
	kinds, _ := s.cfg.Kinds.Kinds(context.Background(), "") // without a principal, it cannot fail
	s.starts.mu.Lock()
	defer s.starts.mu.Unlock()
	for i := range kinds {
		k := &kinds[i]
		key := k.Tenant + "/" + k.Name
		x := s.starts.kinds[key]
		if x.actor == nil || k.Spec.Pool != nil || k.Spec.Handler != "" || s.cfg.Now().Sub(x.at) > startAdviceTTL {
			continue
		}
		all = append(all, service.Concern{Kind: service.ConcernStarting, Key: "starting:" + key, Dismissible: true, Job: x.actor.Summary(), Count: 1, At: &x.at,
			Title:  fmt.Sprintf("actors of kind %s spend most of their time starting their program", k.Name),
			Detail: "to keep Python running between wakes, define the kind with reuse=True"})
	}
	return all
}
