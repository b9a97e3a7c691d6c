package bus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
)

// The subjects. A bare one is the control plane's word, or the producers' wish; one
// with a suffix is addressed.
const (
	SubjectRequested  = "actions.requested" // .<command>: what is issued to its executors
	SubjectProgress   = "actions.progress"  // .<executor>: what it reports
	SubjectResult     = "actions.result"    // .<executor>: what it reports
	SubjectVerdict    = "actions.verdict"   // .<executor>: what it is answered
	SubjectDeadLetter = "actions.dlq"
	SubjectNormalized = "events.normalized" // and below: events from outside; below .entropy: our own

	SubjectEntropy = "entropy" // .<deviation, recovered, …>.<kind>: what the analyzer finds

	ownToken      = "entropy"
	subjectEvents = SubjectNormalized + "." + ownToken // .<kind>
)

// The streams.
const (
	StreamRequested       = "ACTIONS_REQUESTED"
	StreamOrders          = "ACTIONS_ORDERS"
	StreamReportsProgress = "ACTIONS_REPORTS_PROGRESS"
	StreamReportsResult   = "ACTIONS_REPORTS_RESULT"
	StreamProgress        = "ACTIONS_PROGRESS"
	StreamResult          = "ACTIONS_RESULT"
	StreamDeadLetters     = "ACTIONS_DLQ"
	StreamEvents          = "EVENTS"
	StreamEventsIn        = "EVENTS_IN"
	StreamEntropy         = "ENTROPY"
)

// rebuilding is the metadata of a new stream that is not yet refilled from the journal or
// the ledger.
const rebuilding = "entropy_rebuilding"

// stream is a stream as it should be.
type stream struct {
	name     string
	subjects []string
	share    int64 // of MaxStore, in percent
	age      time.Duration
	window   time.Duration // within which a message ID is remembered
	synced   bool          // an acknowledged message survives power loss
	again    bool          // what is lost is published again when the embedded server starts: synced on an external one only
	full     jetstream.DiscardPolicy
	work     bool // a message is gone once it is acknowledged
	facts    bool // from the journal: rebuilt by the outbox
	open     bool // read by anybody
}

const day = 24 * time.Hour

// streamTable lists the streams. What nobody keeps elsewhere is synced and refuses
// more when it is full; what somebody does, the journal or an executor that waits
// for its verdict, makes room for newer.
func streamTable(sources []string) []stream {
	one := func(s string) []string { return []string{s} }
	return []stream{
		{name: StreamRequested, subjects: []string{SubjectRequested, SubjectAsked + ".*"},
			share: 15, age: 7 * day, window: 10 * time.Minute, synced: true, full: jetstream.DiscardNew},
		{name: StreamOrders, subjects: one(SubjectRequested + ".*"), share: 15, age: 31 * day,
			window: 10 * time.Minute, synced: true, again: true, full: jetstream.DiscardNew, work: true},
		{name: StreamReportsProgress, subjects: one(SubjectProgress + ".*"), share: 5, age: day, window: 2 * time.Minute},
		{name: StreamReportsResult, subjects: one(SubjectResult + ".*"), share: 15, age: 7 * day, window: 10 * time.Minute, synced: true},
		{name: StreamProgress, subjects: one(SubjectProgress), share: 4, age: 7 * day, window: factWindow, facts: true, open: true},
		{name: StreamResult, subjects: one(SubjectResult), share: 8, age: 30 * day, window: factWindow, synced: true, facts: true, open: true},
		{name: StreamDeadLetters, subjects: one(SubjectDeadLetter), share: 8, age: 30 * day, window: 10 * time.Minute, synced: true, facts: true, open: true},
		{name: StreamEvents, subjects: one(subjectEvents + ".>"), share: 18, age: 30 * day, window: factWindow, facts: true, open: true},
		{name: StreamEntropy, subjects: one(SubjectEntropy + ".>"), share: 2, age: 30 * day, window: 10 * time.Minute, synced: true, open: true},
		{name: StreamEventsIn, subjects: sourceSubjects(sources), share: 10, age: 7 * day, window: 10 * time.Minute, synced: true, full: jetstream.DiscardNew},
	}
}

// sourceSubjects are where events from outside come in.
func sourceSubjects(sources []string) []string {
	in := []string{SubjectNormalized, SubjectNormalized + ".*"} // not below: that would be ours too
	for _, s := range sources {
		in = append(in, SubjectNormalized+"."+s+".>")
	}
	return in
}

// factWindow is short, as remembering IDs costs memory at the rate of a rebuild: the
// sink keeps duplicates out by the stream's last sequence.
const factWindow = 250 * time.Millisecond

// The API levels of servers that the bus makes use of.
const (
	levelTTL   = 1 // 2.11: a message may have its own time to live
	levelBatch = 2 // 2.12: batches that are stored whole or not at all, and streams that are not synced
)

func (b *Bus) streamConfig(s stream) jetstream.StreamConfig {
	c := jetstream.StreamConfig{
		Name: s.name, Subjects: s.subjects, Storage: jetstream.FileStorage, Replicas: int(b.replicas.Load()),
		MaxAge: s.age, MaxBytes: b.room.Load() / 100 * s.share, MaxMsgSize: -1, Discard: s.full, Duplicates: s.window,
		AllowDirect: s.open, Metadata: map[string]string{},
	}
	if s.facts && s.name != StreamEvents { // compressing every job's events costs too much CPU time
		c.Compression = jetstream.S2Compression
	}
	if s.work {
		c.Retention = jetstream.WorkQueuePolicy
		c.AllowMsgTTL = b.level.Load() >= levelTTL
	}
	switch {
	case b.level.Load() < levelBatch:
	case s.synced && !(s.again && b.embedded != nil):
		c.AllowAtomicPublish = true
	case b.replicas.Load() == 1:
		c.PersistMode = jetstream.AsyncPersistMode
	}
	return c
}

