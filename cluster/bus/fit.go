package bus

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
)

// What an external server, or an account on it, has room for is only known when it
// refuses a stream. What was not asked for by number then becomes less.

// formWait is how long a cluster may take to find its servers before it is taken for
// one that has no more.
const formWait = 10 * time.Second

// errStreamTooLarge means that a stream exceeds the account's limit for a single stream.
const errStreamTooLarge = 10122

// shortage is what a server lacks for a stream.
type shortage int

const (
	lacksNothing shortage = iota
	lacksRoom
	lacksServers
	lacksStreams
)

// lacks returns what the server says that it has too little of.
func lacks(err error) shortage {
	var api *jetstream.APIError
	if !errors.As(err, &api) {
		return lacksNothing
	}
	switch api.ErrorCode {
	case 10002, 10023, 10028, 10047, errStreamTooLarge: // of the account, of the server, of one stream
		return lacksRoom
	case 10005: // no suitable peers, for one reason or another
		if strings.Contains(api.Description, "insufficient storage") {
			return lacksRoom
		}
		if !strings.Contains(api.Description, "offline") {
			return lacksServers
		}
	case 10074: // it is no cluster
		return lacksServers
	case 10027:
		return lacksStreams
	}
	return lacksNothing
}

// askLess makes less of what the streams are to have, after the server refused one. It
// reports whether to ask again.
func (b *Bus) askLess(err error) bool {
	switch lacks(err) {
	case lacksRoom:
		room := b.room.Load() / 2
		if b.embedded != nil || b.cfg.exactStore || room < minMaxStore {
			return false
		}
		b.room.Store(room)
	case lacksServers:
		if b.cfg.Replicas != 0 || b.replicas.Load() == 1 {
			return false
		}
		if b.lonely.IsZero() {
			b.lonely = time.Now()
		}
		if time.Since(b.lonely) < b.cfg.formWait {
			return false
		}
		b.replicas.Store(1)
	default:
		return false
	}
	b.cfg.Logger.Info("the bus gets less than it would like", "max_bytes", b.room.Load(), "replicas", b.replicas.Load(), "because", err)
	return true
}

// shortageError says what to do about a server that cannot keep the streams.
func (b *Bus) shortageError(err error) error {
	switch lacks(err) {
	case lacksRoom:
		hint := "raise the JetStream limit of the server or account"
		if b.room.Load()/2 >= minMaxStore {
			hint = "give entropy control a smaller --nats-max-bytes, or " + hint
		}
		return entropy.Errorf(entropy.CodeDiskFull, "the NATS server has too little storage for the streams, which need %s on %d of its servers: %v",
			gib(b.room.Load()), b.replicas.Load(), err).
			WithHint("%s", hint)
	case lacksServers:
		return entropy.Errorf(entropy.CodeUnavailable, "the NATS cluster has too few servers for %d replicas of each stream: %v", b.replicas.Load(), err).
			WithHint("start all servers, or run entropy control with a smaller --nats-replicas; the setup is retried automatically")
	case lacksStreams:
		return entropy.Errorf(entropy.CodeUnavailable, "the NATS account does not allow the %d streams that Entropy needs: %v", len(streamTable(nil)), err).
			WithHint("raise the account's stream limit")
	}
	return err
}

// gib writes a size for people.
func gib(bytes int64) string {
	if bytes < 1<<30 {
		return fmt.Sprintf("%d MiB", bytes>>20)
	}
	return fmt.Sprintf("%.3g GiB", float64(bytes)/(1<<30))
}
