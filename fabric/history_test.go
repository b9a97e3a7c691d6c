package fabric_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse/chdbtest"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// timedRun returns an external event with a duration.
func timedRun(id, entity string, at time.Time, took time.Duration) analysis.Observation {
	e := entropy.Event{ID: id, TS: at, Type: "run.done", EntityID: entity, Source: entropy.Source{System: "cron"}, Attrs: fmt.Appendf(nil, `{"latency_ms":%d}`, took.Milliseconds())}
	body := fmt.Appendf(nil, `{"id":%q,"ts":%q,"event_type":"run.done","entity_id":%q,"source":{"system":"cron"},"attrs":%s}`, id, at.UTC().Format(time.RFC3339Nano), entity, e.Attrs)
	return analysis.Observation{Event: e, Body: body, Origin: "http:test"}
}

// awaitAnalyzer waits until the analyzer is live and its status satisfies ok.
func awaitAnalyzer(t testing.TB, c *fabric.Control, ok func(*entropy.EntropyStatus) bool) {
	t.Helper()
	await.Until(t, "the analyzer is ready", func() bool {
		st, err := c.Entropy().Entropy(t.Context(), false)
		return err == nil && st.State == entropy.EntropyLive && st.Row == st.LastRow && ok(&st)
	})
}

// The embedded ledger is deleted, so that only ClickHouse holds a year of history. The analyzer still raises an alarm
// for the first slow run of a monthly job, and muted alarms stay muted. When ClickHouse goes down, the status says so.
func TestHistoryInClickHouseAlone(t *testing.T) {
	t.Parallel()
	server := chdbtest.Start(t)
	cfg := fabric.ControlConfig{DataDir: t.TempDir(), Bus: fabric.BusConfig{Off: true}, Ledger: fabric.LedgerConfig{ClickHouse: clickhouse.Config{URL: server.URL(), Pause: time.Millisecond}}}
	c, stop := startControl(t, cfg)
	now := time.Now()
	run := func(monthsAgo int, took time.Duration) {
		at := now.Add(-time.Duration(monthsAgo) * 30 * 24 * time.Hour)
		if _, _, err := fabric.LedgerOf(c).Record(t.Context(), at, []analysis.Observation{timedRun(fmt.Sprint("run", monthsAgo), "job:payroll", at, took)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	for month := 12; month > 0; month-- {
		run(month, 10*time.Minute+time.Duration(month*7%5)*10*time.Second)
	}
	if _, err := c.Entropy().Mute(t.Context(), analysis.EntropyMute{Entity: "other:", From: now, Until: now.Add(time.Hour)}); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "ClickHouse has everything", func() bool { s, _ := c.ClickHouse(); return s.Met && s.Behind == 0 })
	stop()
	files, _ := filepath.Glob(filepath.Join(cfg.DataDir, fabric.LedgerFile+"*"))
	for _, f := range files {
		if err := os.Remove(f); err != nil {
			t.Fatal(err)
		}
	}

	c, _ = startControl(t, cfg)
	awaitAnalyzer(t, c, func(st *entropy.EntropyStatus) bool { return st.History == "clickhouse" })
	if mutes, err := c.Entropy().Mutes(t.Context()); err != nil || len(mutes) != 1 {
		t.Errorf("mutes %+v: %v", mutes, err)
	}
	run(0, 50*time.Minute)
	awaitAnalyzer(t, c, func(*entropy.EntropyStatus) bool {
		found, err := c.Entropy().Deviations(t.Context(), entropy.DeviationFilter{Entity: "job:payroll", Channel: "run", Bounded: true})
		return err == nil && len(found) == 1
	})

	server.Kill()
	run(13, time.Minute) // copying this event to ClickHouse fails, which reveals the outage before the next periodic check
	awaitAnalyzer(t, c, func(st *entropy.EntropyStatus) bool { return st.HistoryProblem != "" })
	status, err := dialTo(t, c.URL(), entropy.ClientConfig{Token: secret(t, c, fabric.AdminTokenFile)}).Status(t.Context())
	if err != nil || !strings.Contains(strings.Join(status.Alarms, "\n"), "the analyzer continues") {
		t.Errorf("alarms %q: %v", status.Alarms, err)
	}
}

var (
	startEvents = flag.Int("start-events", 500_000, "events in the ledger of BenchmarkAnalyzerStart")
	startData   = flag.String("start-data", "", "keep the data directory of BenchmarkAnalyzerStart here")
)

// BenchmarkAnalyzerStart measures the time from the start of a control plane until its analyzer
// is live. The ledger has events of 50 series over 23 days.
func BenchmarkAnalyzerStart(b *testing.B) {
	cfg := fabric.ControlConfig{DataDir: cmp.Or(*startData, b.TempDir())}
	l, err := ledgerdb.Open(b.Context(), filepath.Join(cfg.DataDir, fabric.LedgerFile))
	if err != nil {
		b.Fatal(err)
	}
	const span = 23 * 24 * time.Hour
	begin := time.Now().Add(-span)
	var batch []analysis.Observation
	for i := range *startEvents {
		at := begin.Add(span / time.Duration(*startEvents) * time.Duration(i))
		batch = append(batch, timedRun(fmt.Sprintf("e%09d", i), fmt.Sprint("service:", i%50), at, time.Duration(200+i*7919%101)*time.Millisecond))
		if len(batch) == 10_000 || i == *startEvents-1 {
			if _, _, err := l.Record(b.Context(), at, batch, nil); err != nil {
				b.Fatal(err)
			}
			batch = batch[:0]
		}
	}
	if err := cmp.Or(l.SetCursor(b.Context(), live.CursorName, uint64(*startEvents)), l.Summarize(b.Context(), 1), l.Close()); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		c, stop := startControl(b, cfg)
		awaitAnalyzer(b, c, func(*entropy.EntropyStatus) bool { return true })
		b.StopTimer()
		stop()
		b.StartTimer()
	}
}
