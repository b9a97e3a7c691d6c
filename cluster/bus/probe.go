package bus

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// A NATS cluster places a stream according to the free space that its servers last reported, and a report can be a second old.
// Streams created in quick succession can therefore reserve more than a server has, and such a server refuses every later
// change, even one that shrinks a stream. So the space for all missing streams is first requested as one temporary stream.

const (
	probeStream = "ENTROPY_SIZE_PROBE"
	// reportWait is how long the servers may take to report that the temporary stream's space is free again.
	reportWait = 15 * time.Second
)

// probeRoom tests with a temporary stream whether the cluster has room for all missing streams, and reduces the limits
// until it does. It reports whether the cluster confirmed that they fit.
func (b *Bus) probeRoom(ctx context.Context) (fits bool, err error) {
	if b.nc.ConnectedClusterName() == "" {
		return false, nil
	}
	share, err := b.missingShare(ctx)
	if err != nil || share == 0 {
		return false, err
	}
	if err := b.deleteProbe(ctx); err != nil { // a control plane that was killed may have left its temporary stream behind
		return false, err
	}
	for {
		_, err := b.js.CreateStream(ctx, jetstream.StreamConfig{Name: probeStream, Storage: jetstream.FileStorage,
			Replicas: int(b.replicas.Load()), MaxBytes: b.storeLimit.Load() / 100 * share})
		api, refused := errors.AsType[*jetstream.APIError](err)
		switch {
		case err == nil:
			return true, b.deleteProbe(ctx)
		case refused && api.ErrorCode == errStreamTooLarge, shortageOf(err) == lacksStreams:
			return false, nil // the temporary stream hit these limits, but the real streams might not
		case !b.reduceLimits(err):
			return false, err
		}
	}
}

// missingShare returns the percentage of the storage that belongs to streams that do not exist.
func (b *Bus) missingShare(ctx context.Context) (share int64, err error) {
	for _, s := range streamTable(nil) {
		if _, err := b.js.Stream(ctx, s.name); errors.Is(err, jetstream.ErrStreamNotFound) {
			share += s.share
		} else if err != nil {
			return 0, err
		}
	}
	return share, nil
}

func (b *Bus) deleteProbe(ctx context.Context) error {
	if err := b.js.DeleteStream(ctx, probeStream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	return nil
}

// awaitReport sleeps briefly and returns true if err may be caused by a stale usage report that still includes the
// temporary stream.
func awaitReport(ctx context.Context, err error, until time.Time) bool {
	return shortageOf(err) == lacksRoom && time.Now().Before(until) && retry.Sleep(ctx, 200*time.Millisecond) == nil
}
