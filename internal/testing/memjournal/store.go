// Package memjournal is the in-memory journal and file store of entropytest and of the
// actors' tests.
//
// A [Store] holds what is durable and applies the rules of a commit. A [Reader]
// answers the queries of [actors.Journal] from it, and a [Journal] adds appends that
// commit at once. A test that injects faults supplies its own Append. [Files] holds
// blobs, logs and checkpoints.
package memjournal

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Store is the durable content of a journal. It is safe for concurrent use, but
// writers must serialize [Store.Check] and the [Store.Commit] that follows it.
type Store struct {
	encoded bool

	mu       sync.Mutex
	log      []entropy.Event    // seq is index + 1
	heads    map[string]*head   // by entity ID
	byKind   map[string][]*head // oldest first; readers use these slices without the lock, so never overwrite an element
	ops      map[operationKey]core.OperationRecord
	claims   map[entropy.WorkerID]claim
	liveness actors.Liveness
}

// head is the newest state of an entity.
type head struct {
	entity  string
	version uint64
	state   any    // set in a store created by New
	record  []byte // set in a store created by NewEncoded
	spec    []byte // a job's spec, in an encoded store
}

type operationKey struct{ principal, id string }

// claim is a worker's most recent request for jobs that received at least one assignment.
type claim struct {
	incarnation, seq uint64
	items            []entropy.Held
}

// New returns an empty store that keeps states without encoding them, which is fast. Callers must not modify a state
// after committing it.
func New() *Store {
	return &Store{heads: map[string]*head{}, byKind: map[string][]*head{},
		ops: map[operationKey]core.OperationRecord{}, claims: map[entropy.WorkerID]claim{}}
}

// NewEncoded returns an empty store that passes events and states through their
// stored formats, as the real journal does. It panics if a state does not encode
// or decode.
func NewEncoded() *Store {
	s := New()
	s.encoded = true
	return s
}

// Clone returns an independent store with the same content.
func (s *Store) Clone() *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := New()
	c.encoded, c.log, c.ops, c.claims, c.liveness = s.encoded, slices.Clone(s.log), maps.Clone(s.ops), maps.Clone(s.claims), s.liveness
	for _, heads := range s.byKind {
		for _, h := range heads {
			*c.head(h.entity) = *h
		}
	}
	return c
}

// Check returns a CodeConflict error if a change expects another version of its
// entity, or repeats an operation. A change without events only records its
// operation, whatever the version.
func (s *Store) Check(ch *core.Change) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var have uint64
	if h := s.heads[ch.Entity]; h != nil {
		have = h.version
	}
	if have != ch.Expected && len(ch.Events) > 0 {
		return entropy.Errorf(entropy.CodeConflict, "%s is at version %d, not %d", ch.Entity, have, ch.Expected)
	}
	if op := ch.Operation; op != nil && !op.Undone {
		if _, known := s.ops[operationKey{op.Principal, op.ID}]; known {
			return entropy.Errorf(entropy.CodeConflict, "operation %s of %s was carried out before", op.ID, op.Principal)
		}
	}
	return nil
}

// Commit numbers the events of the changes and stores the changes in one step. It returns the events as a reader will
// see them, and an error if one of them does not round-trip through its encoding.
func (s *Store) Commit(changes ...core.Change) ([]entropy.Event, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := len(s.log)
	for i := range changes {
		ch := &changes[i]
		if op := ch.Operation; op != nil && op.Undone {
			delete(s.ops, operationKey{op.Principal, op.ID})
		} else if op != nil {
			s.ops[operationKey{op.Principal, op.ID}] = *op
		}
		if len(ch.Events) == 0 {
			continue
		}
		h := s.head(ch.Entity)
		for k := range ch.Events {
			if err := s.appendEvent(h, &ch.Events[k]); err != nil {
				return nil, fmt.Errorf("event %d does not read back: %w", len(s.log)+1, err)
			}
		}
		s.project(h, ch.State)
	}
	return slices.Clip(s.log[first:]), nil
}

// head returns the entry that holds an entity's newest state, creating it if necessary.
func (s *Store) head(entity string) *head {
	h := s.heads[entity]
	if h == nil {
		h = &head{entity: entity}
		kind, _ := entropy.SplitEntity(entity)
		s.heads[entity], s.byKind[kind] = h, append(s.byKind[kind], h)
	}
	return h
}

