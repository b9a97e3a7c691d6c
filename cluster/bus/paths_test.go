package bus

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// visit connects a plain NATS client with no settings specific to Entropy.
func visit(t *testing.T, b *Bus, users *directory, name string, role Role) *nats.Conn {
	t.Helper()
	users.set(Credential{Name: name, Role: role, PasswordHash: HashPassword(name)})
	nc, err := nats.Connect("nats://"+b.Addr().String(), patient, nats.UserInfo(name, name), quiet)
	must(t, err)
	t.Cleanup(nc.Close)
	return nc
}

// proves A-1: a reader can catch up with standard JetStream features: fetching by sequence number, ordered pull and
// push consumers, and durable consumers.
func TestReaderCatchesUp(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Listen: loopback, Users: users})
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 60, 20))
	nc := visit(t, b, users, "ana", RoleReader)
	js, err := jetstream.New(nc)
	must(t, err)
	s, err := js.Stream(t.Context(), StreamEvents)
	must(t, err)
	m, err := s.GetMsg(t.Context(), 7)
	must(t, err)
	if m.Subject != "events.normalized.entropy.job" || m.Sequence != 7 {
		t.Errorf("message 7 is %+v", m)
	}
	inOrder := func(how string, next func() (subject, id string)) {
		t.Helper()
		for i := range 60 {
			subject, id := next()
			if want := fmt.Sprintf("ev-%d", i+1); id != want || !strings.HasPrefix(subject, "events.normalized.entropy.") {
				t.Fatalf("%s: got %s on %s, want %s", how, id, subject, want)
			}
		}
	}
	pull := func(how string, c jetstream.Consumer) {
		t.Helper()
		messages, err := c.Messages()
		must(t, err)
		defer messages.Stop()
		inOrder(how, func() (string, string) {
			m, err := messages.Next(jetstream.NextMaxWait(10 * time.Second))
			must(t, err)
			must(t, m.Ack())
			return m.Subject(), m.Headers().Get(nats.MsgIdHdr)
		})
	}
	ordered, err := js.OrderedConsumer(t.Context(), StreamEvents, jetstream.OrderedConsumerConfig{})
	must(t, err)
	pull("ordered", ordered)
	durable, err := js.CreateConsumer(t.Context(), StreamEvents, jetstream.ConsumerConfig{Durable: "nightly", AckPolicy: jetstream.AckExplicitPolicy})
	must(t, err)
	pull("durable", durable)
	eventually(t, "all are acknowledged", func() bool {
		info, err := durable.Info(t.Context())
		return err == nil && info.NumAckPending == 0 && info.AckFloor.Stream == 60
	})
	older, err := nc.Request("$JS.API.CONSUMER.DURABLE.CREATE.EVENTS.old", []byte(`{"stream_name":"EVENTS","config":{"durable_name":"old","ack_policy":"explicit"}}`), 10*time.Second)
	must(t, err)
	if !strings.Contains(string(older.Data), `"name":"old"`) {
		t.Errorf("an older client is answered %s", older.Data)
	}
	old, err := nc.JetStream()
	must(t, err)
	pushed, err := old.SubscribeSync("events.normalized.entropy.>", nats.OrderedConsumer())
	must(t, err)
	inOrder("pushed", func() (string, string) {
		m, err := pushed.NextMsg(10 * time.Second)
		must(t, err)
		return m.Subject, m.Header.Get(nats.MsgIdHdr)
	})
}

