package disk

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// A tenant's count is loaded from its rows on first use, and then increased before each write. A write that is
// abandoned can only make the count too high, so the count is loaded again before a write is rejected.

// reloadAfter is how long a count is trusted even if it rejects a write. A reload forgets the output and checkpoint
// parts that are still arriving, so it must not follow every rejection.
const reloadAfter = 10 * time.Second

// accounts holds the accounts of the tenants. It is safe for concurrent use.
type accounts struct {
	mu      sync.Mutex
	tenants map[string]*account
}

type account struct {
	sync.Mutex
	rows       *rows  // nil before the first use
	count      *usage // nil if it must be loaded
	partial    bool   // count was loaded while rows had a backlog of changes
	freshUntil time.Time
	usedAt     time.Time // when rows were last brought up to date
	trackAfter time.Time // when refresh may repeat a failed attempt to track the tenant
	// staged has the artifacts of running attempts, which the journal does not list yet.
	staged map[entropy.JobID]map[stagedFile]int64
	// arriving counts the uploads under way, by hash.
	arriving map[string]int
	// attached is the size in bytes of the output that arrived inline with completions, and is charged but not stored
	// yet.
	attached int64
	// sending is the size in bytes of the messages that are charged but not stored yet.
	sending int64
	// unmeasured estimates the bytes that each actor has stored since it was last weighed.
	unmeasured map[entropy.JobID]int64
	// admitted has the specs that are charged and not in the journal yet.
	admitted map[*specCharge]bool
	// results is the size in bytes of the job results that are committed but not yet added to count. It is atomic
	// because the goroutine that commits to the journal updates it, and must not wait for the lock.
	results atomic.Int64
	// ended is like results, but holds the size of the actions that have finished since count was last updated.
	ended atomic.Int64
	// mail is like results, but holds the growth of the actors' open messages and states. It may be negative.
	mail atomic.Int64
}

type stagedFile struct {
	attempt entropy.AssignmentID
	hash    string
}

func (q *accounts) account(tenant string) *account {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tenants == nil {
		q.tenants = make(map[string]*account)
	}
	if q.tenants[tenant] == nil {
		q.tenants[tenant] = &account{staged: make(map[entropy.JobID]map[stagedFile]int64), arriving: make(map[string]int),
			admitted: make(map[*specCharge]bool), unmeasured: make(map[entropy.JobID]int64)}
	}
	return q.tenants[tenant]
}

// expire discards the count of a tenant, or of all tenants if it is "".
func (q *accounts) expire(tenant string) {
	var expired []*account
	q.mu.Lock()
	for name, a := range q.tenants {
		if tenant == "" || name == tenant {
			expired = append(expired, a)
		}
	}
	q.mu.Unlock()
	for _, a := range expired {
		a.Lock()
		a.count = nil
		a.Unlock()
	}
}

// write is something that a tenant is about to store.
type write struct {
	what  string               // describes the write in error messages
	needs func(*usage) int64   // returns how many bytes the write adds to the usage
	then  func(*account) error // adds the write to the usage, once it is known to fit
	// full makes the write fail when no space is left, even if the write needs none.
	full bool
	// newWork is true for a new job or message. MaxStorage refuses only those, so that running jobs can finish.
	newWork bool
	// journaled marks data that stays in the journal until its job is pruned.
	journaled bool
	// urgent marks a write by a running job. It does not wait for a backlog of changes, unless it would be refused.
	urgent bool
}

// charge counts a write, or returns an error if a limit of the tenant refuses it.
func (s *Service) charge(ctx context.Context, tenant string, w write) error {
	limits := s.limits(tenant)
	if limits.none() {
		return nil
	}
	a := s.accounts.account(tenant)
	a.Lock()
	defer a.Unlock()
	if a.count != nil {
		a.count.Records += a.results.Swap(0)
		a.count.Unpruned += a.ended.Swap(0)
		grown := a.mail.Load()
		a.countMail(grown - min(max(grown, 0), a.sending)) // a stored message is still reserved until its sender returns
	}
	if a.count == nil || a.partial && !w.urgent {
		if err := s.load(ctx, tenant, a, !w.urgent); err != nil {
			return err
		}
	}
	if (a.partial || s.cfg.Now().After(a.freshUntil)) && limits.check(a.count, &w) != nil {
		if err := s.load(ctx, tenant, a, true); err != nil {
			return err
		}
	}
	if err := limits.check(a.count, &w); err != nil {
		return err
	}
	return w.then(a)
}

// chargeOwner charges a write to the tenant of a job. It reads the job only if some tenant has a limit.
func (s *Service) chargeOwner(ctx context.Context, id entropy.JobID, w write) error {
	for tenant := range s.cfg.Policy().Tenants {
		if s.limits(tenant).none() {
			continue
		}
		j, err := s.cfg.Jobs.Journal.Job(ctx, id)
		if err != nil {
			return err
		}
		w.urgent = !w.newWork
		return s.charge(ctx, j.TenantName(), w)
	}
	return nil
}

