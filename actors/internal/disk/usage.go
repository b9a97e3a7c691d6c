package disk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/storagerows"
)

// largestJobs is how many jobs a usage report lists.
const largestJobs = 20

// usage is the disk usage of one tenant: the totals of its rows when it was loaded, and the writes since.
type usage struct {
	service.DiskUsage
	rows        *rows            // has the content and specs that the maps below lack
	content     map[string]int64 // sizes by hash
	checkpoints map[entropy.JobID]jobCheckpoints
	links       map[link]int            // number of jobs that share each checkpoint file
	specs       map[entropy.JobID]int64 // charged spec sizes, by job or array
	unused      map[string]bool         // hashes of the uploads that nothing uses
}

func newUsage(r *rows) *usage {
	t := get[totals](r, totalKey)
	return &usage{rows: r, content: map[string]int64{}, checkpoints: map[entropy.JobID]jobCheckpoints{}, links: map[link]int{},
		specs: map[entropy.JobID]int64{}, unused: map[string]bool{},
		Inputs: t.Inputs, Artifacts: t.Artifacts, Output: t.Output, Messages: t.Messages, Records: t.Records,
		Unpruned: t.Unpruned, Changes: t.Changes}
}

// contentSize returns the bytes that are counted for a blob.
func (c *usage) contentSize(hash string) int64 {
	if _, known := c.content[hash]; !known {
		if b := get[blob](c.rows, blobKey+hash); b.Refs[asInput]+b.Refs[asArtifact] > 0 {
			c.content[hash] = b.Size
		}
	}
	return c.content[hash]
}

// specSize returns the bytes that are counted for a [specCharge].
func (c *usage) specSize(x *specCharge) int64 {
	if n, known := c.specs[x.id]; known || x.record == 0 {
		return n
	}
	if x.grows {
		return get[footprint](c.rows, string(x.id)).Records
	}
	g := get[group](c.rows, groupKey+string(x.id))
	return min(g.WithFiles, 1)*g.Spec + g.Lines
}

// produced returns the bytes that MaxStorage limits.
func (c *usage) produced() int64 { return c.Artifacts + c.Output + c.Messages }

// total returns the bytes that MaxDisk limits.
func (c *usage) total() int64 {
	return c.produced() + c.Inputs + c.Checkpoints + c.Records + c.Uploads
}

// uncounted returns the bytes that storing some content would add. It compares sizes, so that a client cannot
// evade the limit by first declaring a smaller size for the same hash.
func (c *usage) uncounted(hash string, size int64) int64 { return max(0, size-c.contentSize(hash)) }

// add counts a blob in the usage category that part points to, such as c.Inputs. Each blob counts only once, in the
// first category that uses it. A blob that was counted as an unused upload moves to the given category.
func (c *usage) add(part *int64, hash string, size int64) {
	if c.unused[hash] {
		delete(c.unused, hash)
		c.Uploads -= c.content[hash]
		*part += c.content[hash]
	}
	if n := c.uncounted(hash, size); n > 0 {
		*part += n
		c.content[hash] = size
	}
}

func (c *usage) addUpload(hash string, size int64) {
	unused := c.contentSize(hash) == 0 || c.unused[hash]
	c.add(&c.Uploads, hash, size)
	if unused {
		c.unused[hash] = true
	}
}

// storedSize returns the size of content, or 0 if it is not stored. Without a store it returns the stated size.
func (s *Service) storedSize(hash string, stated int64) int64 {
	if s.cfg.Store == nil {
		return stated
	}
	size, _ := s.cfg.Store.Size(hash)
	return size
}

// inputSizes returns the sizes of a spec's stored inputs by hash. It does not trust those in the spec.
func (s *Service) inputSizes(spec *entropy.JobSpec) map[string]int64 {
	sizes := make(map[string]int64, len(spec.Inputs))
	for _, hash := range s.cfg.InputHashes(spec) {
		if size := s.storedSize(hash, 0); size > 0 {
			sizes[hash] = size
		}
	}
	return sizes
}

// load replaces an account's count; see [Service.catchUp] for all and the lock. Its cost depends on the work in
// progress, and not on the tenant's history.
func (s *Service) load(ctx context.Context, tenant string, a *account, all bool) error {
	a.count = nil
	a.results.Store(0)
	a.ended.Store(0)
	a.mail.Store(0)
	began := s.cfg.Now()
	complete, err := s.catchUp(ctx, tenant, a, all)
	if a.count = nil; err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)                                                      // the next caller needs the result too
	s.weighJobs(ctx, a, []entropy.State{entropy.Assigned, entropy.Running, entropy.Lost}) // these store data without events
	for id := range a.staged {
		s.weigh(ctx, a, jobKey(id))
	}
	c := newUsage(a.rows)
	for _, files := range a.staged {
		for f, size := range files {
			c.add(&c.Artifacts, f.hash, size)
		}
	}
	if s.cfg.Store != nil {
		a.rows.fail(cmp.Or(s.countCheckpoints(ctx, a, c), s.countDefinitions(ctx, c), s.countUploads(c)))
	}
	c.Tenant, c.Output, c.Messages = tenant, c.Output+a.attached, c.Messages+a.sending
	for x := range a.admitted {
		c.addSpec(x)
	}
	if errors.Is(a.rows.err, errInconsistent) { // catchUp rebuilds the rows
		return s.load(ctx, tenant, a, all)
	}
	if err := a.rows.check(); err != nil {
		return err
	}
	now, fresh := s.cfg.Now(), reloadAfter
	if a.rows.table == nil { // each load reads the whole history, so limit its share of the time
		fresh = max(fresh, 10*now.Sub(began))
	}
	a.count, a.partial, a.freshUntil = c, !complete, now.Add(fresh)
	return nil
}

