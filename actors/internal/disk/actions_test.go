package disk

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

func TestActionResultsAreBounded(t *testing.T) {
	policy := &entropy.Policy{Tenants: map[string]entropy.TenantPolicy{"ann": {MaxDisk: 1000 * entropy.Unit}}}
	s := New(Config{Store: struct{ Store }{}, Policy: func() *entropy.Policy { return policy }, Now: func() time.Time { return time.Time{} }})
	s.accounts.account("ann").count = new(usage)
	ann := entropy.Principal{Role: entropy.RolePerson, Name: "ann", Level: entropy.RoleUser, Tenant: "ann"}
	const size = 128 << 10
	a := &entropy.Action{State: entropy.ActionSucceeded, Principal: ann.String(), Tenant: "ann", Result: make([]byte, freeRecord+size)}
	for kept := 0; kept <= entropy.MaxMailboxBytes+size; kept += size {
		done, err := s.ChargeAction(entropy.WithPrincipal(t.Context(), ann), "a", []byte("{}"))
		if done(); (err != nil) != (kept > entropy.MaxMailboxBytes) {
			t.Fatalf("with %d bytes of results: %v", kept, err)
		}
		s.ActionChanged(nil, a)
		s.ActionChanged(a, a) // a later event adds nothing
	}
}
