package bus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// anyHistory is a fake journal history that contains every position.
type anyHistory struct{}

func (anyHistory) Epoch() uint64                  { return 1 }
func (anyHistory) Contains(entropy.Position) bool { return true }

// failoverLab is a test fixture with a bus that loses its stored streams and a reader that reconnects to it.
type failoverLab struct {
	*testing.T
	cfg Config
	bus *Bus
	js  jetstream.JetStream
}

func newFailoverLab(t *testing.T) *failoverLab {
	users := new(directory)
	users.set(Credential{Name: "screen", Role: RoleReader, PasswordHash: HashPassword("secret")})
	l := &failoverLab{T: t, cfg: Config{Listen: testenv.FreeAddress(t), Users: users, ConsumersFile: filepath.Join(t.TempDir(), "consumers")}}
	l.bus = start(t, l.cfg)
	nc := mustDial(t, l.bus, "screen", "secret", nats.MaxReconnects(-1), nats.ReconnectWait(time.Millisecond), nats.ReconnectJitter(0, 0))
	var err error
	l.js, err = jetstream.New(nc)
	must(t, err)
	return l
}

// failOver starts a bus with empty streams, for a journal that ends at seq.
func (l *failoverLab) failOver(seq uint64) {
	back := l.js.Conn().StatusChanged(nats.CONNECTED)
	l.bus.Close()
	l.cfg.Journal = entropy.Position{Epoch: core.NextGeneration(l.cfg.Journal.Epoch), Seq: seq}
	l.bus = start(l, l.cfg)
	receive(l, "the reader to reconnect", back)
}

func (l *failoverLab) publish(from, upto uint64) {
	must(l, NewSink(l.bus, anyHistory{}).Deliver(l.Context(), facts(from, upto)))
}

func (l *failoverLab) create(c jetstream.ConsumerConfig) jetstream.Consumer {
	l.Helper()
	consumer, err := l.js.CreateOrUpdateConsumer(l.Context(), StreamEvents, c)
	must(l, err)
	return consumer
}

func (l *failoverLab) next(c jetstream.Consumer, want int) (m jetstream.Msg) {
	l.Helper()
	await.Until(l, "a message", func() bool {
		m, _ = c.Next()
		return m != nil
	})
	if got := m.Headers().Get(headerID); got != fmt.Sprint("ev-", want) {
		l.Fatalf("%s got %s, want event %d", c.CachedInfo().Name, got, want)
	}
	return m
}

func (l *failoverLab) awaitBookmark(id string) {
	eventually(l, "the bookmark is saved", func() bool {
		b, _ := os.ReadFile(l.cfg.ConsumersFile)
		return strings.Contains(string(b), `"`+id+`"`)
	})
}

func TestEveryDeliverPolicySurvivesAFailover(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newFailoverLab(t)
	l.publish(1, 10)
	byFirstEvent := map[int]jetstream.ConsumerConfig{
		3:  {Durable: "all"},
		4:  {Durable: "filtered", FilterSubjects: []string{subjectEvents + ".action", subjectEvents + ".worker"}},
		5:  {Durable: "sequence", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 5},
		7:  {Durable: "time", DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &stored(t, l.bus, StreamEvents)[6].Time},
		9:  {Durable: "each", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: subjectEvents + ".>"},
		10: {Durable: "last", DeliverPolicy: jetstream.DeliverLastPolicy},
		11: {Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy},
	}
	for _, c := range byFirstEvent {
		l.create(c)
	}
	l.create(jetstream.ConsumerConfig{Durable: "deleted"})
	must(t, l.js.DeleteConsumer(t.Context(), StreamEvents, "deleted"))
	l.failOver(12)
	l.publish(3, 6) // events 1 and 2 were pruned from the journal, and the next failover interrupts the republishing
	for range 2 {
		l.failOver(12)
		for _, c := range byFirstEvent {
			got, err := l.js.Consumer(t.Context(), StreamEvents, c.Durable)
			if err != nil || got.CachedInfo().Config.DeliverPolicy != c.DeliverPolicy {
				t.Fatalf("before the refill, %s is %v, %v", c.Durable, got, err)
			}
			_, err = l.js.CreateConsumer(t.Context(), StreamEvents, c) // as a client does when it starts
			must(t, err)
		}
		l.publish(3, 12)
		for first, c := range byFirstEvent {
			l.next(l.create(c), first)
		}
	}
	if _, err := l.js.Consumer(t.Context(), StreamEvents, "deleted"); !errors.Is(err, jetstream.ErrConsumerNotFound) {
		t.Errorf("the deleted consumer: %v", err)
	}
	if _, err := l.js.UpdateConsumer(t.Context(), StreamEvents, jetstream.ConsumerConfig{Durable: "new"}); err == nil {
		t.Error("a change of the deliver policy was accepted")
	}
}