func (s *Store) appendEvent(h *head, e *entropy.Event) error {
	h.version++
	e.Seq, e.EntityID, e.Version = uint64(len(s.log)+1), h.entity, h.version
	stored := *e
	if s.encoded {
		stored = entropy.Event{}
		if err := json.Unmarshal(must(json.Marshal(e)), &stored); err != nil {
			return err
		}
	}
	if e.Type == entropy.JobAssigned {
		assigned, err := jobs.DecodeJobEvent(stored)
		if err != nil {
			return err
		}
		_, id := entropy.SplitEntity(h.entity)
		s.rememberClaim(entropy.JobID(id), &assigned.Attrs)
	}
	s.log = append(s.log, stored)
	return nil
}

func (s *Store) rememberClaim(job entropy.JobID, a *entropy.JobAttrs) {
	item := entropy.Held{JobID: job, AssignmentID: a.AssignmentID}
	switch c := s.claims[a.WorkerID]; {
	case a.ClaimSeq == 0: // the job was assigned in advance, not in reply to a worker's claim
	case a.Incarnation == c.incarnation && a.ClaimSeq == c.seq:
		c.items = append(slices.Clone(c.items), item)
		s.claims[a.WorkerID] = c
	case a.Incarnation > c.incarnation || a.Incarnation == c.incarnation && a.ClaimSeq > c.seq:
		s.claims[a.WorkerID] = claim{a.Incarnation, a.ClaimSeq, []entropy.Held{item}}
	}
}

func (s *Store) project(h *head, state any) {
	if !s.encoded {
		h.state = state
		return
	}
	switch state := state.(type) {
	case *jobs.Worker:
		h.record = must(state.EncodeRecord())
	case core.Document:
		h.record = must(json.Marshal(state))
	case *entropy.Job:
		h.record = must(state.EncodeRecord())
		if h.spec == nil {
			h.spec = must(state.EncodeSpec())
		}
	}
}

// State returns the newest state of an entity: a *entropy.Job, a *jobs.Worker or
// an core.Document. It returns nil if the entity does not exist.
func (s *Store) State(entity string) any {
	s.mu.Lock()
	h := s.heads[entity]
	s.mu.Unlock()
	if h == nil {
		return nil
	}
	return s.load(h)
}

func (s *Store) load(h *head) any {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.encoded {
		return h.state
	}
	switch kind, _ := entropy.SplitEntity(h.entity); kind {
	case entropy.KindJob:
		return must(jobs.DecodeJob(h.record, h.spec))
	case core.KindWorker:
		return must(jobs.DecodeWorker(h.record))
	}
	doc := service.NewDocument(h.entity)
	return must(doc, json.Unmarshal(h.record, doc))
}

// Record returns the stored form of an entity in an encoded store. Only jobs have a spec.
func (s *Store) Record(entity string) (record, spec []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.heads[entity]
	if h == nil {
		return nil, nil, false
	}
	return h.record, h.spec, true
}

// AllJobs iterates over the jobs that exist when the loop starts, oldest first.
// The loop may use the store; each job is read when its turn comes.
func (s *Store) AllJobs() iter.Seq[*entropy.Job] { return all[*entropy.Job](s, entropy.KindJob) }

func all[T any](s *Store, kind string) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, h := range s.headsOf(kind) {
			if !yield(s.load(h).(T)) {
				return
			}
		}
	}
}

func (s *Store) headsOf(kind string) []*head {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKind[kind]
}

// Log returns all events in order. The caller must not modify them.
func (s *Store) Log() []entropy.Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clip(s.log)
}

// Liveness returns the value last given to [Store.SetLiveness].
func (s *Store) Liveness() actors.Liveness {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.liveness
}

// SetLiveness replaces the saved record of worker liveness.
func (s *Store) SetLiveness(l actors.Liveness) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.liveness = l
}

// Forget removes an entity and keeps its events.
func (s *Store) Forget(entity string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(entity)
}

func (s *Store) forget(entity string) {
	kind, _ := entropy.SplitEntity(entity)
	s.byKind[kind] = slices.DeleteFunc(slices.Clone(s.byKind[kind]), func(h *head) bool { return h.entity == entity })
	delete(s.heads, entity)
}

// Tear damages the store like a faulty recovery: it drops the newest event, and
// the entity too if that event created it.
func (s *Store) Tear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.log) == 0 {
		return
	}
	last := s.log[len(s.log)-1]
	s.log = slices.Clip(s.log[:len(s.log)-1])
	if last.Version == 1 {
		s.forget(last.EntityID)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
