package bus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy/api/core"
)

// The NATS subjects. A bare subject carries the control plane's events or producers' requests. The comments below show
// the suffix that may be appended, and what the longer subject carries.
const (
	SubjectRequested  = "actions.requested" // .<command>: orders for the command's executors
	SubjectProgress   = "actions.progress"  // .<executor>: the executor's progress reports
	SubjectResult     = "actions.result"    // .<executor>: the executor's results
	SubjectVerdict    = "actions.verdict"   // .<executor>: replies to the executor's reports
	SubjectDeadLetter = "actions.dlq"
	SubjectNormalized = "events.normalized" // prefix of external events; Entropy's own are under .entropy

	SubjectEntropy = "entropy" // .<deviation, recovered, …>.<kind>: the analyzer's findings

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

// rebuilding is the metadata key that marks a new stream until it is refilled from the journal or the ledger.
const rebuilding = "entropy_rebuilding"

// stream is the desired configuration of a stream.
type stream struct {
	name        string
	subjects    []string
	share       int64 // the stream's share of MaxStore, in percent
	age         time.Duration
	window      time.Duration // deduplication window
	synced      bool          // an acknowledged message survives power loss
	republished bool          // messages are resent when the embedded server starts, so only an external one must sync them
	full        jetstream.DiscardPolicy
	work        bool // work queue: acknowledged messages are deleted
	facts       bool // holds journal events, which are republished if the stream is lost
	open        bool // accessible to readers
}

const day = 24 * time.Hour

// streamTable lists the streams. A stream that holds the only copy of its messages is synced to disk, and rejects new
// messages when full. The others drop their oldest messages, which can be sent again: events are republished from the
// journal, and an executor repeats a report until it gets a reply.
func streamTable(sources []string) []stream {
	one := func(s string) []string { return []string{s} }
	return []stream{
		{name: StreamRequested, subjects: []string{SubjectRequested, SubjectAsked + ".*"},
			share: 15, age: 7 * day, window: 10 * time.Minute, synced: true, full: jetstream.DiscardNew},
		{name: StreamOrders, subjects: one(SubjectRequested + ".*"), share: 15, age: 31 * day,
			window: 10 * time.Minute, synced: true, republished: true, full: jetstream.DiscardNew, work: true},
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

// sourceSubjects returns the subjects that accept external events.
func sourceSubjects(sources []string) []string {
	in := []string{SubjectNormalized, SubjectNormalized + ".*"} // not ".>", which would overlap Entropy's own subjects
	for _, s := range sources {
		in = append(in, SubjectNormalized+"."+s+".>")
	}
	return in
}

// factWindow is the deduplication window for journal events. It is short because tracking IDs while the whole journal
// is republished takes much memory. The sink prevents duplicates with the expected last sequence instead.
const factWindow = 250 * time.Millisecond

// The JetStream API levels that enable optional features.
const (
	levelTTL   = 1 // NATS 2.11: per-message TTL
	levelBatch = 2 // NATS 2.12: atomic batches and asynchronous persistence
)

func (b *Bus) streamConfig(s stream) jetstream.StreamConfig {
	c := jetstream.StreamConfig{
		Name: s.name, Subjects: s.subjects, Storage: jetstream.FileStorage, Replicas: int(b.replicas.Load()),
		MaxAge: s.age, MaxBytes: b.storeLimit.Load() / 100 * s.share, MaxMsgSize: -1, Discard: s.full, Duplicates: s.window,
		AllowDirect: s.open, Metadata: map[string]string{},
	}
	if s.facts && s.name != StreamEvents { // compressing every job's events costs too much CPU time
		c.Compression = jetstream.S2Compression
	}
	if s.name == StreamEventsIn && b.embedded != nil {
		c.Subjects, c.SubjectTransform = []string{intakePrefix + ">"}, &jetstream.SubjectTransformConfig{Source: intakePrefix + ">", Destination: ">"}
	}
	if s.work {
		c.Retention = jetstream.WorkQueuePolicy
		c.AllowMsgTTL = b.level.Load() >= levelTTL
	}
	switch {
	case b.level.Load() < levelBatch:
	case s.synced && !(s.republished && b.embedded != nil):
		c.AllowAtomicPublish = true
	case b.replicas.Load() == 1:
		c.PersistMode = jetstream.AsyncPersistMode
	}
	return c
}

// ensure creates missing streams and command consumers. It is idempotent, and calls are serialized.
func (b *Bus) ensure(ctx context.Context) error {
	b.ensuring.Lock()
	defer b.ensuring.Unlock()
	var reported time.Time // until this time, the servers may still count the space of probeRoom's temporary stream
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
			if again = err != nil && (awaitReport(ctx, err, reported) || b.reduceLimits(err)); again {
				break
			}
			if err != nil {
				return fmt.Errorf("stream %s: %w", s.name, err)
			}
		}
	}
	b.undersizedSince = time.Time{}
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
		want.MaxBytes = min(want.MaxBytes, old.MaxBytes) // keep a size that was reduced to fit
	}
	if b.cfg.Replicas == 0 || old.PersistMode == jetstream.AsyncPersistMode { // async streams cannot be replicated
		want.Replicas = old.Replicas // keep the operator's choice for an existing stream
	}
	if b.embedded == nil && b.cfg.Replicas > want.Replicas {
		b.cfg.Logger.Warn("NATS cannot add replicas to this stream; delete it and restart the control plane to get them", "stream", s.name, "replicas", want.Replicas)
	}
	want.PersistMode = old.PersistMode // cannot be changed
	// NATS does not support atomic batches on async streams.
	want.AllowAtomicPublish = old.AllowAtomicPublish || want.AllowAtomicPublish && old.PersistMode != jetstream.AsyncPersistMode
	if _, err = b.js.UpdateStream(ctx, want); err != nil && ctx.Err() == nil && b.nc.IsConnected() {
		b.cfg.Logger.Warn("cannot update a stream's configuration; leaving it unchanged", "stream", s.name, "error", err)
		return false, nil
	}
	return false, err
}

// seqsPerGeneration is how far each failover or restore advances the first sequence number of new streams. It exceeds
// the number of messages that a stream receives between two failovers. Sequence numbers still fit exactly in a
// JavaScript number after 90,000 failovers.
const seqsPerGeneration = 100_000_000_000

// firstSeq returns the first sequence number of a new stream; 0 selects the server's default. After a failover or
// restore it is above the old stream's sequences, so that a late acknowledgment matches no other event, and a client
// that resumes at a sequence skips none.
func (b *Bus) firstSeq() uint64 { return core.Generation(b.cfg.Journal.Epoch) * seqsPerGeneration }

// markRefilled removes the rebuilding marker from a stream's metadata.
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

// EnsureCommand creates the consumer that a command's executors share, if it is missing. The bus recreates it
// automatically if the server's store is wiped.
func (b *Bus) EnsureCommand(ctx context.Context, command string) error {
	if !tokenPattern().MatchString(strings.TrimSuffix(command, ownSuffix)) {
		return invalidToken("command", command)
	}
	b.mu.Lock()
	if b.starting() {
		b.commands[command] = true // Bus.ensure creates the consumer after startup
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

// streamConfigured returns a stream's current configuration and state.
func (b *Bus) streamConfigured(ctx context.Context, name string) (jetstream.StreamConfig, jetstream.StreamState, error) {
	s, err := b.js.Stream(ctx, name)
	if err != nil {
		return jetstream.StreamConfig{}, jetstream.StreamState{}, err
	}
	info := s.CachedInfo()
	return info.Config, info.State, nil
}
