package bus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/cloudevent"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves H-4, H-5: every event is published on its subject once, in order, with its journal position. Action events
// also go to the action subjects. Repeating a delivery adds nothing.
func TestSinkPublishesFacts(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	s := NewSink(b, epoch(1))
	last, err := s.Last(t.Context())
	must(t, err)
	if last != (entropy.Position{}) {
		t.Fatalf("an empty bus is at %v", last)
	}
	must(t, relay(t.Context(), s, 600, 256))
	must(t, s.Deliver(t.Context(), facts(1, 50)))
	must(t, NewSink(b, epoch(1)).Deliver(t.Context(), facts(500, 600)))
	wantInOrder(t, b, 600)
	count := map[string]int{}
	for _, stream := range factStreams {
		prev := uint64(0)
		for _, m := range stored(t, b, stream) {
			count[m.Subject]++
			var e entropy.Event
			must(t, json.Unmarshal(m.Data, &e))
			if got := m.Header.Get(headerPosition); got != (entropy.Position{Epoch: 1, Seq: e.Seq}).String() || e.Seq <= prev {
				t.Fatalf("%s: position %s after %d, seq %d", stream, got, prev, e.Seq)
			}
			prev = e.Seq
			envelope, err := cloudevent.Envelope(m.Header, m.Data)
			must(t, err)
			if !bytes.Equal(envelope, m.Data) || m.Header.Get("ce-id") != e.ID || m.Header.Get("ce-type") != "io.entropy."+e.Type {
				t.Fatalf("%s, headers %v", envelope, m.Header)
			}
		}
	}
	want := map[string]int{"events.normalized.entropy.job": 300, "events.normalized.entropy.action": 300, "actions.progress": 200, "actions.result": 100}
	for subject, n := range want {
		if count[subject] != n {
			t.Errorf("%s has %d messages, want %d", subject, count[subject], n)
		}
	}
	if len(count) != len(want) {
		t.Errorf("messages are on %v", count)
	}
	if last, err = NewSink(b, epoch(1)).Last(t.Context()); err != nil || last != (entropy.Position{Epoch: 1, Seq: 600}) {
		t.Errorf("the bus is at %v, %v", last, err)
	}
}

// proves H-4: the server rejects a second publisher that is unaware of the first, so no event is stored out of order.
func TestSinkFencesASecondPublisher(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	one, two := NewSink(b, epoch(1)), NewSink(b, epoch(1))
	must(t, one.Deliver(t.Context(), facts(1, 10)))
	if _, err := two.Last(t.Context()); err != nil {
		t.Fatal(err)
	}
	must(t, one.Deliver(t.Context(), facts(11, 20)))
	if err := two.Deliver(t.Context(), facts(15, 30)); err == nil {
		t.Fatal("a publisher that had missed something was not refused")
	}
	must(t, relay(t.Context(), two, 30, 10))
	wantInOrder(t, b, 30)
}

// proves H-4: if the server's directory is deleted while the server runs, every event is republished once, in order.
func TestWipedStoreIsRebuilt(t *testing.T) {
	t.Parallel()
	rebuild := make(chan struct{}, 16)
	dir := t.TempDir() + "/nats"
	b := start(t, Config{Dir: dir, Rebuild: func() { rebuild <- struct{}{} }})
	receive(t, "the first streams", rebuild)
	must(t, b.EnsureCommand(t.Context(), "restart"))
	s := NewSink(b, epoch(1))
	must(t, relay(t.Context(), s, 400, 100))
	must(t, os.Rename(dir, dir+".gone")) // RemoveAll would race with the server, which creates the directory again
	receive(t, "streams made anew", rebuild)
	must(t, relay(t.Context(), s, 700, 100))
	wantInOrder(t, b, 700)
	if n := len(stored(t, b, StreamResult)); n != 117 {
		t.Errorf("%d results are there, want 117", n)
	}
	if _, err := b.js.Consumer(t.Context(), StreamOrders, CommandConsumer("restart")); err != nil {
		t.Errorf("the consumer of a command: %v", err)
	}
}