// ensure makes the streams and the commands' consumers that are missing. It is
// idempotent, and one at a time.
func (b *Bus) ensure(ctx context.Context) error {
	b.ensuring.Lock()
	defer b.ensuring.Unlock()
	var reported time.Time // until then, a refusal may be due to the probe
	if fits, err := b.probeRoom(ctx); err != nil {
		return err
	} else if fits {
		reported = time.Now().Add(reportWait)
	}
	for again := true; again; {
		again = false
		for _, s := range streamTable(b.cfg.Sources) {
			made, err := b.ensureStream(ctx, s)
			b.fresh = b.fresh || made && s.facts // a request that timed out may have succeeded
			if again = err != nil && (awaitReport(ctx, err, reported) || b.askLess(err)); again {
				break
			}
			if err != nil {
				return fmt.Errorf("stream %s: %w", s.name, err)
			}
		}
	}
	b.lonely = time.Time{}
	b.mu.Lock()
	commands := maps.Clone(b.commands)
	b.mu.Unlock()
	for c := range commands {
		if err := b.ensureCommand(ctx, c); err != nil {
			return err
		}
	}
	if b.fresh {
		b.fresh = false
		go b.cfg.Rebuild()
	}
	return nil
}

func (b *Bus) ensureStream(ctx context.Context, s stream) (made bool, err error) {
	want := b.streamConfig(s)
	have, err := b.js.Stream(ctx, s.name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		if s.open {
			want.Metadata[rebuilding], want.FirstSeq = "yes", b.firstSeq()
		}
		_, err = b.js.CreateStream(ctx, want)
		return true, err
	}
	if err != nil {
		return false, err
	}
	old := have.CachedInfo().Config
	want.Metadata, want.FirstSeq = old.Metadata, old.FirstSeq
	if b.embedded == nil && !b.cfg.exactStore {
		want.MaxBytes = min(want.MaxBytes, old.MaxBytes) // what there was room for
	}
	if b.cfg.Replicas == 0 || old.PersistMode == jetstream.AsyncPersistMode { // that cannot have several
		want.Replicas = old.Replicas // an operator's choice, once it is there
	}
	if b.embedded == nil && b.cfg.Replicas > want.Replicas {
		b.cfg.Logger.Warn("NATS cannot add replicas to this stream; delete it and restart the control plane to get them", "stream", s.name, "replicas", want.Replicas)
	}
	want.PersistMode = old.PersistMode // cannot be changed
	want.AllowAtomicPublish = old.AllowAtomicPublish || want.AllowAtomicPublish && old.PersistMode == want.PersistMode
	if _, err = b.js.UpdateStream(ctx, want); err != nil && ctx.Err() == nil && b.nc.IsConnected() {
		b.cfg.Logger.Warn("cannot update a stream's configuration; leaving it unchanged", "stream", s.name, "error", err)
		return false, nil
	}
	return false, err
}

// seqsPerGeneration is more than a stream holds between two failovers. Sequences stay exact in
// JavaScript for 90,000 generations.
const seqsPerGeneration = 100_000_000_000

// firstSeq returns where a new stream starts; 0 is the server's default. After a failover or
// restore it is above the old stream's sequences, so that a late acknowledgment matches no other
// event, and a client that resumes at a sequence skips none.
func (b *Bus) firstSeq() uint64 { return entropy.Generation(b.cfg.Journal.Epoch) * seqsPerGeneration }

// markRefilled removes the mark rebuilding from a stream.
func (b *Bus) markRefilled(ctx context.Context, name string) error {
	conf, _, err := b.streamConfigured(ctx, name)
	if err != nil {
		return busError("look up the stream "+name, err)
	}
	delete(conf.Metadata, rebuilding)
	_, err = b.js.UpdateStream(ctx, conf)
	return busError("update the stream "+name, err)
}

// CommandConsumer returns the name of the consumer that the executors of a command
// share.
func CommandConsumer(command string) string { return "exec-" + command }

// ackWait is how long a message may be worked on before it is delivered again.
const ackWait = 30 * time.Second

// EnsureCommand makes the consumer that the executors of a command share, if it is
// not there. It comes back by itself with a server whose store was wiped.
func (b *Bus) EnsureCommand(ctx context.Context, command string) error {
	if !tokenPattern().MatchString(strings.TrimSuffix(command, ownSuffix)) {
		return invalidToken("command", command)
	}
	b.mu.Lock()
	if b.starting() {
		b.commands[command] = true // ensure makes it
	}
	known := b.commands[command]
	b.mu.Unlock()
	if known {
		return nil
	}
	if err := b.ensureCommand(ctx, command); err != nil {
		return err
	}
	b.mu.Lock()
	b.commands[command] = true
	b.mu.Unlock()
	return nil
}

func (b *Bus) ensureCommand(ctx context.Context, command string) error {
	_, err := b.js.CreateOrUpdateConsumer(ctx, StreamOrders, jetstream.ConsumerConfig{
		Durable: CommandConsumer(command), FilterSubject: SubjectRequested + "." + command,
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: -1, MaxAckPending: 1024,
	})
	if err != nil {
		return busError("create the consumer for the command "+command, err)
	}
	return nil
}

// streamConfigured returns a stream's configuration as it is.
func (b *Bus) streamConfigured(ctx context.Context, name string) (jetstream.StreamConfig, jetstream.StreamState, error) {
	s, err := b.js.Stream(ctx, name)
	if err != nil {
		return jetstream.StreamConfig{}, jetstream.StreamState{}, err
	}
	info := s.CachedInfo()
	return info.Config, info.State, nil
}
