package bus

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// serverOptions returns the options for an external NATS server.
func serverOptions(t *testing.T, name string) *server.Options {
	t.Helper()
	return &server.Options{
		ServerName: name, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true, JetStream: true, StoreDir: t.TempDir(),
		JetStreamMaxStore: 1 << 30, JetStreamMaxMemory: 64 << 20, SyncAlways: true,
		Users: []*server.User{{Username: "control", Password: "secret"}},
	}
}

func startServer(t *testing.T, o *server.Options) *server.Server {
	t.Helper()
	s, err := server.NewServer(o)
	must(t, err)
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	s.Start()
	if o.Cluster.Name == "" && !s.ReadyForConnections(20*time.Second) {
		t.Fatal("a server does not start")
	}
	return s
}

// startCluster starts a cluster of n NATS servers.
func startCluster(t *testing.T, n int) (servers []*server.Server, urls string) {
	t.Helper()
	var routes []*url.URL
	for range n {
		routes = append(routes, &url.URL{Scheme: "nats-route", Host: testenv.FreeAddress(t)})
	}
	var all []string
	for i, r := range routes {
		o := serverOptions(t, fmt.Sprintf("n%d", i))
		port, err := strconv.Atoi(r.Port())
		must(t, err)
		o.Cluster = server.ClusterOpts{Name: "lab", Host: "127.0.0.1", Port: port}
		o.Routes = slices.Clone(routes)
		servers = append(servers, startServer(t, o))
	}
	for _, s := range servers {
		if !s.ReadyForConnections(30 * time.Second) {
			t.Fatal("a server of the cluster does not start")
		}
		all = append(all, s.ClientURL())
	}
	eventually(t, "the cluster has a leader", func() bool {
		return slices.ContainsFunc(servers, func(s *server.Server) bool { return s.JetStreamIsLeader() && len(s.JetStreamClusterPeers()) == n })
	})
	return servers, strings.Join(all, ",")
}

// proves A-1, P-1 for an external bus: in a three-node cluster with every stream on all nodes, one node is killed while
// events and requests are published. All messages are stored in order, and retries are deduplicated.
func TestExternalCluster(t *testing.T) {
	testenv.Release(t, "services")
	t.Parallel()
	servers, urls := startCluster(t, 3)
	// A request can time out while the new streams elect their leaders, so retry as the control plane does.
	b := start(t, Config{URL: urls, User: "control", Password: "secret", MaxStore: 256 << 20, Patient: true})
	eventually(t, "the streams and the consumer exist", func() bool { return b.Health(t.Context()) == nil && b.EnsureCommand(t.Context(), "restart") == nil })
	if b.replicas.Load() != 3 || b.level.Load() < levelBatch {
		t.Fatalf("replicas %d, level %d", b.replicas.Load(), b.level.Load())
	}
	n := testenv.Count[uint64](800, 1500)
	var mu sync.Mutex
	got := map[string]bool{}
	consumeAll(t, b, StreamRequested, controlName, func(_ context.Context, m Message) Disposition {
		mu.Lock()
		defer mu.Unlock()
		got[string(m.Data)] = true
		return Ack()
	})
	done := make(chan error, 2)
	go func() { done <- relay(t.Context(), NewSink(b, epoch(1)), n, 50) }()
	go func() {
		for i := range 100 {
			for b.Publish(t.Context(), SubjectRequested, fmt.Sprint(i), fmt.Append(nil, i)) != nil && t.Context().Err() == nil {
			}
		}
		done <- t.Context().Err()
	}()
	eventually(t, "some facts are there", func() bool {
		_, state, err := b.streamConfigured(t.Context(), StreamEvents)
		return err == nil && state.LastSeq > 200
	})
	victim := slices.IndexFunc(servers, func(s *server.Server) bool { return s.Name() == b.nc.ConnectedServerName() })
	servers[victim].Shutdown()
	for range 2 {
		must(t, receive(t, "the publishers", done))
	}
	eventually(t, "all requests were consumed", func() bool { mu.Lock(); defer mu.Unlock(); return len(got) == 100 })
	wantInOrder(t, b, n)
	eventually(t, "it is well", func() bool { return b.Health(t.Context()) == nil })
	if st := b.Status(t.Context()); !st.Connected || st.Embedded || len(st.Streams) != len(streamTable(nil)) || st.Streams[0].Replicas != 3 {
		t.Errorf("status is %+v", st)
	}
}

