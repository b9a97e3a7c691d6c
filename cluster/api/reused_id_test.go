package api_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/entropytest"
)

// reusedID is a service with one job, whose tenant the test can change. This simulates that a job is pruned and another
// tenant submits one with the same ID.
type reusedID struct {
	entropy.Service
	tenant atomic.Value
}

func (s *reusedID) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	return &entropy.Job{ID: id, State: entropy.Succeeded, Spec: entropy.JobSpec{Tenant: s.tenant.Load().(string)}}, nil
}

// proves S-1: only the new tenant can access a job with a reused ID, and the old job's history stays with the old tenant.
func TestReusedJobID(t *testing.T) {
	m := entropytest.NewMemory()
	service := &reusedID{Service: m}
	w := newWorld(t, service, m, func(c *api.Config) {
		c.History = func(time.Time) jobs.History {
			return jobs.History{Workers: []jobs.WorkerHistory{{ID: "w", Stints: []jobs.Stint{{Job: "train", Name: theirs, Tenant: "blue"}}}}}
		}
	})
	ann, bob := w.person("ann", core.RoleUser, "blue"), w.person("bob", core.RoleUser, "red")

	service.tenant.Store("blue")
	w.want(request{method: "GET", path: "/v1/jobs/train", token: ann}, 200)
	w.want(request{method: "GET", path: "/v1/jobs/train", token: bob}, 404)

	service.tenant.Store("red")
	w.want(request{method: "GET", path: "/v1/jobs/train", token: ann}, 404)
	w.want(request{method: "GET", path: "/v1/jobs/train/logs", token: ann}, 404)
	w.want(request{method: "GET", path: "/v1/jobs/train", token: bob}, 200)
	w.want(request{method: "GET", path: "/v1/history", token: ann}, 200, theirs)
	if _, got := w.want(request{method: "GET", path: "/v1/history", token: bob}, 200); strings.Contains(got, theirs) {
		t.Errorf("the new owner of an ID sees the old job: %s", got)
	}
}
