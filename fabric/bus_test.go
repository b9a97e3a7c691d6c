package fabric_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// runBusControl opens and runs a control plane until the function that it returns is
// called.
func runBusControl(t testing.TB, cfg fabric.ControlConfig) (c *fabric.Control, stop func()) {
	t.Helper()
	cfg.Listen, cfg.Logger, cfg.Gossip.Off = cmp.Or(cfg.Listen, "127.0.0.1:0"), cmp.Or(cfg.Logger, testLogger()), true
	c, err := fabric.OpenControl(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Run(ctx); err != nil {
			t.Errorf("run: %v", err)
		}
	})
	stop = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(stop)
	return c, stop
}

func submitTo(t *testing.T, c *fabric.Control, n int) {
	t.Helper()
	batch := make([]entropy.Submission, n)
	for i := range batch {
		batch[i] = entropy.Submission{ID: entropy.JobID(entropy.NewID()), Spec: entropy.JobSpec{Command: []string{"true"}, Env: map[string]string{"TOKEN": "s3cret"}}}
	}
	results, err := c.Service().Submit(core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"}), batch)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		if r.Error != nil {
			t.Fatal(r.Error)
		}
	}
}

func journaled(t *testing.T, c *fabric.Control) (all []entropy.Event) {
	t.Helper()
	for f := (entropy.EventFilter{}); ; {
		page, err := c.Service().Events(t.Context(), f)
		if err != nil {
			t.Fatal(err)
		}
		if len(page.Events) == 0 {
			return all
		}
		all, f.After = append(all, page.Events...), page.Next
	}
}

// untilPublished waits until the outbox is empty, and checks that the messages on the bus match the journal's events.
func untilPublished(t *testing.T, c *fabric.Control) []bus.Message {
	t.Helper()
	var events []entropy.Event
	var messages []bus.Message
	eventually(t, time.Minute, func() bool {
		events = journaled(t, c)
		for _, stream := range c.Bus().Status(t.Context()).Streams {
			if stream.Name != bus.StreamEvents || stream.Messages != uint64(len(events)) || c.Outbox()[0].Lag > 0 {
				continue
			}
			var err error
			if messages, err = c.Bus().Read(t.Context(), bus.StreamEvents, 0, 1<<20); err != nil {
				t.Fatal(err)
			}
			return len(messages) == len(events)
		}
		return false
	}, func() string {
		return fmt.Sprintf("the journal has %d events, and the outbox is at %+v", len(events), c.Outbox()[0])
	})
	for i, m := range messages {
		var e entropy.Event
		if err := json.Unmarshal(m.Data, &e); err != nil {
			t.Fatal(err)
		}
		if e.ID != events[i].ID || e.Seq != events[i].Seq || e.Version != events[i].Version || e.EntityID != events[i].EntityID || m.ID != e.ID {
			t.Fatalf("event %d on the bus is %+v, in the journal %+v", i, e, events[i])
		}
	}
	return messages
}

// proves H-4, H-5, S-2: every journaled event is published once and in order, even across a restart, and no secret is published.
func TestJournalReachesTheBus(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c, stop := runBusControl(t, fabric.ControlConfig{DataDir: dir})
	submitTo(t, c, 300)
	untilPublished(t, c)
	stop()
	c, _ = runBusControl(t, fabric.ControlConfig{DataDir: dir})
	submitTo(t, c, 100)
	for _, m := range untilPublished(t, c) {
		for _, secret := range []string{"s3cret", `"hash"`, "key_hash", "nonce"} {
			if bytes.Contains(m.Data, []byte(secret)) {
				t.Errorf("%s is on the bus: %s", secret, m.Data)
			}
		}
	}
}

