// Package executortest provides a fake control plane for testing executors written in any language. It runs a real
// NATS server with the streams and permissions of docs/actions/writing-an-executor.md, issues orders, and replies to
// reports with verdicts. It can drop, duplicate and delay those verdicts.
//
// It implements only the behavior that an executor can observe, and leaves nothing on disk after the test.
package executortest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The streams and consumers of docs/actions/writing-an-executor.md.
const (
	orders   = "ACTIONS_ORDERS"
	progress = "ACTIONS_REPORTS_PROGRESS"
	results  = "ACTIONS_REPORTS_RESULT"
	readyIn  = 20 * time.Second
)

// Server is a NATS server on loopback, with a user for each configured executor.
type Server struct {
	tb   testing.TB
	opts server.Options
	srv  *server.Server
	nc   *nats.Conn // the control plane's connection
	js   jetstream.JetStream

	ackWait time.Duration
}

// startServer starts a server for the executors in conf, and creates the streams.
func startServer(tb testing.TB, conf Config) *Server {
	tb.Helper()
	s := &Server{tb: tb, ackWait: cmp.Or(conf.AckWait, 30*time.Second),
		opts: server.Options{ServerName: "executortest", Host: "127.0.0.1", Port: server.RANDOM_PORT,
			NoSigs: true, NoLog: true, JetStream: true, StoreDir: tb.TempDir(), JetStreamMaxStore: 1 << 30, JetStreamMaxMemory: 64 << 20,
			DisableJetStreamBanner: true}}
	s.opts.Users = []*server.User{{Username: "control", Password: Password("control")}}
	for name, commands := range conf.Executors {
		s.opts.Users = append(s.opts.Users, &server.User{Username: name, Password: Password(name), Permissions: Permissions(name, commands...)})
	}
	s.Start()
	tb.Cleanup(s.Stop)
	s.connect()
	return s
}

// Password returns the password of an executor.
func Password(name string) string { return "secret-of-" + name }

// Permissions returns the NATS permissions of an executor.
func Permissions(name string, commands ...string) *server.Permissions {
	pub := []string{"actions.progress." + name, "actions.result." + name}
	for _, c := range commands {
		d := orders + ".exec-" + c
		pub = append(pub, "$JS.API.CONSUMER.INFO."+d, "$JS.API.CONSUMER.MSG.NEXT."+d, "$JS.ACK."+d+".>", "$JS.ACK.*.*."+d+".>")
	}
	return &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: pub},
		Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX_" + name + ".>", "actions.verdict." + name}},
	}
}

// Start starts the server. After Stop, it restarts on the same port with the same streams.
func (s *Server) Start() {
	s.tb.Helper()
	opts := s.opts
	srv, err := server.NewServer(&opts)
	if err != nil {
		s.tb.Fatalf("start NATS: %v", err)
	}
	srv.Start()
	if !srv.ReadyForConnections(readyIn) {
		s.tb.Fatal("NATS did not start")
	}
	s.srv = srv
	s.opts.Port = srv.Addr().(*net.TCPAddr).Port
}

// Stop stops the server.
func (s *Server) Stop() {
	s.srv.Shutdown()
	s.srv.WaitForShutdown()
}

// URL returns the server's address, without credentials.
func (s *Server) URL() string { return fmt.Sprintf("nats://127.0.0.1:%d", s.opts.Port) }

// Conn returns the control plane's own connection.
func (s *Server) Conn() *nats.Conn { return s.nc }

func (s *Server) connect() {
	s.tb.Helper()
	nc, err := nats.Connect(s.URL(), nats.UserInfo("control", Password("control")), nats.Timeout(time.Minute), nats.MaxReconnects(-1),
		nats.ReconnectWait(20*time.Millisecond), nats.ReconnectJitter(0, 0))
	if err != nil {
		s.tb.Fatalf("connect to NATS: %v", err)
	}
	s.tb.Cleanup(nc.Close)
	s.nc = nc
	if s.js, err = jetstream.New(nc); err != nil {
		s.tb.Fatal(err)
	}
	for _, c := range []jetstream.StreamConfig{
		{Name: orders, Subjects: []string{"actions.requested.*"}, Retention: jetstream.WorkQueuePolicy},
		{Name: progress, Subjects: []string{"actions.progress.*"}, MaxAge: 24 * time.Hour},
		{Name: results, Subjects: []string{"actions.result.*"}, MaxAge: 7 * 24 * time.Hour},
	} {
		if _, err := s.js.CreateStream(context.Background(), c); err != nil {
			s.tb.Fatalf("make stream %s: %v", c.Name, err)
		}
	}
}

// EnsureCommand makes the consumer that the executors of a command share.
func (s *Server) EnsureCommand(command string) {
	s.tb.Helper()
	_, err := s.js.CreateOrUpdateConsumer(context.Background(), orders, jetstream.ConsumerConfig{Durable: "exec-" + command,
		FilterSubject: "actions.requested." + command, AckPolicy: jetstream.AckExplicitPolicy, AckWait: s.ackWait})
	if err != nil {
		s.tb.Fatalf("make the consumer of %s: %v", command, err)
	}
}

// Waiting returns the number of a command's orders that are queued or not yet acknowledged.
func (s *Server) Waiting(command string) int {
	s.tb.Helper()
	c, err := s.js.Consumer(context.Background(), orders, "exec-"+command)
	if err != nil {
		s.tb.Fatal(err)
	}
	info := c.CachedInfo()
	return int(info.NumPending) + info.NumAckPending
}

// UntilSettled waits until a command has no pending or unacknowledged orders.
func (s *Server) UntilSettled(command string) {
	s.tb.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(readyIn)
	for s.Waiting(command) > 0 {
		select {
		case <-tick.C:
		case <-limit:
			s.tb.Fatalf("%d orders of %s are left", s.Waiting(command), command)
		}
	}
}