// ChargeUpload charges a user's upload. Other callers may submit for any tenant, so their
// uploads are charged with the job. Call done when the upload has ended, whatever the error.
func (s Manager) ChargeUpload(ctx context.Context, hash string, size int64) (done func(), err error) {
	tenant := core.PrincipalFrom(ctx).Within()
	done = func() {}
	if s.limits(tenant).disk == 0 {
		return done, nil
	}
	err = s.charge(ctx, tenant, write{what: "the upload",
		needs: func(c *usage) int64 { return c.uncounted(hash, size) },
		then: func(a *account) error {
			a.arriving[hash]++
			done = func() {
				a.Lock()
				defer a.Unlock()
				if a.arriving[hash]--; a.arriving[hash] == 0 {
					delete(a.arriving, hash)
				}
			}
			a.count.addUpload(hash, size)
			return s.cfg.Store.NoteUpload(tenant, hash, size)
		}})
	return done, err
}

// ChargeArtifact charges an artifact that an attempt stages.
func (s Manager) ChargeArtifact(ctx context.Context, id entropy.JobID, attempt entropy.AssignmentID, hash string, size int64) error {
	return s.chargeOwner(ctx, id, write{what: "the artifact",
		needs: func(c *usage) int64 { return c.uncounted(hash, size) },
		then: func(a *account) error {
			if a.count.uncounted(hash, size) == 0 && !a.count.unused[hash] {
				return nil
			}
			if a.staged[id] == nil {
				a.staged[id] = make(map[stagedFile]int64)
			}
			a.staged[id][stagedFile{attempt, hash}] = size
			a.count.add(&a.count.Artifacts, hash, size)
			return nil
		}})
}

// ChargeOutput charges size bytes of an attempt's output.
func (s Manager) ChargeOutput(ctx context.Context, u *jobs.LogUpload, size int) error {
	var growth int64
	return s.chargeOwner(ctx, u.JobID, write{what: "the output",
		needs: func(*usage) int64 {
			growth = s.outputGrowth(u.AssignmentID, u.Stream, u.Offset, size)
			if growth > 0 && u.Offset >= longlog.ShortLimit { // long output must leave as much room as it takes, for the job's files
				return growth + u.Offset
			}
			return growth
		},
		then: func(a *account) error { a.count.Output += growth; return nil }})
}

// outputGrowth returns how many more bytes a stream takes once size bytes are stored at an offset. Output after a gap is free,
// because it replaces the log's earlier tail.
func (s *Service) outputGrowth(a entropy.AssignmentID, stream string, offset int64, size int) int64 {
	stored := s.cfg.LogBytes(a, stream)
	if offset > stored {
		return 0
	}
	return max(0, offset+int64(size)-stored)
}

// ChargeAttached charges the stdout and stderr that a completion carries inline, either both or neither. If it
// succeeds, call done after trying to store them.
func (s Manager) ChargeAttached(ctx context.Context, c *jobs.Completion) (done func(stored bool), err error) {
	var growth int64
	done = func(bool) {}
	err = s.chargeOwner(ctx, c.JobID, write{what: "the output",
		needs: func(*usage) int64 {
			growth = s.outputGrowth(c.AssignmentID, Stdout, 0, len(c.Attached.Stdout)) +
				s.outputGrowth(c.AssignmentID, Stderr, 0, len(c.Attached.Stderr))
			return growth
		},
		then: func(a *account) error {
			a.count.Output += growth
			a.attached += growth
			done = func(stored bool) {
				a.Lock()
				defer a.Unlock()
				if a.attached -= growth; !stored {
					a.count = nil // reload it, because part of the output may have been stored
				}
			}
			return nil
		}})
	return done, err
}

// ChargeCheckpoint checks that size more bytes of a job's checkpoints fit, and charges them if keep is true.
func (s Manager) ChargeCheckpoint(ctx context.Context, id entropy.JobID, size int64, keep bool) error {
	return s.chargeOwner(ctx, id, write{what: "the checkpoint",
		needs: func(*usage) int64 { return max(size, 0) },
		then: func(a *account) error {
			if keep {
				a.count.addCheckpoint(id, max(size, 0))
			}
			return nil
		}})
}

// ReweighCheckpoints updates the count after a job's old checkpoints were removed.
func (s Manager) ReweighCheckpoints(j *entropy.Job) {
	if s.limits(j.TenantName()).disk == 0 {
		return
	}
	a := s.accounts.account(j.TenantName())
	a.Lock()
	defer a.Unlock()
	if a.count != nil {
		_, _ = s.measureCheckpoints(a.count, j.ID) // after an error, the next reload corrects the count
	}
}

// Describe adds the disk use of the tenants that have a limit.
func (s Manager) Describe(ctx context.Context, uses map[string]service.TenantUse) error {
	within := core.PrincipalFrom(ctx).Within()
	for tenant := range s.cfg.Policy().Tenants {
		if within != "" && tenant != within {
			continue
		}
		err := s.charge(ctx, tenant, write{needs: func(*usage) int64 { return 0 }, then: func(a *account) error {
			u := uses[tenant]
			limits := s.limits(tenant)
			if limits.disk > 0 {
				u.Disk = new(entropy.Amount(a.count.total()) * entropy.Unit)
			}
			if limits.storage > 0 {
				u.Storage = new(entropy.Amount(a.count.produced()) * entropy.Unit)
			}
			uses[tenant] = u
			return nil
		}})
		if err != nil {
			return err
		}
	}
	return nil
}

// PolicyChanged discards the count of each tenant whose limits changed. The count may be stale, because
// writes are not counted while a tenant has no limit.
func (s Manager) PolicyChanged(before, after *entropy.Policy) {
	for tenant, t := range after.Tenants {
		if old := before.Tenants[tenant]; t.MaxDisk != old.MaxDisk || t.MaxStorage != old.MaxStorage {
			s.accounts.expire(tenant)
		}
	}
}
