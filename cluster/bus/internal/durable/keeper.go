// Package durable preserves the embedded NATS server's durable consumers when a failover or restore loses its
// streams.
//
// A file holds each consumer's configuration and its bookmark: the ID of the event up to which it has acknowledged
// everything. Sequence numbers cannot be used, because they change when a stream is refilled. On a new stream, the
// consumer is recreated immediately but held (paused), so that its clients find it and wait. When the stream is
// refilled, the consumer resumes after its bookmark.
package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Config configures a [Keeper]. All fields are required.
type Config struct {
	File      string
	JetStream jetstream.JetStream
	Streams   []string // streams whose consumers are preserved
	// Refilled reports whether all earlier events have been republished to a recreated stream.
	Refilled func(*jetstream.StreamInfo) bool
	// EventID returns a message's ID if the message would be republished after the loss of its stream, and "" otherwise.
	EventID func(*jetstream.RawStreamMsg) string
	// Barrier blocks until the standby, if there is one, has replicated the file.
	Barrier func(context.Context) error
	Logger  *slog.Logger
}

// Keeper saves and restores durable consumers, which it identifies by the key STREAM.NAME. It is safe for
// concurrent use.
type Keeper struct {
	cfg Config

	mu      sync.Mutex // also serializes the changes of consumers on the server
	records map[string]*record
	saved   []byte // the content of the file
}

// record describes a consumer.
type record struct {
	Config   server.ConsumerConfig `json:"config"` // the configuration that clients see
	Bookmark string                `json:"bookmark,omitempty"`
	// StreamCreated is the creation time of the consumer's stream. If the consumer is missing and this time has
	// changed, it was lost with its stream and must be recreated. Otherwise it expired or was deleted.
	StreamCreated time.Time `json:"stream_created"`

	live  server.ConsumerConfig // the actual configuration on the server
	floor uint64                // the sequence at which the bookmark was last looked up
}

// saveInterval is how often bookmarks are saved. If a stream is lost, events acknowledged since the last save are
// redelivered.
const saveInterval = time.Second

// Open returns a Keeper with the consumers saved in the configured file. If the file is unreadable, the keeper starts
// with the consumers that exist on the server.
func Open(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, records: make(map[string]*record)}
	var stored map[string]record
	if found, err := atomicfile.ReadJSON(cfg.File, &stored); found && err != nil {
		cfg.Logger.Error("cannot read the list of durable NATS consumers; clients must recreate those that the server lacks", "file", cfg.File, "error", err)
		return k
	}
	for key, r := range stored {
		k.records[key] = &r
	}
	k.saved, _ = json.Marshal(k.records) // cannot fail: the records were just decoded from JSON
	return k
}

// Recover recreates the consumers that were lost with their streams, and records the server's consumers that are not in
// the file yet.
func (k *Keeper) Recover(ctx context.Context) error {
	keys := k.keys()
	for _, name := range k.cfg.Streams {
		stream, err := k.cfg.JetStream.Stream(ctx, name)
		if err != nil {
			return err
		}
		consumers := stream.ConsumerNames(ctx)
		for consumer := range consumers.Name() {
			keys = append(keys, name+"."+consumer)
		}
		if err := consumers.Err(); err != nil {
			return err
		}
	}
	slices.Sort(keys)
	return k.refreshAll(ctx, slices.Compact(keys))
}

// Run periodically saves each consumer's position, and resumes the paused consumers whose streams are complete again,
// until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	for failing := false; retry.Sleep(ctx, saveInterval) == nil; {
		err := k.refreshAll(ctx, k.keys())
		for _, stream := range k.cfg.Streams {
			err = errors.Join(err, k.resumeAll(ctx, stream))
		}
		if err != nil && !failing && ctx.Err() == nil {
			k.cfg.Logger.Warn("cannot save or resume the durable NATS consumers; retrying", "error", err)
		}
		failing = err != nil
	}
}

func (k *Keeper) keys() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Keys(k.records))
}

func (k *Keeper) locked(f func() error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return f()
}

func (k *Keeper) refreshAll(ctx context.Context, keys []string) (err error) {
	for _, key := range keys {
		if failed := k.locked(func() error { return k.refresh(ctx, key) }); failed != nil {
			err = fmt.Errorf("consumer %s: %w", key, failed)
		}
	}
	return errors.Join(err, k.locked(k.save))
}

// refresh reconciles a consumer's record with the server. The caller holds the lock.
func (k *Keeper) refresh(ctx context.Context, key string) error {
	// Query the consumer before the stream, so that a stream that is replaced in between is noticed below.
	info, err := k.call(ctx, "INFO."+key, nil)
	missing := server.IsNatsErr(err, server.JSConsumerNotFoundErr)
	if err != nil && !missing {
		return err
	}
	name, _, _ := strings.Cut(key, ".")
	stream, err := k.cfg.JetStream.Stream(ctx, name)
	if err != nil {
		return err
	}
	r, created := k.records[key], stream.CachedInfo().Created
	switch {
	case missing && r != nil && !r.StreamCreated.Equal(created):
		if info, err = k.recreate(ctx, name, r); err != nil {
			return err
		}
	case missing, info.Config.Durable == "", info.Config.InactiveThreshold == 0: // only the control plane's own consumers have no expiry
		delete(k.records, key)
		return nil
	case info.TimeStamp.Before(created) && r != nil && !r.StreamCreated.Equal(created):
		return errors.New("its stream was just replaced")
	case r == nil:
		r = &record{Config: *info.Config}
		k.records[key] = r
	}
	r.StreamCreated, r.live, r.Config = created, *info.Config, withStartOf(*info.Config, &r.Config)
	return k.moveBookmark(ctx, stream, r, info)
}

// save writes the file if it has changed. The caller holds the lock.
func (k *Keeper) save() error {
	b, err := json.Marshal(k.records)
	if err != nil || bytes.Equal(b, k.saved) {
		return err
	}
	if err := atomicfile.Write(k.cfg.File, b, 0o600); err != nil {
		return err
	}
	k.saved = b
	return nil
}
