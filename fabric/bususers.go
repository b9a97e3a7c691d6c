package fabric

import (
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/enroll"
)

// busUsers adapts the control plane's tokens to [bus.Users].
type busUsers struct{ tokens *enroll.Tokens }

var _ bus.Users = busUsers{}

// busRoles maps token roles to bus roles.
var busRoles = map[core.Role]bus.Role{
	core.RoleExecutor: bus.RoleExecutor, core.RoleProducer: bus.RoleProducer, core.RoleSource: bus.RoleSource, core.RoleViewer: bus.RoleReader,
}

// User implements [bus.Users].
func (u busUsers) User(id string) (bus.Credential, bool) {
	t, ok := u.tokens.User(id)
	if !ok {
		return bus.Credential{}, false
	}
	c := bus.Credential{Name: t.Name, Role: busRoles[t.Role], Commands: t.Commands, PasswordHash: t.Hash, PublicKey: t.PublicKey}
	if t.ExpiresAt != nil {
		c.ExpiresAt = *t.ExpiresAt
	}
	if t.Former != nil && time.Now().Before(t.Former.Until) {
		c.FormerHash = t.Former.Hash
	}
	return c, true
}