func TestAConsumerResumesAtItsFirstUnacknowledgedEvent(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newFailoverLab(t)
	l.publish(1, 6)
	c := l.create(jetstream.ConsumerConfig{Durable: "c"})
	var late jetstream.Msg
	for i := 1; i <= 6; i++ {
		if m := l.next(c, i); i == 4 {
			late = m
		} else {
			must(t, m.DoubleAck(t.Context()))
		}
	}
	l.awaitBookmark("ev-3")
	l.failOver(6)
	l.publish(2, 6)
	l.next(c, 4)
	l.next(c, 5) // has stream sequence 4, the same as the unacknowledged message of the old stream
	must(t, late.DoubleAck(t.Context()))
	if info, err := c.Info(t.Context()); err != nil || info.NumAckPending != 2 {
		t.Errorf("after an acknowledgment for the old stream: %+v, %v", info, err)
	}
	l.failOver(2) // simulate a restore to before the consumer's saved position, so the consumer starts over
	l.publish(1, 2)
	l.next(c, 1)
}

func TestRunningSubscribersGoOnAfterAFailover(t *testing.T) {
	t.Parallel()
	l := newFailoverLab(t)
	l.publish(1, 3)
	pulled, pushed := make(chan string, 10), make(chan string, 10)
	pulling, err := l.create(jetstream.ConsumerConfig{Durable: "pull", DeliverPolicy: jetstream.DeliverNewPolicy}).
		Consume(func(m jetstream.Msg) { pulled <- m.Headers().Get(headerID) })
	must(t, err)
	defer pulling.Stop()
	subscribe := func(nc *nats.Conn) error {
		legacy, err := nc.JetStream()
		must(t, err)
		_, err = legacy.Subscribe(subjectEvents+".>", func(m *nats.Msg) { pushed <- m.Header.Get(headerID) }, nats.Durable("push"), nats.DeliverNew())
		return err
	}
	must(t, subscribe(l.js.Conn()))
	l.failOver(4)
	l.publish(1, 4)
	if a, b := receive(t, "a pulled event", pulled), receive(t, "a pushed event", pushed); a != "ev-4" || b != "ev-4" {
		t.Fatalf("pulled %s, pushed %s", a, b)
	}
	l.js.Conn().Close()
	restarted := mustDial(t, l.bus, "screen", "secret")
	eventually(t, "the push consumer is bound again", func() bool { return subscribe(restarted) == nil })
	l.publish(5, 5)
	eventually(t, "the next event is pushed", func() bool { return receive(t, "a pushed event", pushed) == "ev-5" })
}

func TestAConsumerIsNotConfirmedWithoutTheStandby(t *testing.T) {
	t.Parallel()
	l := newFailoverLab(t)
	l.cfg.Barrier = func(context.Context) error { return errors.New("the standby is gone") }
	l.failOver(0)
	if _, err := l.js.CreateConsumer(t.Context(), StreamEvents, jetstream.ConsumerConfig{Durable: "c"}); err == nil {
		t.Error("the consumer was confirmed")
	}
}
