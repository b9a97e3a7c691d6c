package disk

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// largestJobs is how many jobs a usage report lists.
const largestJobs = 20

// usage is the disk usage of one tenant.
type usage struct {
	entropy.DiskUsage
	content     map[string]int64 // sizes by hash
	checkpoints map[entropy.JobID]jobCheckpoints
	links       map[link]int            // number of jobs that share each checkpoint file
	specs       map[entropy.JobID]int64 // charged spec sizes, by job or array
	unused      map[string]bool         // hashes of the uploads that nothing uses
	changes     int64                   // bytes of jobs' changes to their projects
}

// produced returns the bytes that MaxStorage limits.
func (c *usage) produced() int64 { return c.Artifacts + c.Output + c.Messages }

// total returns the bytes that MaxDisk limits.
func (c *usage) total() int64 {
	return c.produced() + c.Inputs + c.Checkpoints + c.Records + c.Uploads
}

// uncounted returns the bytes that storing some content would add. It compares sizes, so that a client cannot
// evade the limit by first declaring a smaller size for the same hash.
func (c *usage) uncounted(hash string, size int64) int64 { return max(0, size-c.content[hash]) }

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
	_, known := c.content[hash]
	unused := !known || c.unused[hash]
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

// jobUsage is the disk usage of one job or array.
type jobUsage struct {
	entropy.JobDiskUsage
	spec     int64
	hasFiles bool // for an array, whether any member has files
}

// measurement is a usage scan in progress.
type measurement struct {
	s *Service
	*usage
	jobs map[entropy.JobID]*jobUsage // by job ID; the members of an array share one entry
	live map[entropy.AssignmentID]bool

	passedOn map[string]bool // the counted blobs of --here jobs' changes
}

// measure computes a tenant's disk usage. The staged map holds the artifacts that running attempts have uploaded;
// measure deletes the entries of attempts that have ended.
func (s *Service) measure(ctx context.Context, tenant string, staged map[entropy.AssignmentID]map[string]int64) (*usage, error) {
	m := &measurement{s, &usage{content: map[string]int64{}, checkpoints: map[entropy.JobID]jobCheckpoints{}, links: map[link]int{},
		specs: map[entropy.JobID]int64{}, unused: map[string]bool{}},
		map[entropy.JobID]*jobUsage{}, map[entropy.AssignmentID]bool{}, map[string]bool{}}
	m.Tenant = tenant
	for j, err := range pages.Jobs(ctx, s.cfg.Jobs.Journal.Jobs, entropy.JobFilter{Tenant: tenant}) {
		if err == nil && j.FilesDeletedAt == nil && (j.Attempt > 1 || j.Attempt == 1 && j.State != entropy.Succeeded) {
			// A listing omits earlier attempts, and the artifacts of one that failed.
			j, err = s.cfg.Jobs.Journal.Job(ctx, j.ID)
			if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && j.TenantName() != tenant {
				continue // pruned meanwhile
			}
		}
		if err == nil {
			err = m.job(j)
		}
		if err != nil {
			return nil, err
		}
	}
	err := s.cfg.Jobs.Journal.Documents(ctx, entropy.KindSchedule, func(d entropy.Document) error {
		if x := d.(*entropy.Schedule); x.Tenant() == tenant {
			m.inputs(&x.Job)
		}
		return nil
	})
	maps.DeleteFunc(staged, func(id entropy.AssignmentID, _ map[string]int64) bool { return err == nil && !m.live[id] })
	for _, files := range staged {
		for hash, size := range files {
			m.add(&m.Artifacts, hash, size)
		}
	}
	if err == nil && s.cfg.Store != nil {
		err = cmp.Or(m.uploads(tenant), m.actions(ctx, tenant))
	}
	m.rank()
	return m.usage, err
}

func (m *measurement) inputs(spec *entropy.JobSpec) (bytes int64) {
	for _, hash := range m.s.cfg.InputHashes(spec) {
		size, known := m.content[hash]
		if !known {
			size = m.s.storedSize(hash, 0)
			m.add(&m.Inputs, hash, size)
		}
		bytes += size
	}
	return bytes
}

