package disk

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
)

func TestCheckJob(t *testing.T) {
	policy := &entropy.Policy{Tenants: map[string]service.TenantPolicy{"ann": {MaxDisk: 1000 * entropy.Unit}}}
	m := New(Config{Store: struct{ Store }{}, Policy: func() *entropy.Policy { return policy },
		InputHashes: func(*entropy.JobSpec) []string { return nil }, Now: func() time.Time { return time.Time{} }})
	large := entropy.JobSpec{Name: string(make([]byte, freeRecord/len(`\u0000`)))}
	for name, c := range map[string]struct {
		spec     entropy.JobSpec
		unpruned int64
		fits     bool
	}{
		"an input that fits":          {entropy.JobSpec{Inputs: []entropy.Input{{Path: "a", Size: 1000}}}, 0, true},
		"an input and a project":      {entropy.JobSpec{Inputs: []entropy.Input{{Path: "a", Size: 600}}, Project: &entropy.Tree{Size: 600}}, 0, false},
		"a large spec":                {large, 64 << 20, true},
		"a large spec before a prune": {large, 65 << 20, false},
		"a small spec before a prune": {entropy.JobSpec{}, 65 << 20, true},
	} {
		count := &usage{Unpruned: c.unpruned}
		m.accounts.account("ann").count, c.spec.Tenant = count, "ann"
		if err := m.CheckJob(t.Context(), 0, &c.spec); (err == nil) != c.fits || count.total() != 0 {
			t.Errorf("%s: %v, and %d bytes were charged", name, err, count.total())
		}
	}
}
