package main

import (
	"context"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// Tokens lists one that is good on the bus, and two that are not.
func (f *fakeService) Tokens(context.Context) ([]entropy.TokenInfo, error) {
	return []entropy.TokenInfo{{ID: "1", Role: entropy.RoleViewer, Name: "screen", State: entropy.TokenActive},
		{ID: "2", Role: entropy.RoleViewer, Name: "gone", State: entropy.TokenRevoked}, {ID: "3", Role: entropy.RoleAdmin, State: entropy.TokenActive}}, nil
}

// proves I-4: the accounts of users that are named, or have a token, are printed; what is
// no user is refused. That a server takes them is proved in cluster/bus.
func TestBusPermissions(t *testing.T) {
	t.Parallel()
	for line, want := range map[string][]string{
		"bus permissions producer:karma executor:ops-1:run,copy": {`producer-karma: {`, `subject: "actions.asked.karma" }, to: "actions.requested"`, "ACTIONS_ORDERS.exec-copy", "$PASSWORD_OPS_1"},
		"bus permissions source:plc --nats-source line3":         {"events.normalized.line3.>"},
		"bus permissions": {"$PASSWORD_SCREEN", "viewer-screen"},
	} {
		b := newBench(t)
		if code := b.run(strings.Fields(line)...); code != 0 {
			t.Errorf("%s: exit %d: %s", line, code, b.stderr.String())
		}
		for _, w := range want {
			if !strings.Contains(b.stdout.String(), w) {
				t.Errorf("%s: %q is not in %s", line, w, b.stdout.String())
			}
		}
		if strings.Contains(b.stdout.String(), "GONE") {
			t.Errorf("%s: a revoked token is there", line)
		}
	}
	for _, bad := range []string{"admin:x", "producer", "executor:ops", "producer:a.b", "producer:a producer:a", "viewer:x:run"} {
		b := newBench(t)
		if code := b.run(append([]string{"bus", "permissions"}, strings.Fields(bad)...)...); code != exitUsage {
			t.Errorf("%s: exit %d", bad, code)
		}
	}
}
