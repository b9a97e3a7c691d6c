package ingest_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// shop is a control plane with rules.
type shop struct {
	*testbed.Bed
	t       *testing.T
	control *testbed.Process
}

// start runs a control plane with a file of rules.
func (s *shop) start(rules string) { s.control = s.Control("--normalize " + rules) }

func (s *shop) stop() {
	s.t.Helper()
	if code := s.control.Stop(syscall.SIGTERM); code != 0 {
		s.t.Errorf("the control plane ended with %d", code)
	}
}

// run runs one command, whatever its exit code, and returns what it printed.
func (s *shop) run(args ...string) string {
	out, _ := s.Try("entropy %s", strings.Join(args, " "))
	return out
}

func (s *shop) want(got, want string) {
	s.t.Helper()
	if !strings.Contains(got, want) {
		s.t.Errorf("%q is not in:\n%s", want, got)
	}
}

// proves E-1: the example's rules and files behave as the README says, and values that must be hashed never reach the
// disk in plain text.
func TestIngest(t *testing.T) {
	testenv.Integration(t)
	s := &shop{Bed: testbed.New(t), t: t}
	s.Copy(".")
	s.start("rules.yaml")
	s.want(s.run("import", "changes.jsonl", "deliveries.csv"), "5 accepted, 0 already imported, 1 discarded by a rule, 1 invalid")
	s.want(s.run("import", "changes.jsonl", "deliveries.csv"), "0 accepted, 5 already imported, 1 discarded by a rule, 1 invalid")
	order := s.run("ledger", "events", "--entity", "order:7")
	for _, want := range []string{"order.placed", "order.packed", "order.audited", `"duration_ms":181500`} {
		s.want(order+s.run("ledger", "events", "-o", "jsonl"), want)
	}
	s.want(s.run("ledger", "events", "--entity", "parcel:007", "--type", "delivery.delivered", "-o", "jsonl"), `"weight":1.25`)
	s.want(s.run("ledger", "dead", "ls"), "no rule matches it")

	s.stop()
	rules, err := os.ReadFile("rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	more := filepath.Join(s.Dir, "more.yaml")
	if err := os.WriteFile(more, append(rules, "  - {name: deletions, match: {op: d}, event_type: order.deleted, entity_id: \"order:{before.id}\", ts: ts_ms}\n"...), 0o600); err != nil {
		t.Fatal(err)
	}
	s.start(more)
	s.want(s.run("ledger", "dead", "replay", "--all"), "1 accepted")
	s.want(s.run("ledger", "events", "--entity", "order:6"), "order.deleted")
	s.stop()
	s.noTrace("ann@example.org")
}

// noTrace checks that no file in the data directory contains text.
func (s *shop) noTrace(text string) {
	err := filepath.WalkDir(filepath.Join(s.Dir, "control"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if bytes.Contains(b, []byte(text)) {
			s.t.Errorf("%s is in %s", text, path)
		}
		return err
	})
	if err != nil {
		s.t.Error(err)
	}
}