// countCheckpoints reads the sizes from the store, because jobs share the files, and a sweep removes them without events.
func (s *Service) countCheckpoints(ctx context.Context, a *account, c *usage) error {
	for _, row := range a.rows.list(checkpointsKey) {
		id := entropy.JobID(strings.TrimPrefix(row.Key, checkpointsKey))
		size, err := s.measureCheckpoints(c, id)
		if err != nil {
			return err
		}
		if strconv.FormatInt(size, 10) != row.Value {
			a.rows.put(row.Key, nil, 0) // a job without checkpoints may have reused the ID
			s.weigh(ctx, a, jobKey(id))
		}
	}
	return nil
}

// countDefinitions counts the inputs of schedules and kinds.
func (s *Service) countDefinitions(ctx context.Context, c *usage) error {
	inputs := map[string]int64{}
	err := s.cfg.Jobs.Journal.Documents(ctx, schedules.KindSchedule, func(d core.Document) error {
		if x := d.(*schedules.Schedule); x.Tenant() == c.rows.tenant {
			maps.Copy(inputs, s.inputSizes(&x.Job))
		}
		return nil
	})
	err = cmp.Or(err, s.cfg.Jobs.Journal.Documents(ctx, jobs.KindActorKind, func(d core.Document) error {
		if k := d.(*jobs.ActorKind); k.Tenant == c.rows.tenant {
			maps.Copy(inputs, s.inputSizes(&k.Spec))
		}
		return nil
	}))
	c.addSpec(&specCharge{inputs: inputs})
	return err
}

// countUploads counts the unused uploads, and deletes the upload records of content that a job now uses.
func (s *Service) countUploads(c *usage) error {
	uploads, err := s.cfg.Store.Uploads(c.rows.tenant)
	var used []string
	for hash, size := range uploads {
		if c.contentSize(hash) > 0 {
			used = append(used, hash)
		} else {
			c.addUpload(hash, size)
		}
	}
	return cmp.Or(err, s.cfg.Store.ForgetUploads(c.rows.tenant, used))
}

var errNoDisk = entropy.Errorf(entropy.CodeNotFound, "this control plane cannot measure or delete files")

// withUsage calls f with a tenant's current usage, while the tenant's writes wait.
func (s *Service) withUsage(ctx context.Context, tenant string, f func(*account) error) error {
	if s.cfg.Store == nil {
		return errNoDisk
	}
	if err := core.ValidateID("tenant", tenant); err != nil {
		return err
	}
	a := s.accounts.account(tenant)
	a.Lock()
	defer a.Unlock()
	if err := s.load(ctx, tenant, a, true); err != nil {
		return err
	}
	return f(a)
}

func callerTenant(ctx context.Context, named string) string {
	return cmp.Or(named, core.PrincipalFrom(ctx).Within(), jobs.DefaultTenant)
}

// DiskUsage implements service.DiskService.
func (s *Service) DiskUsage(ctx context.Context, tenant string) (u service.DiskUsage, err error) {
	tenant = callerTenant(ctx, tenant)
	var largest []storagerows.Row
	err = s.withUsage(ctx, tenant, func(a *account) (err error) {
		stored := *a.count
		stored.Messages -= a.sending // a reservation outlasts the write, and would count it twice
		u = stored.DiskUsage
		u.Limit, u.Total, u.Largest = s.limits(tenant).disk, stored.total(), []service.JobDiskUsage{}
		largest, err = a.rows.largest(ctx, largestJobs)
		return err
	})
	for _, row := range largest {
		entry := service.JobDiskUsage{ID: entropy.JobID(strings.TrimPrefix(row.Key, groupKey)), Bytes: row.Rank, Finished: true}
		if j, err := s.cfg.Jobs.Find(ctx, entry.ID); err == nil && j.TenantName() == tenant {
			entry.Name, entry.Finished = j.Spec.Name, j.State.Terminal()
		} else if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound { // it may be partly pruned
			return u, err
		}
		u.Largest = append(u.Largest, entry)
	}
	return u, err
}

// UsedContent returns a function that reports whether a tenant's jobs, schedules or kinds use some content. It ignores
// uploads and staged artifacts, which may have been announced but never sent.
func (s Manager) UsedContent(ctx context.Context, tenant string) (func(hash string) bool, error) {
	if s.cfg.Store == nil {
		return func(string) bool { return false }, nil
	}
	if s.table == nil { // use a private account, so that the tenant's writes do not wait for the scan
		var a account
		if err := s.weighAll(ctx, tenant, &a); err != nil {
			return nil, err
		}
		c := newUsage(a.rows)
		return func(hash string) bool { return c.contentSize(hash) > 0 }, s.countDefinitions(ctx, c)
	}
	a := s.accounts.account(tenant)
	a.Lock()
	defer a.Unlock()
	if _, err := s.catchUp(ctx, tenant, a, true); err != nil {
		return nil, err
	}
	c := newUsage(a.rows)
	return func(hash string) bool {
		a.Lock()
		defer a.Unlock()
		return c.contentSize(hash) > 0
	}, s.countDefinitions(ctx, c)
}