func (m *measurement) job(j *entropy.Job) error {
	id := jobOrArray(j.ID, &j.Spec)
	sum := m.jobs[id]
	if sum == nil {
		sum = &jobUsage{JobDiskUsage: entropy.JobDiskUsage{ID: id, Name: j.Spec.Name, Finished: true}, spec: specSize(&j.Spec)}
		m.jobs[id] = sum
		m.Unpruned += sum.spec // assume that its files are deleted; undone below if any job still has them
	}
	sum.Finished = sum.Finished && j.State.Terminal()
	if j.FilesDeletedAt != nil {
		m.Unpruned += mailSize(j) + resultSize(j) + LineSize(&j.Spec)
	} else {
		if inputs := m.inputs(&j.Spec); !sum.hasFiles { // an array's members share their inputs and spec, so count those once
			sum.hasFiles = true
			sum.Bytes += inputs + sum.spec
			m.Unpruned -= sum.spec
			m.addSpec(&specCharge{id: id, record: sum.spec})
		}
		m.deliveries(j)
		m.Messages += mailSize(j)
		m.Records += resultSize(j)
		m.addSpec(&specCharge{id: id, record: m.specs[id] + LineSize(&j.Spec)})
		sum.Bytes += mailSize(j) + resultSize(j) + LineSize(&j.Spec)
		for _, f := range j.AllArtifacts() {
			size := m.s.storedSize(f.SHA256, f.Size) // retention may have removed it
			m.add(&m.Artifacts, f.SHA256, size)
			sum.Bytes += size
		}
	}
	if a := j.LastAttempt(); a != nil && !j.State.Terminal() {
		for _, id := range a.Assignments() {
			m.live[id] = true
		}
	}
	output := m.s.outputSize(j)
	m.Output += output
	sum.Bytes += output
	if j.Spec.Checkpoint == nil || m.s.cfg.Store == nil {
		return nil
	}
	size, err := m.s.measureCheckpoints(m.usage, j.ID)
	sum.Bytes += size
	return err
}

// uploads counts the unused uploads, and deletes the upload records of content that a job now uses.
func (m *measurement) uploads(tenant string) error {
	uploads, err := m.s.cfg.Store.Uploads(tenant)
	var used []string
	for hash, size := range uploads {
		if _, known := m.content[hash]; known {
			used = append(used, hash)
			continue
		}
		m.addUpload(hash, size)
	}
	return cmp.Or(err, m.s.cfg.Store.ForgetUploads(tenant, used))
}

func (m *measurement) rank() {
	all := []entropy.JobDiskUsage{}
	for _, j := range m.jobs {
		if j.Bytes > 0 {
			all = append(all, j.JobDiskUsage)
		}
	}
	slices.SortFunc(all, func(a, b entropy.JobDiskUsage) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.ID, b.ID))
	})
	m.Largest = slices.Clone(all[:min(len(all), largestJobs)])
}

var errNoDisk = entropy.Errorf(entropy.CodeNotFound, "this control plane cannot measure or delete files")

// measured calls f with a new measurement of a tenant, while the tenant's writes wait.
func (s *Service) measured(ctx context.Context, tenant string, f func(*account) error) error {
	if s.cfg.Store == nil {
		return errNoDisk
	}
	if err := entropy.ValidateID("tenant", tenant); err != nil {
		return err
	}
	if s.limits(tenant).none() {
		count, err := s.measure(ctx, tenant, nil)
		if err != nil {
			return err
		}
		return f(&account{count: count})
	}
	a := s.accounts.account(tenant)
	a.Lock()
	defer a.Unlock()
	if err := s.remeasure(ctx, tenant, a); err != nil {
		return err
	}
	return f(a)
}

func callerTenant(ctx context.Context, named string) string {
	return cmp.Or(named, entropy.PrincipalFrom(ctx).Within(), entropy.DefaultTenant)
}

// DiskUsage implements entropy.DiskService.
func (s *Service) DiskUsage(ctx context.Context, tenant string) (u entropy.DiskUsage, err error) {
	tenant = callerTenant(ctx, tenant)
	err = s.measured(ctx, tenant, func(a *account) error {
		u = a.count.DiskUsage
		u.Tenant, u.Limit, u.Total = tenant, s.limits(tenant).disk, a.count.total()
		return nil
	})
	return u, err
}

// UsedContent returns the sizes, by hash, of the content that a tenant's jobs and schedules use.
func (s Manager) UsedContent(ctx context.Context, tenant string) (map[string]int64, error) {
	if s.cfg.Store == nil {
		return nil, nil
	}
	count, err := s.measure(ctx, tenant, nil)
	if err != nil {
		return nil, err
	}
	for hash := range count.unused { // omit unused uploads: they may have been announced but never sent
		delete(count.content, hash)
	}
	return count.content, nil
}
