package slurmcmd

import (
	"context"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// hiddenName stands for the name of another tenant's job.
const hiddenName = "(hidden)"

// otherHolders returns a record for each job of another tenant that holds GPUs, if the policy shows those.
func (s *session) otherHolders(ctx context.Context) (records []*record, err error) {
	workers, err := s.service.Workers(ctx)
	if entropy.ErrorCode(err) == entropy.CodeForbidden { // a job's token may not list workers
		return nil, nil
	}
	byNumber := map[uint64]*record{}
	for i := range workers {
		for _, h := range workers[i].GPUHolders {
			if h.JobID != "" || h.Number == 0 {
				continue
			}
			r := byNumber[h.Number]
			if r == nil {
				r = holderRecord(&h, workers[i].ID)
				byNumber[h.Number], records = r, append(records, r)
			}
			if workers[i].ID == r.run.WorkerID {
				r.run.Resources[jobs.ResourceGPU] += h.GPU.Amount
			}
			if !slices.ContainsFunc(r.run.Members, func(m jobs.JobMember) bool { return m.WorkerID == workers[i].ID }) {
				r.run.Members = append(r.run.Members, jobs.JobMember{WorkerID: workers[i].ID})
				r.Spec.Nodes = &entropy.Nodes{Most: len(r.run.Members)}
			}
		}
	}
	return records, err
}

func holderRecord(h *service.GPUHolder, w entropy.WorkerID) *record {
	since := h.Since
	j := &entropy.Job{ID: entropy.JobID(strconv.FormatUint(h.Number, 10)), Number: h.Number, Version: 1, State: entropy.Running, Attempt: 1,
		CreatedAt: since, StartedAt: &since,
		Spec:     entropy.JobSpec{Name: hiddenName, Tenant: h.Tenant, Queue: h.Queue, RunTimeout: h.RunTimeout},
		Attempts: []entropy.Attempt{{Number: 1, WorkerID: w, AssignedAt: since, StartedAt: &since, Resources: entropy.Resources{}}}}
	if h.User != "" {
		j.Principal = string(core.RolePerson) + ":" + h.User
	}
	return newRecord(j)
}
