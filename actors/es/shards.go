package es

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// ShardsConfig configures [Shards].
type ShardsConfig struct {
	Kind  string                // names the actors in logs
	New   func(id string) Actor // creates an entity, which loads its state on its first message
	Count int                   // number of shards; 0 means 32

	// IdleAfter is how long an idle entity stays in memory. 0 means 2 s.
	IdleAfter time.Duration
	// MaxResident is the number of entities in memory above which idle ones are evicted immediately. Busy
	// entities are never evicted. 0 means 20,000.
	MaxResident int
}

// Shards hosts the entities of one kind. Each is an actor that starts on its first message. The directory of
// running entities is split into shards, each with its own lock. Senders look the actor up there, so an ID has
// at most one actor and messages need no intermediate hop.
type Shards struct {
	cfg      ShardsConfig
	sys      *System
	seed     maphash.Seed
	shards   []shard
	keeper   Ref
	resident atomic.Int64
}

// shard is a part of the directory.
type shard struct {
	mu       sync.Mutex
	entities map[string]*resident
}

// resident is one activation of an entity, which lasts from the start of its actor until its eviction. It is compared
// by pointer, so that a notification from an earlier activation cannot stop a later one. The shard's lock guards all
// fields but id.
type resident struct {
	id       string
	ref      Ref
	sent     uint64    // messages sent to it
	idleAt   uint64    // value of sent when the entity last reported being idle, or 0
	idleFrom time.Time // time of that report
}

// Idler is an entity that can report being idle.
type Idler interface {
	Actor
	// Idle is called after each message and reports whether the entity may be evicted from memory. If now is
	// true, it is evicted without waiting for IdleAfter.
	Idle() (idle, now bool)
}

// SpawnShards returns a Shards with no entities. cfg.New must return an [Idler].
func SpawnShards(s *System, cfg ShardsConfig) (*Shards, error) {
	if cfg.Count <= 0 {
		cfg.Count = 32
	}
	cfg.IdleAfter = cmp.Or(cfg.IdleAfter, 2*time.Second)
	cfg.MaxResident = cmp.Or(cfg.MaxResident, 20_000)
	sh := &Shards{cfg: cfg, sys: s, seed: maphash.MakeSeed(), shards: make([]shard, cfg.Count)}
	for i := range sh.shards {
		sh.shards[i].entities = make(map[string]*resident)
	}
	var err error
	sh.keeper, err = s.Spawn(cfg.Kind+"-keeper", func() Actor { return &keeper{sh} })
	return sh, err
}

func (s *Shards) shard(id string) *shard {
	return &s.shards[maphash.String(s.seed, id)%uint64(len(s.shards))]
}

// Tell sends msg to an entity, starting it if necessary.
func (s *Shards) Tell(id string, msg any) {
	if s.sys.isClosed() {
		return
	}
	sh := s.shard(id)
	sh.mu.Lock()
	defer sh.mu.Unlock() // hold the lock while sending, so that messages arrive in sequence order
	r := sh.entities[id]
	if r == nil {
		r = &resident{id: id}
		r.ref = s.sys.spawn(s.cfg.Kind+":"+id, func() Actor { return &entityHost{Idler: s.cfg.New(id).(Idler), life: r, all: s} })
		sh.entities[id] = r
		s.resident.Add(1)
	}
	r.sent++
	r.ref.Tell(&numbered{r.sent, msg})
}

// Ask sends msg to an entity. Use [Question.Await] to get the answer.
func (s *Shards) Ask(ctx context.Context, id string, msg any) Question {
	q := Question{newRequest(ctx, msg), s.sys.closed, s.sys.Enter()}
	s.Tell(id, q.req)
	return q
}

// Resident returns how many entities are in memory.
func (s *Shards) Resident() int64 { return s.resident.Load() }

// Stop stops every entity and waits until they have stopped. Queued messages are dropped. Close the system
// first, so that no entity is started again.
func (s *Shards) Stop(sys *System) {
	refs := []Ref{s.keeper}
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.Lock()
		for _, r := range sh.entities {
			refs = append(refs, r.ref)
		}
		sh.mu.Unlock()
	}
	sys.Stop(refs...)
}

// idle records that an entity became idle after handling the given number of messages, and may evict it.
func (s *Shards) idle(r *resident, handled uint64, now bool) {
	sh := s.shard(r.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	switch {
	case sh.entities[r.id] != r || r.sent != handled: // a message is in flight; the entity reports again after handling it
	case now || s.Resident() > int64(s.cfg.MaxResident):
		s.evict(sh, r)
	default:
		r.idleAt, r.idleFrom = handled, time.Now()
	}
}

// evict stops an entity whose mailbox is known to be empty: it has handled every
// message that was ever sent to it. The caller holds the lock.
func (s *Shards) evict(sh *shard, r *resident) {
	delete(sh.entities, r.id)
	s.resident.Add(-1)
	r.ref.stop()
}

// removeCrashed removes an entity that its supervisor has given up on. It returns false if the entity was already
// evicted.
func (s *Shards) removeCrashed(r *resident) bool {
	sh := s.shard(r.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.entities[r.id] != r {
		return false
	}
	delete(sh.entities, r.id)
	s.resident.Add(-1)
	return true
}

// sweep evicts, in a deterministic order, the entities that have been idle for IdleAfter.
func (s *Shards) sweep() {
	var idle []*resident
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.Lock()
		for _, r := range sh.entities {
			if r.idleAt == r.sent && r.idleAt > 0 && time.Since(r.idleFrom) >= s.cfg.IdleAfter {
				idle = append(idle, r)
			}
		}
		sh.mu.Unlock()
	}
	slices.SortFunc(idle, func(a, b *resident) int { return strings.Compare(a.id, b.id) })
	for _, r := range idle {
		sh := s.shard(r.id)
		sh.mu.Lock()
		if sh.entities[r.id] == r && r.idleAt == r.sent {
			s.evict(sh, r)
		}
		sh.mu.Unlock()
	}
}
