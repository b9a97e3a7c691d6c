// Package holders tracks which jobs hold GPUs, and shows each caller as much of that as they may see.
package holders

import (
	"cmp"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Index lists the leases that have GPUs. It is updated in commit order, and is safe for concurrent use. The zero value
// is empty.
type Index struct {
	mu   sync.Mutex
	jobs map[entropy.JobID][]share
}

type share struct {
	worker entropy.WorkerID
	service.GPUHolder
}

// Changed applies a committed change. before may be nil.
func (x *Index) Changed(before, j *entropy.Job) {
	shares := sharesOf(j)
	if len(shares) == 0 && (before == nil || len(sharesOf(before)) == 0) {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.jobs == nil {
		x.jobs = make(map[entropy.JobID][]share)
	}
	if x.jobs[j.ID] = shares; len(shares) == 0 {
		delete(x.jobs, j.ID)
	}
}

func sharesOf(j *entropy.Job) (shares []share) {
	if j.Lease == nil {
		return nil
	}
	add := func(w entropy.WorkerID, gpus []jobs.GPUShare) {
		for _, gpu := range gpus {
			h := service.GPUHolder{GPU: gpu, JobID: j.ID, Number: j.Number, Tenant: j.TenantName(), Queue: j.QueueName(),
				Since: j.Lease.GrantedAt, RunTimeout: j.LiveSpec().RunTimeout}
			if name, ok := rights.User(j.Principal); ok {
				h.User = name
			}
			shares = append(shares, share{w, h})
		}
	}
	members := j.Members()
	if len(members) == 0 {
		add(j.Lease.WorkerID, j.Lease.GPUs)
	}
	for i := range members {
		add(members[i].WorkerID, members[i].GPUs)
	}
	return shares
}

// Describe fills in the workers' GPUHolders for a caller who is confined to a tenant, or to none if that is "".
func (x *Index) Describe(workers []entropy.WorkerInfo, tenant string, policy *entropy.Policy) {
	on := make(map[entropy.WorkerID][]service.GPUHolder)
	x.mu.Lock()
	for _, shares := range x.jobs {
		for _, s := range shares {
			switch {
			case tenant == "" || tenant == s.Tenant:
			case policy.ShowGPUHolders != nil && *policy.ShowGPUHolders:
				s.JobID = "" // users choose IDs, so one may be as revealing as a name
			default:
				s.GPUHolder = service.GPUHolder{GPU: s.GPU}
			}
			on[s.worker] = append(on[s.worker], s.GPUHolder)
		}
	}
	x.mu.Unlock()
	for i := range workers {
		w := &workers[i]
		w.GPUHolders = on[w.ID]
		slices.SortFunc(w.GPUHolders, func(a, b service.GPUHolder) int {
			return cmp.Or(a.GPU.Index-b.GPU.Index, cmp.Compare(a.Number, b.Number), cmp.Compare(a.GPU.Amount, b.GPU.Amount))
		})
	}
}