// proves H-4: if the bus's directory is wiped while the server runs, every journaled event is published again.
func TestWipedBusIsRebuilt(t *testing.T) {
	testenv.Integration(t) // this test is slow
	t.Parallel()
	dir := t.TempDir()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: dir})
	submitTo(t, c, 200)
	untilPublished(t, c)
	// RemoveAll would race with the server, which creates the directory again.
	if err := os.Rename(filepath.Join(dir, "nats"), filepath.Join(t.TempDir(), "gone")); err != nil {
		t.Fatal(err)
	}
	submitTo(t, c, 200)
	eventually(t, time.Minute, func() bool { return c.Bus().Health(t.Context()) == nil }, func() string { return "the bus does not come back" })
	untilPublished(t, c)
}

// proves H-4, P-1: a control plane is killed under load, always with unpublished events and sometimes during a commit.
// Every event still reaches the bus exactly once.
func TestKilledBetweenCommitAndPublish(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 15*time.Second)
	f, err := os.Create(l.path("acked"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	record := &acked{file: f}
	ctx, cancel := context.WithCancel(context.Background())
	var submitted atomic.Int64
	var clients sync.WaitGroup
	clients.Go(func() { l.load(ctx, record, &submitted) })
	for range testenv.Count(3, 6) {
		l.awaitProgress(&submitted)
		for end := time.Now().Add(5 * time.Second); l.mark[0] == 0 && time.Now().Before(end); {
		}
		l.ctl.Kill()
		l.mark[0] = 0
		l.startControl()
	}
	cancel()
	clients.Wait()
	l.ctl.Kill()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: l.path("control")})
	messages := untilPublished(t, c)
	onBus := map[string]bool{}
	for _, m := range messages {
		var e entropy.Event
		if err := json.Unmarshal(m.Data, &e); err != nil {
			t.Fatal(err)
		}
		onBus[e.EntityID] = true
	}
	for _, id := range record.ids {
		if !onBus[core.Entity(entropy.KindJob, string(id))] {
			t.Errorf("job %s was acknowledged and is not on the bus", id)
		}
	}
	t.Logf("%d jobs, %d events", len(record.ids), len(messages))
}

// proves I-4: the embedded server listens on the default port, or on a free one if that is taken.
func TestDefaultBusPort(t *testing.T) {
	address := testenv.FreeAddress(t)
	fabric.SetDefaultBusPort(t, strings.TrimPrefix(address, "127.0.0.1:"))
	first, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	second, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	if a, b := first.BusURL(), second.BusURL(); a != "nats://"+address || b == a || b == "" {
		t.Errorf("the servers listen on %q and %q, want %s and another port", a, b, address)
	}
}

// proves I-4: settings of the bus that contradict each other are refused.
func TestBusSettings(t *testing.T) {
	t.Parallel()
	for _, b := range []fabric.BusConfig{
		{Off: true, URL: "nats://x:4222"}, {Off: true, Listen: "127.0.0.1:0"}, {URL: "nats://x:4222", Listen: "127.0.0.1:0"}, {CredsFile: "x"},
		{Listen: "here"}, {URL: "http://x"}, {URL: "nats://127.0.0.1:1", CAFile: filepath.Join(t.TempDir(), "none")},
	} {
		c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Bus: b})
		if err == nil {
			c.Close()
		}
		if e, ok := errors.AsType[*entropy.Error](err); !ok || e.Code != entropy.CodeInvalid {
			t.Errorf("%+v: %v", b, err)
		}
	}
}

// proves H-4: an unreachable external bus does not block the control plane.
func TestControlPlaneWithoutItsBus(t *testing.T) {
	t.Parallel()
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Bus: fabric.BusConfig{URL: "nats://127.0.0.1:1"}})
	submitTo(t, c, 10)
	eventually(t, 20*time.Second, func() bool { s := c.Outbox()[0]; return s.Lag >= 10 && s.Problem != "" },
		func() string { s := c.Outbox()[0]; return fmt.Sprintf("the outbox says %+v", s) })
	if err := c.Bus().Health(t.Context()); entropy.ErrorCode(err) != entropy.CodeUnavailable {
		t.Errorf("the bus says %v", err)
	}
	off, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Bus: fabric.BusConfig{Off: true}})
	submitTo(t, off, 10)
	if len(off.Outbox()) != 1 || off.Bus() != nil {
		t.Error("there is a bus")
	}
}
