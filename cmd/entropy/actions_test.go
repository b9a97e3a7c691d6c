package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// proves: every command about actions and dead letters does what
// it says, with the exit codes that scripts rely on
func TestActionCommands(t *testing.T) {
	b, m := scheduleBench(t)
	b.service.status.DeadItems = 7
	envelope := filepath.Join(t.TempDir(), "envelope.json")
	if err := os.WriteFile(envelope, []byte(`{"event_type":"action.requested","idempotency_key":"k","future":1,"attrs":{"command":"from_file"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	b.service.events = []entropy.EventPage{{Events: []entropy.Event{{Type: actions.ActionCanceledType,
		Attrs: []byte(`{"attempt":2,"principal":"admin:x","reason":"final","message":"enough"}`)}}}, {}}
	for _, c := range []struct {
		args string
		exit int
		want string // a substring of the output
	}{
		{"actions request restart_job --id a1 --arg job_id=abc --args {\"force\":true} --entity job:abc --tenant foo --priority high --ttl 90s --max-attempts 3", exitOK, "a1\n"},
		{"actions request restart_job --id a1 --arg job_id=other", exitConflict, "different content"},
		{"actions request -f " + envelope, exitOK, "act-"},
		{"actions request -f " + envelope, exitOK, "already requested"},
		{"actions request", exitUsage, "command is missing"},
		{"actions request c --arg x", exitUsage, "KEY=VALUE"},
		{"actions request c --args [1]", exitUsage, "object"},
		{"actions request a.b", exitUsage, "letters, digits"},
		{"actions request deploy --id a2 --approval", exitOK, "a2"},
		{"actions ls", exitOK, "awaiting_approval"},
		{"actions ls --command restart_job -o json", exitOK, `"ttl_sec": 90`},
		{"actions ls --state odd", exitUsage, "unknown action state"},
		{"actions show a1", exitOK, `{"force":true,"job_id":"abc"}`},
		{"actions show nobody", exitNotFound, "action nobody not found"},
		{"actions approve a2", exitNotAllowed, "a different token"},
		{"actions reject a2 --reason no", exitOK, "failed (rejected)"},
		{"actions cancel --command restart_job", exitOK, "1 selected, nothing changed"},
		{"actions cancel --command restart_job --yes", exitOK, "canceled"},
		{"actions cancel --command restart_job --yes", exitOK, "no action matches"},
		{"actions cancel --command restart_job a1", exitUsage, "cannot be used together"},
		{"actions cancel a1 a1 --yes", exitUsage, "selection made with flags"},
		{"actions cancel a2", exitConflict, "has already ended"},
		{"actions watch a1", exitJobFailed, "canceled  attempt 2  by admin:x  final  enough"},
		{"dlq drop --all --yes", exitOK, "no dead letter matches"},
		{"actions request notify --id a3 --ttl 1s --wait", exitJobFailed, "expired"},
		{"actions request notify --id a4 --wait --wait-timeout 10ms", exitTimedOut, "is still requested"},
		{"dlq ls", exitOK, "nobody took it within 1s"},
		{"dlq ls", exitOK, "other dead letters: 7 from imported events; list them with: entropy ledger dead ls"},
		{"dlq show a3", exitOK, "entropy actions show a3"},
		{"dlq replay --command notify", exitOK, "1 selected, nothing changed"},
		{"dlq replay --all --yes --reason again", exitOK, "act-"},
		{"dlq replay a3", exitOK, "act-"},
		{"dlq drop a3", exitConflict, "was replayed"},
		{"dlq show nobody", exitNotFound, "dead letter nobody not found"},
		{"dlq ls --all", exitOK, "replayed"},
		{"policy command deploy --mode ask --rate 0.5 --burst 2 --break-after 3", exitOK, "ask, 0.5 per second, 2 at once, pauses 30s after 3 failures"},
		{"policy command deploy --rate 0", exitOK, "ask, pauses"},
		{"policy command deploy --mode maybe", exitUsage, "allow, ask, dry_run or deny"},
		{"policy command deploy --reset", exitOK, "aging step"},
		{"policy command deploy --executor subscriber", exitOK, "allow, executed by a subscriber"},
		{"policy command deploy --executor me", exitUsage, "it must be fabric or subscriber"},
		{"policy command deploy --executor=", exitOK, "aging step"},
	} {
		code := b.run(strings.Fields(c.args)...)
		if out := b.stdout.String() + b.stderr.String(); code != c.exit || !strings.Contains(out, c.want) {
			t.Errorf("%s: exit %d, %q; want %d, %q", c.args, code, out, c.exit, c.want)
		}
	}
	info, err := m.Action(context.Background(), "a1")
	if err != nil || info.Target != "job:abc" || info.Tenant != "foo" || info.Priority != 10 || info.Spec.TTL != 90 || info.Spec.Retry.Max != 3 || info.Tags["action"] != "restart_job" {
		t.Errorf("asked for %+v %v", info, err)
	}
	page, err := m.Actions(context.Background(), entropy.ActionFilter{Command: "from_file"})
	if err != nil || len(page.Actions) != 1 {
		t.Errorf("%+v %v", page, err)
	}
	b.service.errs = []error{nil, nil, nil, entropy.Errorf(entropy.CodeNotFound, "there is no job a2")} // the lookups by ID, name and schedule get the nils
	if out := b.ok(t, "explain", "a2"); !strings.Contains(out, "it failed with reason rejected") {
		t.Errorf("an action is explained as %q", out)
	}
}
