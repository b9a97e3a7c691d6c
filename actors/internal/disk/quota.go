package disk

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// The disk use of a tenant with a limit is measured when it is first needed, and charged before
// each write from then on. What goes away without notice, such as an abandoned upload, only makes
// the count too high, so the tenant is measured again before a write is refused.

// remeasureAfter is the maximum age of a measurement that may refuse a write.
const remeasureAfter = 10 * time.Second

// accounts holds the accounts of the tenants that have a limit. It is safe for concurrent use.
type accounts struct {
	mu      sync.Mutex
	tenants map[string]*account
}

type account struct {
	sync.Mutex
	count      *usage // nil: to be measured
	freshUntil time.Time
	// staged has the artifacts of running attempts, which the journal does not name yet.
	staged map[entropy.AssignmentID]map[string]int64
	// arriving counts the uploads under way, by hash.
	arriving map[string]int
	// attached is the attached output that is charged and not stored yet, in bytes.
	attached int64
}

func (q *accounts) account(tenant string) *account {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tenants == nil {
		q.tenants = make(map[string]*account)
	}
	if q.tenants[tenant] == nil {
		q.tenants[tenant] = &account{staged: make(map[entropy.AssignmentID]map[string]int64), arriving: make(map[string]int)}
	}
	return q.tenants[tenant]
}

// expire discards the measurement of a tenant, or of all tenants if it is "".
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

// limit returns a tenant's limit in bytes, or 0.
func (s *Service) limit(tenant string) int64 {
	if s.cfg.Store == nil {
		return 0
	}
	return int64(s.cfg.Policy().Tenants[tenant].MaxDisk / entropy.Unit)
}

// write is something that a tenant is about to store.
type write struct {
	what  string               // for the error
	needs func(*usage) int64   // its bytes that are not counted yet
	then  func(*account) error // counts it, once it is known to fit
	// full refuses it even if it needs nothing, when no space is left.
	full bool
}

// charge counts a write, or returns CodeTooLarge if it would exceed the tenant's limit.
func (s *Service) charge(ctx context.Context, tenant string, w write) error {
	limit := s.limit(tenant)
	if limit == 0 {
		return nil
	}
	a := s.accounts.account(tenant)
	a.Lock()
	defer a.Unlock()
	fits := func() bool {
		n := w.needs(a.count)
		return n == 0 && !w.full || a.count.total()+max(n, 1) <= limit
	}
	if a.count == nil || !fits() && s.cfg.Now().After(a.freshUntil) {
		if err := s.remeasure(ctx, tenant, a); err != nil {
			return err
		}
	}
	if !fits() {
		more := ""
		if n := w.needs(a.count); n > 0 {
			more = ", and " + w.what + " needs " + human.Size(n) + " more"
		}
		return entropy.Errorf(entropy.CodeTooLarge, "disk quota exceeded: tenant %s uses %s of its %s%s",
			tenant, human.Size(a.count.total()), human.Size(limit), more).
			WithHint("see what uses the space with: entropy files usage")
	}
	return w.then(a)
}

// remeasure replaces an account's count. The caller holds its lock.
func (s *Service) remeasure(ctx context.Context, tenant string, a *account) error {
	began := s.cfg.Now()
	count, err := s.measure(context.WithoutCancel(ctx), tenant, a.staged) // the next caller needs it too
	if err != nil {
		return err
	}
	now := s.cfg.Now()
	count.Output += a.attached
	a.count, a.freshUntil = count, now.Add(max(remeasureAfter, 10*now.Sub(began)))
	return nil
}

// chargeJob charges a write to the tenant of a job. It reads the job only if some tenant has a limit.
func (s *Service) chargeJob(ctx context.Context, id entropy.JobID, w write) error {
	for tenant := range s.cfg.Policy().Tenants {
		if s.limit(tenant) == 0 {
			continue
		}
		j, err := s.cfg.Jobs.Journal.Job(ctx, id)
		if err != nil {
			return err
		}
		return s.charge(ctx, j.TenantName(), w)
	}
	return nil
}

// ChargeUpload charges a user's upload. Other callers may submit for any tenant, so their
// uploads are charged with the job. Call done when the upload has ended, whatever the error.
func (s Manager) ChargeUpload(ctx context.Context, hash string, size int64) (done func(), err error) {
	tenant := entropy.PrincipalFrom(ctx).Within()
	done = func() {}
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
			a.count.add(&a.count.Uploads, hash, size)
			return s.cfg.Store.NoteUpload(tenant, hash, size)
		}})
	return done, err
}

// ChargeInputs charges the inputs of a new job or schedule. A job that runs is also refused if no
// space is left for its results.
func (s Manager) ChargeInputs(ctx context.Context, spec *entropy.JobSpec, runs bool) error {
	tenant := cmp.Or(spec.Tenant, entropy.DefaultTenant)
	if s.limit(tenant) == 0 {
		return nil
	}
	sizes := s.inputSizes(spec)
	return s.charge(ctx, tenant, write{what: "the job", full: runs,
		needs: func(c *usage) (n int64) {
			for hash, size := range sizes {
				n += c.uncounted(hash, size)
			}
			return n
		},
		then: func(a *account) error {
			for hash, size := range sizes {
				a.count.add(&a.count.Inputs, hash, size)
			}
			return nil
		}})
}

