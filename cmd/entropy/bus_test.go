package main

import (
	"context"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

// Tokens returns one token that gives access to the NATS message bus and two that do not.
func (f *fakeService) Tokens(context.Context) ([]auth.TokenInfo, error) {
	return []auth.TokenInfo{{ID: "1", Role: core.RoleViewer, Name: "screen", State: auth.TokenActive},
		{ID: "2", Role: core.RoleViewer, Name: "gone", State: auth.TokenRevoked}, {ID: "3", Role: core.RoleAdmin, State: auth.TokenActive}}, nil
}

// proves I-4: the command prints NATS accounts for users that are given as arguments or have a token, and rejects
// invalid users. Tests in cluster/bus check that a server accepts the output.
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
