package fabric

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// runWithProblems runs a control plane, which prepare may change first.
func runWithProblems(t *testing.T, dir string, prepare func(*Control)) (c *Control, stop func()) {
	t.Helper()
	c, err := OpenControl(t.Context(), ControlConfig{DataDir: dir, Listen: "127.0.0.1:0", NoDiscovery: true,
		Gossip: GossipConfig{Off: true}, Bus: BusConfig{Off: true}, Rules: RulesConfig{Off: true}})
	if err != nil {
		t.Fatal(err)
	}
	prepare(c)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return c, stop
}

// recordAlarms records an alarm on each channel in the analyzer's name, and waits until it has read them.
func recordAlarms(t *testing.T, c *Control, channels ...string) {
	t.Helper()
	var all []analysis.Observation
	for _, channel := range channels {
		e := entropy.Event{ID: entropy.NewID(), TS: time.Now(), Type: analysis.EntropyDeviation, EntityID: "supplier:" + channel, CorrelationID: "order:" + channel,
			Source: entropy.Source{System: "entropy"}, Attrs: fmt.Appendf(nil, `{"step":"placed","channel":%q,"bounded":true,"why":["it is overdue"]}`, channel)}
		body, _ := json.Marshal(&e)
		all = append(all, analysis.Observation{Event: e, Body: body, Origin: live.Origin})
	}
	if _, _, err := c.analysis.Ledger().Record(t.Context(), time.Now(), all, nil); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "the analyzer has read the alarms", func() bool {
		last, _ := c.analysis.Ledger().Last(t.Context())
		done, _ := c.analysis.Ledger().Cursor(t.Context(), live.CursorName)
		return done == last
	})
}

// Every kind of problem is in the status, the metrics, entropy doctor and the console's overview.
// TestEveryKindReachesItsAudience in package notices covers the notifications.
func TestEveryKindIsShown(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	var raised []service.Alarm
	want := map[string]string{alarms.Lost: "worker w is lost", alarms.Never: "train can never run", alarms.Anomaly: "anomaly in supplier:missing"}
	for _, kind := range alarms.Kinds() {
		if !alarms.TraitsOf(kind).Concern {
			want[kind] = "the problem " + kind + "."
			raised = append(raised, alarms.New(kind, "w/a", "%s", want[kind]))
		}
	}
	c, _ := runWithProblems(t, t.TempDir(), func(c *Control) {
		c.alarmSources = append(c.alarmSources, func(context.Context) []service.Alarm { return raised })
		*c.problems = *problems.New(problems.Config{Status: c.Service().Status, Waiting: c.system.Waiting, Alarms: c.analysis.OpenAlarms, Muted: c.analysis.Muted,
			Workers: func(context.Context) ([]entropy.WorkerInfo, error) {
				return []entropy.WorkerInfo{{ID: "w", State: jobs.WorkerLost, LostAt: new(time.Now())}}, nil
			}})
	})
	recordAlarms(t, c, "missing", alarms.Failing, alarms.Slow, alarms.Fast, alarms.Stuck, incident.Silent)
	if _, err := c.Service().Submit(t.Context(), []entropy.Submission{{Spec: entropy.JobSpec{Name: "train", Command: []string{"true"}}}}); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "the job can never run", func() bool { return strings.Contains(fetchText(t, c, "/v1/attention"), want[alarms.Never]) })

	console, metrics, status := fetchText(t, c, "/v1/attention"), fetchText(t, c, "/metrics"), fetchText(t, c, "/v1/status")
	doctor := exec.CommandContext(t.Context(), program.Entropy(t), "doctor", "-o", "json", "--data", t.TempDir())
	doctor.Env = []string{"HOME=" + t.TempDir(), "ENTROPY_SERVER=" + c.URL(), "ENTROPY_TOKEN_FILE=" + filepath.Join(c.DataDir(), AdminTokenFile)}
	out, _ := doctor.Output() // some kinds make it fail
	type finding struct{ Subject, Level, Finding string }
	var findings []finding
	if err := json.Unmarshal(out, &findings); err != nil {
		t.Fatal(err)
	}
	for kind, text := range want {
		traits := alarms.TraitsOf(kind)
		level := map[bool]string{true: "fail", false: "warn"}[traits.Fails]
		for reader, shows := range map[string]bool{
			"the status":  strings.Contains(status, text) != traits.Concern,
			"the console": strings.Contains(console, text),
			"the metrics": strings.Contains(metrics, fmt.Sprintf("entropy_control_problems{kind=%q} 1\n", kind)),
			"the doctor": slices.ContainsFunc(findings, func(f finding) bool {
				return f.Subject == traits.Check && f.Level == level && (traits.Standing || strings.Contains(f.Finding, text))
			}),
		} {
			if !shows {
				t.Errorf("%s is wrong about %s", reader, kind)
			}
		}
	}
	if line := fmt.Sprintf("entropy_control_alarms %d\n", len(raised)); !strings.Contains(metrics, line) {
		t.Errorf("the metrics lack %q", line)
	}
}

func fetchText(t *testing.T, c *Control, path string) string {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(c.DataDir(), AdminTokenFile))
	if err != nil {
		t.Fatal(err)
	}
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URL()+path, nil)
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestAnOpenAlarmOutlastsItsEvent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, stop := runWithProblems(t, dir, func(*Control) {})
	recordAlarms(t, c, "missing", "transition", "transition", "transition") // a prune keeps the newest rows
	c.analysis.PruneLedger(t.Context(), time.Now().AddDate(1, 0, 0))
	if page, err := c.analysis.Ledger().Events(t.Context(), entropy.LedgerFilter{Entity: "supplier:missing"}); err != nil || len(page.Entries) > 0 {
		t.Fatalf("the ledger has %d of its events: %v", len(page.Entries), err)
	}
	stop()
	c, _ = runWithProblems(t, dir, func(*Control) {})
	var open incident.Open
	await.Until(t, "the analyzer is live", func() bool {
		open, _ = c.analysis.OpenAlarms(t.Context())
		return open.Complete
	})
	if len(open.Alarms) != 1 || open.Alarms[0].CaseID() != "order:missing" {
		t.Errorf("open: %+v", open.Alarms)
	}
}