// proves H-4: if one stream is deleted and the process that refills it dies halfway, the next process republishes the
// missing events without duplicating the others.
func TestOneStreamIsRebuilt(t *testing.T) {
	t.Parallel()
	b := start(t, Config{watchEvery: time.Hour}) // the health check would take a slow deletion for damage, and restart the server
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 600, 100))
	must(t, b.js.DeleteStream(t.Context(), StreamResult))
	must(t, b.ensure(t.Context()))
	s := NewSink(b, epoch(1))
	if last, err := s.Last(t.Context()); err != nil || last.Seq != 0 {
		t.Fatalf("a stream is missing, and the bus is at %v, %v", last, err)
	}
	must(t, s.Deliver(t.Context(), facts(1, 100))) // this sink stops partway through the refill
	again := NewSink(b, epoch(1))
	if last, err := again.Last(t.Context()); err != nil || last.Seq != 0 {
		t.Fatalf("half a stream is missing, and the bus is at %v, %v", last, err)
	}
	must(t, relay(t.Context(), again, 600, 100))
	wantInOrder(t, b, 600)
	if n := len(stored(t, b, StreamResult)); n != 100 {
		t.Errorf("%d results are there, want 100", n)
	}
	if last, err := NewSink(b, epoch(1)).Last(t.Context()); err != nil || last.Seq != 600 {
		t.Errorf("the bus is at %v, %v", last, err)
	}
}

// epoch is a fake journal History that contains every position of one epoch and no others.
type epoch uint64

func (e epoch) Epoch() uint64                      { return uint64(e) }
func (e epoch) Contains(pos entropy.Position) bool { return pos.Epoch == uint64(e) }

// proves H-4: a position is (epoch, seq), so events of another epoch are not mistaken for events of the current one.
func TestAnotherEpoch(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 100, 100))
	s := NewSink(b, epoch(2))
	last, err := s.Last(t.Context())
	must(t, err)
	if last != (entropy.Position{Epoch: 1, Seq: 100}) {
		t.Fatalf("the bus is at %v", last)
	}
	must(t, s.Reset(t.Context()))
	if _, err := s.Last(t.Context()); entropy.ErrorCode(err) != entropy.CodeUnknown {
		t.Fatalf("an emptied bus: %v", err)
	}
	// The server treats the reused IDs as duplicates until its deduplication window has passed.
	eventuallySlow(t, "the new history is taken", func() bool { return s.Deliver(t.Context(), facts(1, 40)) == nil })
	wantInOrder(t, b, 40)
}

// proves H-4: delivery fails while the server is down, and resumes after the last stored event once the server is back.
func TestSinkOverARestart(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	b := start(t, Config{})
	s := NewSink(b, epoch(1))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- relay(ctx, s, 3000, 100) }()
	for range 3 {
		must(t, b.embedded.restart())
		eventually(t, "the bus is back", func() bool { return b.nc.IsConnected() })
	}
	must(t, receive(t, "the relay", done))
	wantInOrder(t, b, 3000)
}

// proves A-1: an event that exceeds the message size limit is published without its attrs and does not block later events.
func TestLargeEvent(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	events := facts(1, 3)
	events[1].Attrs = json.RawMessage(`{"result":"` + strings.Repeat("x", 2<<20) + `"}`)
	must(t, NewSink(b, epoch(1)).Deliver(t.Context(), events))
	wantInOrder(t, b, 3)
	var e entropy.Event
	must(t, json.Unmarshal(stored(t, b, StreamEvents)[1].Data, &e))
	if !strings.Contains(string(e.Attrs), "larger than a message") {
		t.Errorf("attrs are %.100s", e.Attrs)
	}
}

// proves H-5: a crafted entity ID cannot redirect an event to another subject.
func TestEventSubject(t *testing.T) {
	for entity, want := range map[string]string{
		"job:x": "events.normalized.entropy.job", "a.b:x": "events.normalized.entropy.other", ">:x": "events.normalized.entropy.other",
		"*": "events.normalized.entropy.other", "": "events.normalized.entropy.other", "job x:y": "events.normalized.entropy.other", "job:a.b.>": "events.normalized.entropy.job",
	} {
		if got := eventSubject(&entropy.Event{EntityID: entity}); got != want {
			t.Errorf("%q goes on %s, want %s", entity, got, want)
		}
	}
}

