package authcmd

import (
	"testing"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

// proves S-2: each row of the token table has a value in every column, and a producer token without a limit on commands
// is marked as such.
func TestTokenTable(t *testing.T) {
	all := tokenTable([]auth.TokenInfo{{ID: "a", Role: core.RoleJoin, MaxUses: 3}, {ID: "b", Role: core.RoleProducer, Name: "old"},
		{ID: "c", Role: core.RoleProducer, Limited: true}, {ID: "d", Role: core.RoleProducer, Limited: true, Commands: []string{"x", "y"}}})
	for i, want := range []string{"COMMANDS", "-", "* (older token, not limited)", "all but jobs and workers", "x,y"} {
		if row := all.Rows[i]; len(row) != len(all.Rows[0]) || row[4] != want {
			t.Errorf("%v, want %q among %d", row, want, len(all.Rows[0]))
		}
	}
}
