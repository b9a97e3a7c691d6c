package fabric_test

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func dialViewer(t *testing.T, servers, token string) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect(servers, nats.UserInfo("screen", token), nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// A subscriber that keeps running gets every event, through a failover and the failover back.
func TestASubscriberFollowsAPair(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	bed := testbed.New(t)
	a, b, busA, busB := testbed.FreeAddress(t), testbed.FreeAddress(t), testbed.FreeAddress(t), testbed.FreeAddress(t)
	bed.Env = append(bed.Env, "ENTROPY_SERVER=http://"+a+",http://"+b, "ENTROPY_TOKEN_FILE=a/admin.token")
	const flags = " --listen %s --nats-listen %s --no-gossip --no-discovery"
	first := bed.Start("a", fmt.Sprintf("entropy control --data a --allow-standby"+flags, a, busA))
	first.URL()
	second := bed.Start("b", fmt.Sprintf("entropy standby --data b --sync"+flags, b, busB))
	js := dialViewer(t, busA+","+busB, strings.TrimSpace(bed.Sh("entropy token create --role viewer --name screen")))
	c, err := js.CreateConsumer(t.Context(), bus.StreamEvents, jetstream.ConsumerConfig{Durable: "jobs", FilterSubject: "events.normalized.entropy.job"})
	if err != nil {
		t.Fatal(err)
	}
	var seen sync.Map
	consuming, err := c.Consume(func(m jetstream.Msg) {
		seen.Store(m.Headers().Get("ce-subject"), true)
		_ = m.Ack() // a lost one repeats the event
	})
	if err != nil {
		t.Fatal(err)
	}
	defer consuming.Stop()
	for i, old := range []*testbed.Process{first, second} {
		next := []string{"b", "a"}[i]
		bed.Until("entropy status | grep -E 'Failover +ready'")
		bed.Sh("entropy submit --hold --id before-%s -- true", next)
		old.Kill()
		bed.Sh("entropy promote --old-is-dead --data %s", next)
		bed.Until("entropy submit --hold --id after-%s -- true", next)
		for _, job := range []string{"job:before-" + next, "job:after-" + next} {
			await.Until(t, "the event of "+job, func() bool { _, ok := seen.Load(job); return ok })
		}
		old.Restart()
	}
}

// After a restore, the stream of anomalies is refilled from the ledger, and has its consumers.
func TestARestoreRefillsTheAnomalies(t *testing.T) {
	t.Parallel()
	cfg := fabric.ControlConfig{DataDir: t.TempDir(), NoDiscovery: true, Bus: fabric.BusConfig{Listen: "127.0.0.1:0"}}
	c, stop := runBusControl(t, cfg)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	admin, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: secret(t, c, fabric.AdminTokenFile)})
	must(nil, err)
	token, err := admin.CreateToken(t.Context(), entropy.TokenSpec{Role: entropy.RoleViewer, Name: "screen"})
	must(nil, err)
	admin.CloseIdle()
	importAll(t, c.Ingest(), suppliers(), func(int) {})
	settled(t, c.Entropy())
	readAll := func(consumer jetstream.Consumer, err error) {
		t.Helper()
		must(nil, err)
		missing := findings(t, c.Ingest())
		if len(missing) == 0 {
			t.Fatal("there are no anomalies")
		}
		got := make(chan string, 10_000)
		consuming, err := consumer.Consume(func(m jetstream.Msg) { got <- m.Headers().Get("ce-id") })
		must(nil, err)
		defer consuming.Stop()
		for len(missing) > 0 {
			id := await.Value(t, "an anomaly", got)
			maps.DeleteFunc(missing, func(key string, _ int) bool { return strings.HasPrefix(key, id+" ") })
		}
	}
	readAll(dialViewer(t, c.BusURL(), token.Token).CreateConsumer(t.Context(), bus.StreamEntropy, jetstream.ConsumerConfig{Durable: "c", MaxAckPending: -1}))
	stop()
	place := t.TempDir()
	must(fabric.Backup(t.Context(), cfg.DataDir, place, 0, "", nil))
	cfg.DataDir = t.TempDir()
	_, _, err = fabric.Restore(t.Context(), place, "", cfg.DataDir)
	must(nil, err)
	c, _ = runBusControl(t, cfg)
	readAll(dialViewer(t, c.BusURL(), token.Token).Consumer(t.Context(), bus.StreamEntropy, "c")) // it has acknowledged nothing
}