// proves A-4: journal events about dead letters are also published on actions.dlq.
func TestDeadLettersAsJournaled(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	events := facts(1, 3)
	events[0].Type, events[0].EntityID = "deadletter.added", "deadletter:x"
	s := NewSink(b, epoch(1))
	must(t, s.Deliver(t.Context(), events))
	must(t, s.Deliver(t.Context(), events))
	if all := stored(t, b, StreamDeadLetters); len(all) != 1 || all[0].Header.Get("ce-type") != "io.entropy.deadletter.added" {
		t.Errorf("%d dead letters are there", len(all))
	}
}

// BenchmarkRelay measures how many journal events per second the sink publishes to the embedded server. The baseline
// publishes the same bytes without the sink.
func BenchmarkRelay(b *testing.B) {
	const n = 256
	for _, jobs := range []bool{true, false} { // actions cost more, because their final event also goes to a stream that syncs to disk
		b.Run(map[bool]string{true: "jobs", false: "half actions"}[jobs], func(b *testing.B) {
			s := NewSink(start(b, Config{}), epoch(1))
			seq := uint64(1)
			for b.Loop() {
				events := facts(seq, seq+n-1)
				for i := range events {
					if jobs {
						events[i].EntityID, events[i].Type = "job:x", "job.submitted"
					}
				}
				if err := s.Deliver(b.Context(), events); err != nil {
					b.Fatal(err)
				}
				seq += n
			}
			b.ReportMetric(float64(b.N)*n/b.Elapsed().Seconds(), "events/s")
		})
	}
	b.Run("raw", func(b *testing.B) {
		bus := start(b, Config{})
		data, err := json.Marshal(&facts(1, 1)[0])
		must(b, err)
		for b.Loop() {
			futures := make([]interface{ Err() <-chan error }, 0, n)
			for range n {
				f, err := bus.js.PublishAsync("events.normalized.entropy.job", data)
				must(b, err)
				futures = append(futures, f)
			}
			<-bus.js.PublishAsyncComplete()
			for _, f := range futures {
				select {
				case err := <-f.Err():
					b.Fatal(err)
				default:
				}
			}
		}
		b.ReportMetric(float64(b.N)*n/b.Elapsed().Seconds(), "events/s")
	})
}

// BenchmarkSynced measures publishing to a stream that syncs to disk before it acknowledges. The baseline is raw
// JetStream on the same server.
func BenchmarkSynced(b *testing.B) {
	data := make([]byte, 500)
	b.Run("publish", func(b *testing.B) {
		bus := start(b, Config{})
		for i := 0; b.Loop(); i++ {
			must(b, bus.Publish(b.Context(), SubjectRequested, fmt.Sprint(i), data))
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msg/s")
	})
	b.Run("raw", func(b *testing.B) {
		bus := start(b, Config{})
		for b.Loop() {
			_, err := bus.js.Publish(b.Context(), SubjectRequested, data)
			must(b, err)
		}
		b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msg/s")
	})
	b.Run("batch", func(b *testing.B) {
		const n = 100
		bus := start(b, Config{})
		for i := 0; b.Loop(); i++ {
			batch := make([]Message, n)
			for k := range batch {
				batch[k] = Message{Subject: SubjectRequested, ID: fmt.Sprint(i, k), Data: data}
			}
			must(b, bus.PublishBatch(b.Context(), batch))
		}
		b.ReportMetric(float64(b.N)*n/b.Elapsed().Seconds(), "msg/s")
	})
}

// proves A-2: an executor's progress update is published after the journal events that preceded it. Only an action's
// latest update is published, and it is dropped if the action has a newer event.
func TestWordsOnTheWay(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	s := NewSink(b, epoch(1))
	must(t, s.Deliver(t.Context(), facts(1, 6)))
	say := func(seq uint64, action, word string) {
		s.Say(entropy.Event{ID: word, TS: time.Now(), Type: actions.ActionProgressType, EntityID: "action:" + action, Schema: 1}, seq)
	}
	say(8, "a4", "sooner")
	say(8, "a4", "soon")
	say(8, "a10", "late")
	must(t, s.Deliver(t.Context(), facts(7, 12)))
	say(12, "a12", "quiet")
	var ids []string
	eventually(t, "the words are there", func() bool {
		ids = nil
		for _, m := range stored(t, b, StreamProgress) {
			var e entropy.Event
			must(t, json.Unmarshal(m.Data, &e))
			ids = append(ids, e.ID)
		}
		return slices.Contains(ids, "quiet")
	})
	if want := []string{"ev-2", "ev-6", "ev-8", "ev-12", "soon", "quiet"}; !slices.Equal(ids, want) {
		t.Errorf("actions.progress has %v, want %v", ids, want)
	}
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 40, 10)) // a new sink resumes correctly after the progress updates
	wantInOrder(t, b, 40)
}

