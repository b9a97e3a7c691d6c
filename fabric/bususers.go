package fabric

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/enroll"
)

// busUsers tells the bus, in its own words, whom the tokens let in.
type busUsers struct{ tokens *enroll.Tokens }

var _ bus.Users = busUsers{}

// busRoles are the bus's own words for the roles.
var busRoles = map[entropy.Role]bus.Role{
	entropy.RoleExecutor: bus.RoleExecutor, entropy.RoleProducer: bus.RoleProducer, entropy.RoleSource: bus.RoleSource, entropy.RoleViewer: bus.RoleReader,
}

// BusRole returns the bus's own word for the role of a token; "" when it is none there.
//
// Deprecated: The control plane maps token roles to the bus itself. Use the [bus.Role]
// constants to name a role on the bus.
func BusRole(r entropy.Role) bus.Role { return busRoles[r] }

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