// proves I-4: a single external server keeps one replica of each stream. Start fails if the server rejects the
// credentials or lacks JetStream.
func TestExternalServer(t *testing.T) {
	t.Parallel()
	s := startServer(t, serverOptions(t, "alone"))
	b := start(t, Config{URL: s.ClientURL(), User: "control", Password: "secret", MaxStore: 256 << 20})
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 300, 100))
	wantInOrder(t, b, 300)
	if b.replicas.Load() != 1 {
		t.Errorf("replicas %d", b.replicas.Load())
	}
	if n := b.Revoke(Credential{Name: "x"}); n != 0 || b.Addr() != nil {
		t.Errorf("revoked %d on a server that is not ours", n)
	}
	_, err := Start(t.Context(), Config{URL: s.ClientURL(), User: "control", Password: "guess"})
	wantCode(t, err, entropy.CodeUnavailable)
	o := serverOptions(t, "core")
	o.JetStream = false
	_, err = Start(t.Context(), Config{URL: startServer(t, o).ClientURL(), User: "control", Password: "secret"})
	wantCode(t, err, entropy.CodeUnavailable)
}

// proves I-4: the bus does not use batches or message TTLs with an old server that lacks them.
func TestOldServer(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	b.level.Store(0)
	for _, s := range streamTable(nil) {
		if c := b.streamConfig(s); c.AllowAtomicPublish || c.AllowMsgTTL || c.PersistMode != 0 {
			t.Errorf("%s asks for what the server does not know: %+v", s.name, c)
		}
	}
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 300, 100))
	wantInOrder(t, b, 300)
	must(t, b.PublishBatch(t.Context(), []Message{{Subject: SubjectRequested, ID: "1", TTL: time.Second}, {Subject: SubjectRequested, ID: "2"}}))
	if n := len(stored(t, b, StreamRequested)); n != 2 {
		t.Errorf("%d messages are stored", n)
	}
}

// proves H-4: if an external server is down when the control plane starts, the bus connects once the server is up.
func TestExternalServerComesLater(t *testing.T) {
	t.Parallel()
	o := serverOptions(t, "late")
	first := startServer(t, o)
	u := first.ClientURL()
	o.Port = first.Addr().(*net.TCPAddr).Port
	first.Shutdown()
	first.WaitForShutdown()
	b := start(t, Config{URL: u, User: "control", Password: "secret", MaxStore: 256 << 20, Patient: true})
	if got := redacted("nats://control:secret@a:1,nats://b:2"); got != "nats://control:xxxxx@a:1,nats://b:2" {
		t.Errorf("the password is in %s", got)
	}
	wantCode(t, b.Health(t.Context()), entropy.CodeUnavailable)
	wantCode(t, b.Publish(t.Context(), SubjectRequested, "x", nil), entropy.CodeUnavailable)
	if s := b.Status(t.Context()); s.Connected || s.Problem == "" {
		t.Errorf("status is %+v", s)
	}
	startServer(t, o)
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 100, 100))
	wantInOrder(t, b, 100)
	eventually(t, "it is well", func() bool { return b.Health(t.Context()) == nil })
}

// proves S-3: network clients must use TLS 1.3, and the server presents the configured certificate. A client that
// trusts another CA or does not use TLS cannot connect.
func TestTLS(t *testing.T) {
	t.Parallel()
	conf, roots, strangers := testCertificates(t)
	users := new(directory)
	users.set(Credential{Name: "r", Role: RoleReader, PasswordHash: HashPassword("p")})
	b := start(t, Config{Listen: loopback, Users: users, TLS: conf})
	for what, nc := range map[string]*nats.Conn{
		"standard":  mustDial(t, b, "r", "p", nats.Secure(tlsConfig(roots))),
		"TLS first": dialTLSFirst(t, b, nats.UserInfo("r", "p"), nats.Secure(tlsConfig(roots))),
	} {
		if state, err := nc.TLSConnectionState(); err != nil || state.Version != 0x0304 {
			t.Errorf("%s: %v, %v", what, state.Version, err)
		}
	}
	if _, err := dial(t, b, "r", "p", nats.Secure(tlsConfig(strangers))); err == nil {
		t.Error("a client that trusts another authority was connected")
	}
	raw := rawLine(t, b.Addr().String(), `CONNECT {"user":"r","pass":"p","verbose":true}`+"\r\nPING\r\n")
	if strings.Contains(raw, "PONG") || strings.Contains(raw, "+OK") {
		t.Errorf("without TLS the server said %q", raw)
	}
}

// dialTLSFirst begins a connection with the TLS handshake. The bus waits only 50 ms for that, which a slow machine can
// miss, so it connects to a second server that has the same options but waits longer.
func dialTLSFirst(t *testing.T, b *Bus, options ...nats.Option) *nats.Conn {
	t.Helper()
	o, err := b.embedded.options()
	must(t, err)
	o.Port, o.StoreDir, o.TLSHandshakeFirstFallback = server.RANDOM_PORT, t.TempDir(), time.Hour
	nc, err := nats.Connect(startServer(t, o).ClientURL(), append(options, nats.TLSHandshakeFirst(), patient)...)
	must(t, err)
	t.Cleanup(nc.Close)
	return nc
}