// proves H-4: a stream that is corrupt on the server's disk is recreated and refilled with every event.
func TestDamagedStream(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	dir := t.TempDir()
	b := start(t, Config{Dir: dir})
	must(t, relay(t.Context(), NewSink(b, epoch(1)), 3000, 100))
	b.Close()
	block, err := filepath.Glob(filepath.Join(dir, "jetstream", "*", "streams", StreamEvents, "msgs", "1.blk"))
	if err != nil || len(block) != 1 {
		t.Fatalf("where is the stream? %v, %v", block, err)
	}
	f, err := os.OpenFile(block[0], os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt(make([]byte, 4096), 0)
	must(t, errors.Join(err, f.Close()))
	b = start(t, Config{Dir: dir})
	must(t, relay(await.Context(t, time.Minute), NewSink(b, epoch(1)), 3200, 100))
	wantInOrder(t, b, 3200)
}

// proves H-4: an event that the server rejects in the middle of a batch leaves no gap, and the next delivery reports the reason.
func TestRefusalInTheMiddle(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	conf, _, err := b.streamConfigured(t.Context(), StreamEvents)
	must(t, err)
	conf.MaxMsgSize = 4096
	_, err = b.js.UpdateStream(t.Context(), conf)
	must(t, err)
	s, events := NewSink(b, epoch(1)), facts(1, 10)
	events[4].Attrs = json.RawMessage(`{"message":"` + strings.Repeat("x", 5000) + `"}`)
	if err := s.Deliver(t.Context(), events); err == nil {
		t.Fatal("the refusal went unnoticed")
	}
	if err := s.Deliver(t.Context(), events); entropy.ErrorCode(err) != entropy.CodeTooLarge {
		t.Errorf("the second delivery: %v", err)
	}
	wantInOrder(t, b, 4)
	must(t, s.Deliver(t.Context(), facts(1, 10)))
	wantInOrder(t, b, 10)
}

// The sink writes large batches directly to the connection as NATS protocol frames. The stored messages must equal
// those sent through the NATS client, even while the client is publishing other messages.
func TestFramedFactsAreTheSame(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	events := facts(1, 600)
	for i := range events {
		events[i].CorrelationID, events[i].Tags = "a b\r\nPUB é%", map[string]string{"k": "v"}
	}
	framed, plain := start(t, Config{}), start(t, Config{})
	told := make(chan error)
	go func() {
		var err error
		for i := 0; i < 200 && err == nil; i++ {
			err = framed.Tell("other", make([]byte, 20_000))
		}
		told <- err
	}()
	must(t, errors.Join(NewSink(framed, epoch(1)).Deliver(t.Context(), events), <-told))
	s := NewSink(plain, epoch(1))
	for few := range slices.Chunk(events, leastFramed) {
		must(t, s.Deliver(t.Context(), few))
	}
	wantInOrder(t, framed, 600)
	want := stored(t, plain, StreamEvents)
	for i, m := range stored(t, framed, StreamEvents) {
		for _, h := range []map[string][]string{m.Header, want[i].Header} {
			delete(h, "Nats-Time-Stamp")
		}
		if m.Subject != want[i].Subject || !bytes.Equal(m.Data, want[i].Data) || fmt.Sprint(m.Header) != fmt.Sprint(want[i].Header) {
			t.Fatalf("got %v\nwant %v", m.Header, want[i].Header)
		}
	}
}
