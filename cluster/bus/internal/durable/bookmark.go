package durable

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// heldUntil is a far-future pause deadline. It marks a recreated consumer as held, meaning that it stays paused until
// the events of its stream have been republished.
var heldUntil = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// maxLookBack limits how many messages moveBookmark scans backward to find one with an event ID.
const maxLookBack = 10_000

func (r *record) held() bool { return r.live.PauseUntil != nil && r.live.PauseUntil.Equal(heldUntil) }

// withStartOf returns c with its delivery start and pause settings copied from the other configuration.
func withStartOf(c server.ConsumerConfig, other *server.ConsumerConfig) server.ConsumerConfig {
	c.DeliverPolicy, c.OptStartSeq, c.OptStartTime, c.PauseUntil = other.DeliverPolicy, other.OptStartSeq, other.OptStartTime, other.PauseUntil
	return c
}

// recreate creates a consumer in the held (paused) state. It uses DeliverAll, the only policy under which the
// server can reset a consumer to any sequence.
func (k *Keeper) recreate(ctx context.Context, stream string, r *record) (*server.ConsumerInfo, error) {
	r.floor = 0
	config := withStartOf(r.Config, &server.ConsumerConfig{DeliverPolicy: server.DeliverAll, PauseUntil: &heldUntil})
	return k.call(ctx, "CREATE."+stream+"."+config.Durable, server.CreateConsumerRequest{Stream: stream, Config: config})
}

// moveBookmark sets r.Bookmark to the ID of the event up to which the consumer has acknowledged or skipped everything.
// If the stream is lost, the consumer resumes after that event.
func (k *Keeper) moveBookmark(ctx context.Context, stream jetstream.Stream, r *record, info *server.ConsumerInfo) error {
	floor, state := info.AckFloor.Stream, stream.CachedInfo().State
	if info.NumAckPending == 0 {
		floor = min(info.Delivered.Stream, state.LastSeq) // includes the messages that the consumer's deliver policy skipped
	}
	if r.held() || floor <= r.floor {
		return nil
	}
	for seq := floor; seq > r.floor && seq >= state.FirstSeq && floor-seq < maxLookBack; seq-- {
		id, err := k.eventAt(ctx, stream, seq)
		if err != nil {
			return err
		}
		if id != "" {
			r.Bookmark = id
			break
		}
	}
	r.floor = floor
	return nil
}

// eventAt returns the ID of the event at a sequence, or "".
func (k *Keeper) eventAt(ctx context.Context, stream jetstream.Stream, seq uint64) (string, error) {
	m, err := stream.GetMsg(ctx, seq)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	return k.cfg.EventID(m), nil
}

// heldOn returns the keys of a stream's held (paused) consumers, grouped by bookmark.
func (k *Keeper) heldOn(stream string) map[string][]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	held := make(map[string][]string)
	for key, r := range k.records {
		if r.held() && strings.HasPrefix(key, stream+".") {
			held[r.Bookmark] = append(held[r.Bookmark], key)
		}
	}
	return held
}

// resumeAll resumes a recreated stream's paused consumers, once its events have been republished. Each continues after
// its bookmark, the last event that it acknowledged. The search for those events starts at the end of the stream, where
// most are. A consumer whose bookmark was pruned or rolled back receives the whole stream.
func (k *Keeper) resumeAll(ctx context.Context, name string) error {
	held := k.heldOn(name)
	if len(held) == 0 {
		return nil
	}
	stream, err := k.cfg.JetStream.Stream(ctx, name)
	if err != nil || !k.cfg.Refilled(stream.CachedInfo()) {
		return err
	}
	info := stream.CachedInfo()
	resumeAt := func(bookmark string, seq uint64) {
		for _, key := range held[bookmark] {
			err = errors.Join(err, k.resume(ctx, key, info.Created, seq))
		}
		delete(held, bookmark)
	}
	first := max(info.State.FirstSeq, 1)
	resumeAt("", first)
	for seq := info.State.LastSeq; seq >= first && len(held) > 0; seq-- {
		id, failed := k.eventAt(ctx, stream, seq)
		if failed != nil {
			return failed
		}
		resumeAt(id, seq+1)
	}
	for bookmark := range held {
		resumeAt(bookmark, first)
	}
	return err
}

// resume moves a paused consumer to seq and unpauses it. It does nothing if the consumer or its stream has been
// replaced meanwhile.
func (k *Keeper) resume(ctx context.Context, key string, streamCreated time.Time, seq uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := k.refresh(ctx, key)
	r := k.records[key]
	if err != nil || r == nil || !r.held() || !r.StreamCreated.Equal(streamCreated) {
		return err
	}
	if _, err := k.call(ctx, "RESET."+key, server.JSApiConsumerResetRequest{Seq: seq}); err != nil {
		return err
	}
	// The server wakes a consumer when its pause expires, but not when the pause is removed (updatePauseState in
	// its consumer.go). So set a short pause, whose deadline must still be in the future when the request arrives.
	for delay := 50 * time.Millisecond; ; delay *= 2 {
		until := time.Now().Add(delay)
		if own := r.Config.PauseUntil; own != nil && own.After(until) && !own.Equal(heldUntil) {
			until = *own
		}
		if _, err := k.call(ctx, "PAUSE."+key, server.JSApiConsumerPauseRequest{PauseUntil: until}); err != nil || time.Now().Before(until) {
			return err
		}
	}
}
