package clickhouse_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse/chdbtest"
	"github.com/entropy-fabric/entropy/persistence/ledger/ledgertest"
)

// rewriting returns the configuration for a proxy that passes each statement other than a block of rows through edit.
func rewriting(t *testing.T, s *chdbtest.Server, edit func(r *http.Request, stmt string) string) clickhouse.Config {
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		body, _ := io.ReadAll(r.In.Body)
		if !r.In.URL.Query().Has("query") {
			body = []byte(edit(r.In, string(body)))
		}
		r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Body, r.Out.ContentLength = "http", s.Addr, io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}})
	t.Cleanup(proxy.Close)
	cfg := config(s)
	cfg.URL = proxy.URL
	return cfg
}

// proves E-6: a replica that has not seen the latest insert yet does not cause that insert to be repeated.
func TestLaggingReplica(t *testing.T) {
	s := chdbtest.Start(t)
	l := embedded(t, filepath.Join(t.TempDir(), "ledger.db"))
	record(t, l, ledgertest.NewGenerator(2).Next(100))
	direct := connect(t, config(s))
	mirror(t, direct, l)
	events := regexp.MustCompile(`FROM \S+\.event\b`)
	for _, engine := range []string{"Shared", "Replicated"} {
		var synced atomic.Bool
		mirror(t, connect(t, rewriting(t, s, func(r *http.Request, stmt string) string {
			switch {
			case strings.HasPrefix(stmt, "SYSTEM SYNC"):
				synced.Store(true)
				return "SELECT 1"
			case engine == "Shared" && r.URL.Query().Has("select_sequential_consistency"), engine == "Replicated" && synced.Load():
				return stmt
			}
			return events.ReplaceAllString(strings.Replace(stmt, "max(engine)", "'"+engine+"MergeTree'", 1), "FROM (SELECT * FROM entropy.event WHERE row <= 50)")
		})), l)
		sameEvents(t, direct, l)
	}
}

func TestMirrorWithoutTheSyncPrivilege(t *testing.T) {
	cfg := rewriting(t, chdbtest.Start(t), func(_ *http.Request, stmt string) string {
		if strings.HasPrefix(stmt, "SYSTEM SYNC") {
			return "SELECT throwIf(1, 'Not enough privileges', toInt32(497)) SETTINGS allow_custom_error_code_in_throwif = 1"
		}
		return strings.Replace(stmt, "max(engine)", "'ReplicatedMergeTree'", 1)
	})
	var log bytes.Buffer
	c, err := clickhouse.New(cfg, "01a2", slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	l, events := embedded(t, filepath.Join(t.TempDir(), "ledger.db")), ledgertest.NewGenerator(2)
	for range 2 {
		record(t, l, events.Next(20))
		mirror(t, c, l)
	}
	sameEvents(t, c, l)
	if strings.Count(log.String(), "SYSTEM SYNC REPLICA ON entropy.*") != 1 {
		t.Errorf("want one warning that names the privilege, got: %s", &log)
	}
}

// importParcels imports the events numbered [from, to), and returns the import's ID.
func importParcels(t *testing.T, store imports.Store, now time.Time, replaces int64, from, to int, shift time.Duration) int64 {
	t.Helper()
	var obs []analysis.Observation
	for i := from; i < to; i++ {
		e := entropy.Event{ID: fmt.Sprint("p", i), EntityID: "parcel:all", Type: fmt.Sprint("parcel.step", i%7), CorrelationID: fmt.Sprint("parcel:", i/7),
			TS: at.Add(time.Duration(i)*time.Minute + shift), Attrs: fmt.Appendf(nil, `{"latency_ms":%d}`, i)}
		body, _ := json.Marshal(e)
		obs = append(obs, analysis.Observation{Event: e, Body: body, Origin: "http:admin"})
	}
	m, err := store.BeginImport(t.Context(), analysis.ImportSpec{Replaces: replaces})
	if err == nil {
		_, _, err = store.RecordImport(t.Context(), m.ID, now, obs, nil)
	}
	if err == nil {
		_, err = store.FinishImport(t.Context(), m.ID)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m.ID
}

// A replacement reaches ClickHouse after an outage halfway through it, after ClickHouse is restored, and for rows that
// were sent under an earlier ledger ID.
func TestReplacedImport(t *testing.T) {
	s, now := chdbtest.Start(t), at
	l := embedded(t, filepath.Join(t.TempDir(), "ledger.db"))
	store := l.Imports(func() time.Time { now = now.Add(time.Second); return now }, func(_ context.Context, change func() error) error { return change() })
	source := struct {
		ledger.Mirrored
		imports.Remover
	}{l, store}
	var down atomic.Bool
	c := connect(t, rewriting(t, s, func(_ *http.Request, stmt string) string {
		if down.Load() && strings.Contains(stmt, ".transition (entity") {
			return "SELECT throwIf(1)"
		}
		return stmt
	}))
	agree := func() {
		t.Helper()
		mirror(t, c, source)
		sameEvents(t, c, l)
		same(t, c, l)
	}
	record(t, l, ledgertest.NewGenerator(2).Next(500))
	importParcels(t, store, now, 0, 0, 30, 0)
	id := importParcels(t, store, now, 0, 30, 200, 10*time.Minute)
	m := mirror(t, c, source)
	ask(t, s, "CREATE TABLE entropy.saved ENGINE = Memory AS SELECT * FROM entropy.event WHERE id = 'p40'")

	down.Store(true)
	id = importParcels(t, store, now, id, 30, 100, 0)
	if _, err := m.History(t.Context(), recall.Default); err == nil {
		t.Error("the history was read while ClickHouse had the removed events")
	}
	if stats, err := m.Stats(t.Context(), now); err != nil || !stats.Removing {
		t.Errorf("%+v: %v", stats, err)
	}
	down.Store(false)
	agree()

	ask(t, s, "INSERT INTO entropy.event SELECT * FROM entropy.saved")
	agree()

	if err := l.SetMirror(t.Context(), clickhouse.MirrorName, ledger.MirrorState{Base: -1}); err != nil {
		t.Fatal(err)
	}
	importParcels(t, store, now, id, 30, 90, time.Minute)
	agree()
}