// proves A-3: a push consumer can deliver only into its creator's NATS account. Otherwise a reader could have stored
// events delivered to a subject where they would pass for executors' reports or action requests.
func TestConsumersDeliverToTheirMaker(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Listen: loopback, Users: users})
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 20, 20))
	nc := visit(t, b, users, "eve", RoleReader)
	js, err := jetstream.New(nc)
	must(t, err)
	for _, to := range []string{"actions.result.good", "actions.requested", "_INBOX_control.x", "_INBOX_other.x", "consumers.make.x.EVENTS", "$JS.API.STREAM.DELETE.EVENTS"} {
		if _, err := js.CreatePushConsumer(t.Context(), StreamEvents, jetstream.ConsumerConfig{DeliverSubject: to}); err == nil || !strings.Contains(err.Error(), "must deliver to an inbox") {
			t.Errorf("a consumer that delivers to %s: %v", to, err)
		}
	}
	// The same holds for other spellings of deliver_subject and for duplicate keys.
	for _, config := range []string{`"config":{"Deliver_Subject":"actions.result.good"}`, `"Config":{"deliver_subject":"actions.result.good"},"config":{}`,
		`"config":{"deliver_subject":"_INBOX.x","DELIVER_SUBJECT":"actions.result.good"}`, `"config":{}}{"config":{"deliver_subject":"actions.result.good"}`} {
		m, err := nc.Request("$JS.API.CONSUMER.CREATE.EVENTS", []byte(`{"stream_name":"EVENTS",`+config+`}`), 10*time.Second)
		must(t, err)
		if !strings.Contains(string(m.Data), `"error"`) && strings.Contains(string(m.Data), "actions.result.good") {
			t.Errorf("%s makes %s", config, m.Data)
		}
	}
	// A response to a request with a forged reply subject also stays in the account.
	for _, subject := range []string{"$JS.API.STREAM.MSG.GET.EVENTS", "$JS.API.DIRECT.GET.EVENTS"} {
		must(t, nc.PublishRequest(subject, "actions.result.good", []byte(`{"seq":3}`)))
	}
	must(t, nc.FlushTimeout(10*time.Second))
	s, err := b.js.Stream(t.Context(), StreamEvents)
	must(t, err)
	for c := range s.ListConsumers(t.Context()).Info() {
		if to := c.Config.DeliverSubject; to != "" && !strings.HasPrefix(to, subjectDelivered+".eve.") {
			t.Errorf("a consumer delivers to %s", to)
		}
	}
	if all := stored(t, b, StreamReportsResult); len(all) != 0 {
		t.Errorf("%d forged results are stored", len(all))
	}
}

// proves A-2: the subject on which a request arrives identifies its producer, regardless of the content. A producer
// does not receive messages meant for another.
func TestProducersAreKnown(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Listen: loopback, Users: users})
	ann, bob := visit(t, b, users, "ann", RoleProducer), visit(t, b, users, "bob", RoleProducer)
	if _, err := ann.Request(SubjectRequested, []byte("from ann"), 10*time.Second); err != nil {
		t.Fatal(err)
	}
	for _, forged := range []string{"actions.asked.bob", "actions.requested.restart"} {
		must(t, ann.Publish(forged, []byte("forged")))
	}
	must(t, ann.FlushTimeout(10*time.Second))
	all := stored(t, b, StreamRequested)
	if len(all) != 1 || all[0].Subject != "actions.asked.ann" || len(stored(t, b, StreamOrders)) != 0 {
		t.Fatalf("stored are %d requests, the first on %s", len(all), all[0].Subject)
	}
	hears := func(nc *nats.Conn) *nats.Subscription {
		sub, err := nc.SubscribeSync(SubjectProgress)
		must(t, err)
		must(t, nc.FlushTimeout(10*time.Second))
		return sub
	}
	anns, bobs := hears(ann), hears(bob)
	must(t, b.Tell(SubjectTold+".bob.progress", []byte("for bob")))
	must(t, b.Tell(SubjectTold+".ann.progress", []byte("for ann")))
	for sub, want := range map[*nats.Subscription]string{anns: "for ann", bobs: "for bob"} {
		m, err := sub.NextMsg(10 * time.Second)
		must(t, err)
		if string(m.Data) != want || m.Subject != SubjectProgress {
			t.Errorf("got %q on %s, want %q", m.Data, m.Subject, want)
		}
	}
}