// ChargeArtifact charges an artifact that an attempt stages.
func (s Manager) ChargeArtifact(ctx context.Context, id entropy.JobID, attempt entropy.AssignmentID, hash string, size int64) error {
	return s.chargeJob(ctx, id, write{what: "the artifact",
		needs: func(c *usage) int64 { return c.uncounted(hash, size) },
		then: func(a *account) error {
			if a.count.uncounted(hash, size) == 0 {
				return nil
			}
			if a.staged[attempt] == nil {
				a.staged[attempt] = make(map[string]int64)
			}
			a.staged[attempt][hash] = size
			a.count.add(&a.count.Artifacts, hash, size)
			return nil
		}})
}

// ChargeOutput charges size bytes of an attempt's output.
func (s Manager) ChargeOutput(ctx context.Context, u *entropy.LogUpload, size int) error {
	var growth int64
	return s.chargeJob(ctx, u.JobID, write{what: "the output",
		needs: func(*usage) int64 {
			growth = s.outputGrowth(u.AssignmentID, u.Stream, u.Offset+int64(size))
			return growth
		},
		then: func(a *account) error { a.count.Output += growth; return nil }})
}

// outputGrowth returns how many more bytes a stream takes once it is stored up to end.
func (s *Service) outputGrowth(a entropy.AssignmentID, stream string, end int64) int64 {
	return max(0, min(end, keptOutput)-s.cfg.LogSize(a, stream))
}

// ChargeAttached charges both streams that a completion carries, or neither. Unless it fails, call
// done when they are stored or could not be.
func (s Manager) ChargeAttached(ctx context.Context, c *entropy.Completion) (done func(stored bool), err error) {
	var growth int64
	done = func(bool) {}
	err = s.chargeJob(ctx, c.JobID, write{what: "the output",
		needs: func(*usage) int64 {
			growth = s.outputGrowth(c.AssignmentID, Stdout, int64(len(c.Attached.Stdout))) +
				s.outputGrowth(c.AssignmentID, Stderr, int64(len(c.Attached.Stderr)))
			return growth
		},
		then: func(a *account) error {
			a.count.Output += growth
			a.attached += growth
			done = func(stored bool) {
				a.Lock()
				defer a.Unlock()
				if a.attached -= growth; !stored {
					a.count = nil // some of it may be stored
				}
			}
			return nil
		}})
	return done, err
}

// ChargeCheckpoint checks that more bytes of a job's checkpoints fit, and with keep counts them.
func (s Manager) ChargeCheckpoint(ctx context.Context, id entropy.JobID, size int64, keep bool) error {
	return s.chargeJob(ctx, id, write{what: "the checkpoint",
		needs: func(*usage) int64 { return max(size, 0) },
		then: func(a *account) error {
			if keep {
				a.count.setCheckpoints(id, a.count.checkpoints[id]+max(size, 0))
			}
			return nil
		}})
}

// ReweighCheckpoints updates the count after a job's old checkpoints were removed.
func (s Manager) ReweighCheckpoints(j *entropy.Job) {
	if s.limit(j.TenantName()) == 0 {
		return
	}
	a := s.accounts.account(j.TenantName())
	a.Lock()
	defer a.Unlock()
	if size, _, err := s.cfg.Store.WeighCheckpoints(j.ID); err == nil && a.count != nil { // else the next measurement has it
		a.count.setCheckpoints(j.ID, size)
	}
}

// Describe adds the disk use of the tenants that have a limit.
func (s Manager) Describe(ctx context.Context, uses map[string]entropy.TenantUse) error {
	within := entropy.PrincipalFrom(ctx).Within()
	for tenant := range s.cfg.Policy().Tenants {
		if within != "" && tenant != within {
			continue
		}
		err := s.charge(ctx, tenant, write{needs: func(*usage) int64 { return 0 }, then: func(a *account) error {
			u := uses[tenant]
			u.Disk = new(entropy.Amount(a.count.total()) * entropy.Unit)
			uses[tenant] = u
			return nil
		}})
		if err != nil {
			return err
		}
	}
	return nil
}

// PolicyChanged discards the measurements of tenants that have just got a limit: their writes were not charged.
func (s Manager) PolicyChanged(before, after *entropy.Policy) {
	for tenant, t := range after.Tenants {
		if t.MaxDisk > 0 && before.Tenants[tenant].MaxDisk == 0 {
			s.accounts.expire(tenant)
		}
	}
}

// Invalidate discards all measurements. Call it when files have been removed.
func (s Manager) Invalidate() { s.accounts.expire("") }
