package identity_test

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// proves S-1: a job's token stops working when its owner's token is revoked, even if a new user later gets the same name.
func TestJobOfRevokedOwner(t *testing.T) {
	submitted := time.Unix(1000, 0)
	user := func(id, name string, after time.Duration, revoked bool) auth.Token {
		return auth.Token{ID: id, Role: core.RolePerson, Name: name, Level: core.RoleOperator, CreatedAt: submitted.Add(after), Revoked: revoked}
	}
	a := identity.NewAuthenticator(identity.Config{})
	a.Set([]auth.Token{
		user("1", "renewed", -time.Minute, false), user("2", "renewed", time.Minute, false),
		// Token.Since normally marks a reused name. It is left unset, as in the tokens of earlier releases.
		user("3", "reused", -time.Minute, true), user("4", "reused", time.Minute, false),
		{ID: "live", Role: core.RoleAdmin}, {ID: "revoked", Role: core.RoleAdmin, Revoked: true},
	})
	for owner, want := range map[string]bool{
		"person:renewed": true, "person:reused": false, "person:unknown": false,
		"admin:live": true, "admin:revoked": false, "admin:executor": true, "schedule:revoked": true,
	} {
		if _, err := a.AdmitJob(t.Context(), &entropy.Job{ID: "j", Principal: owner, CreatedAt: submitted}); (err == nil) != want {
			t.Errorf("job of %s: %v; want admitted: %t", owner, err, want)
		}
	}
}
