package fabric_test

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// natsTool returns the path of the official NATS CLI. Go builds it once and caches it.
var natsTool = sync.OnceValues(func() (string, error) {
	find := exec.Command("go", "tool", "-n", "nats")
	find.Dir = filepath.Join("testdata", "nats")
	find.Stderr = os.Stderr
	out, err := find.Output()
	return strings.TrimSpace(string(out)), err
})

// needNATS returns the path of the NATS CLI. Building it can take minutes, so call it before anything that expires. The
// test must not be parallel: the tool allows 2 s for its handshake, and other tests would starve the server.
func needNATS(t *testing.T) string {
	t.Helper()
	testenv.Integration(t)
	tool, err := natsTool()
	if err != nil {
		testenv.Missing(t, "the nats tool cannot be built here: %v", err)
	}
	return tool
}

// shell runs a script with the NATS CLI available as nats, and returns its output.
func shell(t *testing.T, dir, script string) string {
	t.Helper()
	tool := needNATS(t)
	cmd := exec.CommandContext(await.Context(t, time.Minute), "sh", "-euc", "nats() { '"+tool+"' \"$@\"; }\n"+script)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "XDG_CONFIG_HOME="+dir), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that the NATS CLI can be killed along with the shell
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
	return string(out)
}

// proves: a minimal hand-written request, sent with "nats pub", reaches the shell executor of
// docs/actions/writing-an-executor.md unchanged. The executor runs it, and a viewer receives the result.
func TestShellIsAnExecutor(t *testing.T) {
	testenv.Release(t, "services")
	needNATS(t)
	doc, err := os.ReadFile("../docs/actions/writing-an-executor.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(doc), "```sh\n")
	script, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatal("the document has no script")
	}
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	dir := t.TempDir()
	files := map[string]string{"restart.json": restartRequest}
	for name, spec := range map[string]auth.TokenSpec{"ops-1": {Role: core.RoleExecutor, Commands: []string{"restart_job"}},
		"karma": {Role: core.RoleProducer, Commands: []string{"restart_job"}}, "screen": {Role: core.RoleViewer}} {
		spec.Name = name
		files[name+".token"] = token(t, c, spec).Token
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const standard = "nats://127.0.0.1:4222"
	if !strings.Contains(script, standard) {
		t.Fatalf("the script does not say where NATS is:\n%s", script)
	}
	server := " -s " + c.BusURL() + " "
	shell(t, dir, "nats"+server+`--user karma --password "$(cat karma.token)" pub actions.requested "$(cat restart.json)"`)
	said := shell(t, dir, strings.Replace(script, standard, c.BusURL(), 1))

	_, text, _ := strings.Cut(said, "names: ")
	text, _, _ = strings.Cut(text, "\n")
	var asked, ordered map[string]any
	if err := json.Unmarshal([]byte(restartRequest), &asked); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(text), &ordered); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	contains(t, "the order", ordered, asked)

	fact := shell(t, dir, "nats"+server+`--user screen --password "$(cat screen.token)" subscribe --stream ACTIONS_RESULT --all --count 1 --raw`)
	var result map[string]any
	if err := json.Unmarshal([]byte(fact), &result); err != nil {
		t.Fatalf("%v: %s", err, fact)
	}
	for _, own := range []string{"ts", "entity_id", "source", "attrs"} { // the control plane sets these fields in its result event
		delete(asked, own)
	}
	asked["event_type"], asked["attrs"] = "action.succeeded", map[string]any{"executor": "ops-1", "target": "job:abc123", "state": "succeeded"}
	contains(t, "the result", result, asked)
}

// contains checks that object has every field of part, with the same value. Its attrs may have additional keys.
func contains(t *testing.T, what string, object, part map[string]any) {
	t.Helper()
	for name, want := range part {
		have := object[name]
		if attrs, ok := have.(map[string]any); ok && name == "attrs" {
			whole := maps.Clone(attrs)
			maps.Copy(whole, want.(map[string]any))
			want = whole
		}
		if !reflect.DeepEqual(have, want) {
			t.Errorf("%s has the %s %v, want %v", what, name, have, want)
		}
	}
}

// anybody gives full permissions to any client that knows the password.
type anybody struct{}

func (anybody) User(id string) (bus.Credential, bool) {
	return bus.Credential{Name: id, Role: bus.RoleControl, PasswordHash: bus.HashPassword("open")}, true
}

// proves: on an external NATS server, an executor may send a minimal report that identifies the action only by
// its action_id. The report is either accepted or becomes a dead letter with the reason,
// and is then removed from the stream. An executor without an Entropy token takes over a built-in command by polling
// that command's queue.
func TestStrangersOnTheBus(t *testing.T) {
	testenv.Release(t, "services")
	needNATS(t)
	outside, err := bus.Start(t.Context(), bus.Config{Name: "outside", Dir: t.TempDir(), Listen: "127.0.0.1:0", Users: anybody{}, Logger: testLogger()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(outside.Close)
	address := strings.TrimPrefix(outside.Status(t.Context()).Address, "nats://")
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Bus: fabric.BusConfig{URL: "nats://fabric:open@" + address}})
	wish(t, c, "counted", "restart_job", "abc123")
	untilWaits(t, c, "counted", "for a subscriber of restart_job: there is no job abc123 here")

	worker := "nats -s nats://worker:open@" + address + " "
	shell(t, t.TempDir(), worker+`pub actions.progress '{"event_type": "action.started", "action_id": "counted"}'
`+worker+`pub actions.result '{"event_type": "action.succeeded", "action_id": "counted", "attrs": {"duration_ms": 3820}}'
`+worker+`pub actions.result '{"event_type": "action.succeeded", "action_id": "nobody"}'`)
	untilDone(t, c, "counted", "unnamed")
	await.Until(t, "a dead letter says why the other did not count", func() bool {
		page, err := c.Service().DeadLetters(t.Context(), entropy.DeadLetterFilter{})
		return err == nil && len(page.Letters) == 1 && strings.Contains(page.Letters[0].Message, "action not found")
	})
	await.Until(t, "only facts are left", func() bool {
		all, err := outside.Read(t.Context(), bus.StreamResult, 0, 1<<20)
		return err == nil && len(all) == 1 && all[0].IsFact()
	})

	leave := runExecutor(t, "nats://"+address, "guest", "open")
	await.Until(t, "the executor asks for orders", func() bool {
		n, err := outside.Waiting(t.Context(), "restart_job")
		return err == nil && n > 0
	})
	if err := fabric.NoteClaims(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Service().Submit(byTest(t), []entropy.Submission{{ID: "known", Spec: entropy.JobSpec{Command: []string{"true"}}}}); err != nil || r[0].Error != nil {
		t.Fatal(err, r)
	}
	wish(t, c, "claimed", "restart_job", "known")
	untilDone(t, c, "claimed", "guest")
	leave()
	wish(t, c, "absent", "restart_job", "known")
	untilWaits(t, c, "absent", "for a subscriber of restart_job, as set in the policy")
}
