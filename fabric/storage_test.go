package fabric_test

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
)

func TestStorageAfterPruneAndRestore(t *testing.T) {
	t.Parallel()
	restored := t.TempDir()
	m, ctx := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context()
	p, err := m.control.Service().Policy(ctx)
	m.must(err)
	limit := service.TenantPolicy{Weight: 1, MaxDisk: 1000 * entropy.Unit}
	p.Tenants = map[string]service.TenantPolicy{"alice": limit, "bob": limit}
	_, err = m.control.Service().SetPolicy(ctx, p, entropy.Operation{})
	m.must(err)
	fill := func(tenant string) {
		m.must(m.hold(asUser(ctx, tenant), "box", entropy.JobSpec{Actor: true}))
		_, err := m.control.Service().(jobs.ActorService).Send(ctx, "box", jobs.Outgoing{Body: []byte(strings.Repeat("1", 1000-256))})
		m.must(err)
		_, err = m.control.Service().Cancel(ctx, "box", entropy.Operation{})
		m.must(err)
	}
	wantFull := func(full string) {
		t.Helper()
		for tenant := range p.Tenants {
			if err := m.hold(asUser(ctx, tenant), "", entropy.JobSpec{}); (err != nil) != (tenant == full) {
				t.Fatalf("with %s at its limit, a job of %s: %v", full, tenant, err)
			}
		}
	}
	fill("alice")
	wantFull("alice")
	saved := m.wantMissing(false)

	m.settle(70)
	_, err = fabric.PruneAt(ctx, m.control, time.Now().Add(20*oneDay), false)
	m.must(err)
	fill("bob") // bob reuses the job ID that alice had
	wantFull("bob")
	m.restart()
	wantFull("bob")

	m.stop()
	m.dir = restored
	_, err = fabric.Restore(ctx, fabric.RestoreConfig{Place: m.place, Name: saved.Name, Dir: m.dir})
	m.must(err)
	m.start()
	wantFull("alice")
}
