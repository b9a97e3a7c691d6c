package bus

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy/cluster/bus/internal/durable"
)

// subjectKept is the subject prefix to which the embedded server forwards a reader's requests about an existing
// consumer. It is followed by .<reader>.<INFO or DELETE>.<stream>.<consumer>.
const subjectKept = "consumers.kept"

// openStreams returns the names of the streams on which readers may have consumers.
func openStreams() (names []string) {
	for _, s := range streamTable(nil) {
		if s.open {
			names = append(names, s.name)
		}
	}
	return names
}

// keepDurables starts the [durable.Keeper] that preserves the embedded server's durable consumers. It runs until
// ctx is done.
func (b *Bus) keepDurables(ctx context.Context) error {
	b.durables = durable.Open(durable.Config{
		File:      cmp.Or(b.cfg.ConsumersFile, filepath.Join(b.cfg.Dir, "consumers.json")),
		JetStream: b.js, Streams: openStreams(), Barrier: b.cfg.Barrier, Logger: b.cfg.Logger,
		Refilled: func(s *jetstream.StreamInfo) bool { return s.Config.Metadata[rebuilding] == "" },
		EventID: func(m *jetstream.RawStreamMsg) string {
			if m.Subject == SubjectDeadLetter && m.Header.Get(headerPosition) == "" { // this dead letter is not in the journal, so it is never republished
				return ""
			}
			return m.Header.Get(headerID)
		},
	})
	requests, err := b.Subscribe(subjectKept + ".*.*.*.*")
	if err != nil {
		return err
	}
	b.working.Go(func() {
		if b.AwaitStart(ctx) {
			b.durables.Run(ctx)
		}
	})
	b.working.Go(func() {
		if err := requests.Answer(ctx, maxConcurrentCreates, b.answerKept); err != nil {
			b.cfg.Logger.Error("cannot answer readers' requests about consumers", "error", err)
		}
	})
	return nil
}

// admitClients recreates lost consumers, and then lets clients connect to the embedded server.
func (b *Bus) admitClients(ctx context.Context) {
	if err := b.durables.Recover(ctx); err != nil && ctx.Err() == nil { // the keeper tries again
		b.cfg.Logger.Warn("cannot recover the durable NATS consumers yet", "error", err)
	}
	b.embedded.auth.preparing.Load().end()
}

// throughKeeper redirects a reader's consumer INFO and DELETE requests to subjectKept, so that the [durable.Keeper]
// handles them. It returns other subject mappings unchanged.
func throughKeeper(reader string, p path) path {
	if rest, ok := strings.CutPrefix(p.there, apiConsumer); ok && p.manner == ask {
		p.there = subjectKept + "." + reader + "." + rest
	}
	return p
}

// answerKept handles a reader's consumer INFO or DELETE request, which arrives on subjectKept.
func (b *Bus) answerKept(ctx context.Context, m Message) []byte {
	tokens := strings.Split(strings.TrimPrefix(m.Subject, subjectKept+"."), ".")
	if len(tokens) != 4 || !slices.Contains(openStreams(), tokens[2]) {
		return refusedConsumer(400, "the request does not name a consumer")
	}
	reader, answer := tokens[0], b.durables.Info
	if tokens[1] == "DELETE" {
		answer = b.durables.Delete
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	reply, err := answer(ctx, tokens[2]+"."+tokens[3])
	if err != nil {
		return refusedConsumer(503, err.Error())
	}
	return withOwnInbox(reader, reply)
}
