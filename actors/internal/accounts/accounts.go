// Package accounts allots the UIDs of users' lasting accounts, and records them in the journal.
//
// An account gets the first unrecorded UID at or after a hash of its owner. A journal that was restored from an older
// backup therefore gives a user the same UID again, where a counter would give it to another user. To cover collisions
// too, workers report their accounts when they register.
package accounts

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
)

// Journal is the part of the journal that a [Registry] uses.
type Journal interface {
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
	Documents(ctx context.Context, kind string, f func(core.Document) error) error
	ClusterID() string
}

// maxAdopted is the number of recorded UIDs beyond which workers' reports are ignored.
const maxAdopted = 100_000

// Registry holds the accounts. It reads the journal on first use, and is safe for concurrent use.
type Registry struct {
	Journal Journal
	Policy  func() *entropy.Policy
	Now     func() time.Time
	// FindJob returns a job or an array.
	FindJob func(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	// UsersAdded may be nil; see actors.Config.
	UsersAdded func(name string) []time.Time

	mu       sync.Mutex
	used     map[int]bool           // nil until the journal has been read
	uids     map[jobs.Account][]int // sorted, by owner: an account without its UID
	reported sync.Map               // IDs of the workers whose accounts have been adopted
}

// Adopt records the accounts of a worker that the journal lacks. It never changes the UID that a user has: in that
// case, and for another cluster's account, it only reserves the UID.
func (r *Registry) Adopt(ctx context.Context, w entropy.WorkerID, reported []jobs.Account) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	within, err := r.load(ctx)
	if err != nil {
		return err
	}
	for _, a := range reported {
		if a.UID <= 0 || r.used[a.UID] || len(r.used) >= maxAdopted {
			continue
		}
		valid := core.ValidateID("tenant", a.Tenant) == nil && (a.User == "" || core.ValidateID("user", a.User) == nil)
		if !valid || a.Cluster != r.Journal.ClusterID() || r.find(a, within) != 0 {
			a = jobs.Account{UID: a.UID}
		}
		if err := r.record(ctx, a); err != nil {
			return err
		}
	}
	r.reported.Store(w, true)
	return nil
}

// Reported reports whether a worker's accounts have been adopted since the control plane started.
func (r *Registry) Reported(w entropy.WorkerID) bool {
	_, ok := r.reported.Load(w)
	return ok
}

// allot returns an owner's account in the policy's range. A new account is durable when allot returns.
func (r *Registry) allot(ctx context.Context, a jobs.Account) (*jobs.Account, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	within, err := r.load(ctx)
	if err != nil {
		return nil, err
	}
	if a.UID = r.find(a, within); a.UID != 0 {
		return &a, nil
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %d", a.Cluster, a.Tenant, a.User, a.Added))
	size := uint64(within.Last - within.First + 1)
	start := binary.BigEndian.Uint64(sum[:]) % size
	for i := range size {
		if a.UID = within.First + int((start+i)%size); r.used[a.UID] {
			continue
		}
		if err := r.record(ctx, a); err != nil {
			return nil, err
		}
		return &a, nil
	}
	return nil, fmt.Errorf("all UIDs in %s are used; widen --uid-range on the workers, and then run entropy policy set --uid-range FIRST-LAST", within)
}

// find returns the lowest UID that an account's owner has in a range, or 0. The caller holds mu.
func (r *Registry) find(owner jobs.Account, within uidrange.Range) int {
	owner.UID = 0
	uids := r.uids[owner]
	if i := slices.IndexFunc(uids, within.Contains); i >= 0 {
		return uids[i]
	}
	return 0
}

// load reads the accounts if necessary, and returns the policy's range. The caller holds mu.
func (r *Registry) load(ctx context.Context) (uidrange.Range, error) {
	if r.used == nil {
		r.used, r.uids = map[int]bool{}, map[jobs.Account][]int{}
		if err := r.Journal.Documents(ctx, jobs.KindAccount, func(d core.Document) error { r.index(*d.(*jobs.Account)); return nil }); err != nil {
			r.used = nil
			return uidrange.Range{}, fmt.Errorf("read the accounts: %w", err)
		}
	}
	return uidrange.Parse(r.Policy().UIDRange)
}

func (r *Registry) index(a jobs.Account) {
	uid := a.UID
	r.used[uid], a.UID = true, 0
	if a.Tenant != "" {
		r.uids[a] = append(r.uids[a], uid)
		slices.Sort(r.uids[a])
	}
}

// record appends an account to the journal. The caller holds mu.
func (r *Registry) record(ctx context.Context, a jobs.Account) error {
	attrs, err := json.Marshal(a)
	if err != nil {
		return err
	}
	entity, _ := a.Entity()
	event := entropy.Event{ID: entropy.NewID(), TS: r.Now().UTC().Truncate(time.Millisecond), Type: jobs.AccountAllotted,
		Source: entropy.Source{System: "entropy"}, Attrs: attrs, Schema: 1}
	if _, err := r.Journal.Append(context.WithoutCancel(ctx), core.Change{Entity: entity, Events: []entropy.Event{event}, State: &a}); err != nil {
		r.used = nil // the outcome may be unknown, so read the journal again
		return fmt.Errorf("record UID %d: %w", a.UID, err)
	}
	r.index(a)
	return nil
}
