package auth_test

import (
	"testing"

	"github.com/entropy-fabric/entropy/api/auth"
)

// proves S-1: what a producer may ask for. A token that was made before producers had
// commands keeps what it could do.
func TestMayAsk(t *testing.T) {
	for _, c := range []struct {
		token               auth.Token
		plain, named, guard bool
	}{
		{auth.Token{}, true, true, true},
		{auth.Token{Limited: true}, true, true, false},
		{auth.Token{Limited: true, Commands: []string{"named"}}, false, true, false},
		{auth.Token{Limited: true, Commands: []string{"guarded", "named"}}, false, true, true},
		{auth.Token{Limited: true, Commands: []string{"*"}}, true, true, true},
	} {
		if plain, named, guard := c.token.MayAsk("plain", false), c.token.MayAsk("named", false), c.token.MayAsk("guarded", true); plain != c.plain || named != c.named || guard != c.guard {
			t.Errorf("%+v: %v, %v, %v", c.token, plain, named, guard)
		}
	}
}
