package disk

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

func TestActionResultsAreBounded(t *testing.T) {
	policy := &entropy.Policy{Tenants: map[string]service.TenantPolicy{"ann": {MaxDisk: 1000 * entropy.Unit}}}
	s := New(Config{Store: struct{ Store }{}, Policy: func() *entropy.Policy { return policy }, Now: func() time.Time { return time.Time{} }})
	s.accounts.account("ann").count = new(usage)
	ann := core.Principal{Role: core.RolePerson, Name: "ann", Level: core.RoleUser, Tenant: "ann"}
	const size = 128 << 10
	a := &actions.Action{State: entropy.ActionSucceeded, Principal: ann.String(), Tenant: "ann", Result: make([]byte, freeRecord+size)}
	for kept := 0; kept <= jobs.MaxMailboxBytes+size; kept += size {
		done, err := s.ChargeAction(core.WithPrincipal(t.Context(), ann), "a", []byte("{}"))
		if done(); (err != nil) != (kept > jobs.MaxMailboxBytes) {
			t.Fatalf("with %d bytes of results: %v", kept, err)
		}
		s.ActionChanged(nil, a)
		s.ActionChanged(a, a) // a later event adds nothing
	}
}
