package bus

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// configured starts a NATS server from the text of a configuration file, as an operator would.
func configured(t *testing.T, text string) *server.Server {
	t.Helper()
	file := filepath.Join(t.TempDir(), "nats.conf")
	text = fmt.Sprintf("listen: 127.0.0.1:-1\njetstream: { store_dir: %q, max_file_store: 1GB, sync_interval: always }\n%s", t.TempDir(), text)
	must(t, os.WriteFile(file, []byte(text), 0o600))
	o, err := server.ProcessConfigFile(file)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	o.NoSigs, o.NoLog = true, true
	return startServer(t, o)
}

// proves I-4, A-2, A-3: an external server that uses the generated configuration gives each user the same permissions
// as the embedded server.
func TestExternalServerAsConfigured(t *testing.T) {
	t.Parallel()
	users := []Credential{{Name: "karma", Role: RoleProducer}, {Name: "ana", Role: RoleReader}, {Name: "bo", Role: RoleReader},
		{Name: "ops-1", Role: RoleExecutor, Commands: []string{"restart"}}, {Name: "plc", Role: RoleSource}}
	text := ServerConfig(users, "line3")
	for _, name := range []string{controlName, "karma", "ana", "bo", "ops-1", "plc"} {
		text = fmt.Sprintf("%s: %q\n", PasswordVariable(name), "pw-"+name) + text
	}
	s := configured(t, text)
	b := start(t, Config{URL: s.ClientURL(), User: controlName, Password: "pw-" + controlName, Sources: []string{"line3"}})
	must(t, b.EnsureCommand(t.Context(), "restart"))
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 20, 20))
	as := func(name string) *nats.Conn {
		nc, err := nats.Connect(s.ClientURL(), patient, nats.UserInfo(name, "pw-"+name), quiet)
		must(t, err)
		t.Cleanup(nc.Close)
		return nc
	}
	if _, err := as("karma").Request(SubjectRequested, []byte("a wish"), requestTimeout); err != nil {
		t.Fatal(err)
	}
	if all := stored(t, b, StreamRequested); len(all) != 1 || all[0].Subject != "actions.asked.karma" {
		t.Errorf("%d requests are stored", len(all))
	}
	for _, name := range []string{"ana", "bo"} {
		js, err := jetstream.New(as(name))
		must(t, err)
		c, err := js.OrderedConsumer(t.Context(), StreamEvents, jetstream.OrderedConsumerConfig{})
		must(t, err)
		m, err := c.Next()
		must(t, err)
		if m.Headers().Get(nats.MsgIdHdr) != "ev-1" {
			t.Errorf("%s reads %v", name, m.Headers())
		}
	}
	must(t, b.PublishMessage(t.Context(), Message{Subject: "actions.requested.restart", Data: []byte("order")}))
	ops, err := nats.Connect(s.ClientURL(), patient, nats.UserInfo("ops-1", "pw-ops-1"), nats.CustomInboxPrefix(Inbox("ops-1")))
	must(t, err)
	t.Cleanup(ops.Close)
	js, err := jetstream.New(ops)
	must(t, err)
	c, err := js.Consumer(t.Context(), StreamOrders, CommandConsumer("restart"))
	must(t, err)
	if m, err := c.Next(); err != nil || string(m.Data()) != "order" {
		t.Errorf("the executor gets %v, %v", m, err)
	}
}
