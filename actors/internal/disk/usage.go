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

// usage is what one tenant stores.
type usage struct {
	entropy.DiskUsage
	content     map[string]int64 // sizes by hash
	checkpoints map[entropy.JobID]int64
	unused      []string // hashes of the uploads that nothing used when they were measured
}

func (c *usage) total() int64 {
	return c.Inputs + c.Artifacts + c.Output + c.Checkpoints + c.Uploads
}

// uncounted returns how much content of a size would add. A hash that was counted with a wrong,
// smaller size is no way around the limit.
func (c *usage) uncounted(hash string, size int64) int64 { return max(0, size-c.content[hash]) }

// add counts content once, in the part that has it first.
func (c *usage) add(part *int64, hash string, size int64) {
	if n := c.uncounted(hash, size); n > 0 {
		*part += n
		c.content[hash] = size
	}
}

func (c *usage) setCheckpoints(id entropy.JobID, size int64) {
	c.Checkpoints += size - c.checkpoints[id]
	if c.checkpoints[id] = size; size == 0 {
		delete(c.checkpoints, id)
	}
}

// inputSizes returns the sizes of a spec's stored inputs by hash. It does not trust those in the spec.
func (s *Service) inputSizes(spec *entropy.JobSpec) map[string]int64 {
	sizes := make(map[string]int64, len(spec.Inputs))
	for _, hash := range s.cfg.InputHashes(spec) {
		if size, ok := s.cfg.Store.Size(hash); ok {
			sizes[hash] = size
		}
	}
	return sizes
}

// measurement is a count that is being made.
type measurement struct {
	s *Service
	*usage
	jobs map[entropy.JobID]*entropy.JobDiskUsage // an array counts as one
	live map[entropy.AssignmentID]bool
}

// measure reads what a tenant stores. It drops from staged the attempts that have ended.
func (s *Service) measure(ctx context.Context, tenant string, staged map[entropy.AssignmentID]map[string]int64) (*usage, error) {
	m := &measurement{s, &usage{content: map[string]int64{}, checkpoints: map[entropy.JobID]int64{}},
		map[entropy.JobID]*entropy.JobDiskUsage{}, map[entropy.AssignmentID]bool{}}
	for j, err := range pages.Jobs(ctx, s.cfg.Jobs.Journal.Jobs, entropy.JobFilter{Tenant: tenant}) {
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
	if err == nil {
		err = m.uploads(tenant)
	}
	m.rank()
	return m.usage, err
}

func (m *measurement) inputs(spec *entropy.JobSpec) (bytes int64) {
	for _, hash := range m.s.cfg.InputHashes(spec) {
		size, known := m.content[hash]
		if !known {
			size, _ = m.s.cfg.Store.Size(hash)
			m.add(&m.Inputs, hash, size)
		}
		bytes += size
	}
	return bytes
}

func (m *measurement) job(j *entropy.Job) error {
	id := j.ID
	if j.Spec.Array != nil {
		id = j.Spec.Array.Of
	}
	sum := cmp.Or(m.jobs[id], &entropy.JobDiskUsage{ID: id, Name: j.Spec.Name, Finished: true})
	first := sum.Bytes == 0
	m.jobs[id], sum.Finished = sum, sum.Finished && j.State.Terminal()
	if j.FilesDeletedAt == nil {
		if bytes := m.inputs(&j.Spec); first { // the members of an array share them
			sum.Bytes += bytes
		}
		for _, f := range j.AllArtifacts() {
			size, _ := m.s.cfg.Store.Size(f.SHA256) // retention may have removed it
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
	if j.Spec.Checkpoint == nil {
		return nil
	}
	size, _, err := m.s.cfg.Store.WeighCheckpoints(j.ID)
	m.setCheckpoints(j.ID, size)
	sum.Bytes += size
	return err
}

// uploads counts the uploads that no job uses, and forgets those that one does.
func (m *measurement) uploads(tenant string) error {
	uploads, err := m.s.cfg.Store.Uploads(tenant)
	var used []string
	for hash, size := range uploads {
		if _, known := m.content[hash]; known {
			used = append(used, hash)
			continue
		}
		m.add(&m.Uploads, hash, size)
		m.unused = append(m.unused, hash)
	}
	return cmp.Or(err, m.s.cfg.Store.ForgetUploads(tenant, used))
}

func (m *measurement) rank() {
	all := []entropy.JobDiskUsage{}
	for _, j := range m.jobs {
		if j.Bytes > 0 {
			all = append(all, *j)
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
	if s.limit(tenant) == 0 {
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
		u.Tenant, u.Limit, u.Total = tenant, s.limit(tenant), a.count.total()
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
	for _, hash := range count.unused { // an upload is counted before it has arrived
		delete(count.content, hash)
	}
	return count.content, nil
}
