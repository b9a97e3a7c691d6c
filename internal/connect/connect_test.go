package connect

import "testing"

// The admin token of this host goes to a list of servers only if all of them are on this host.
func TestOnLoopback(t *testing.T) {
	for server, want := range map[string]bool{
		"http://127.0.0.1:1, http://localhost:2":    true,
		"http://127.0.0.1:1/,https://lab.invalid:2": false,
		"https://lab.invalid:2,http://127.0.0.1:1":  false,
	} {
		if got := OnLoopback(server); got != want {
			t.Errorf("%s: %t", server, got)
		}
	}
}
