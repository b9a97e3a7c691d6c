package durable

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Clients' requests pass through the keeper, so that a change is saved before it is confirmed. The keeper recreates
// lost consumers at their saved position, which changes their deliver policy; replies show the policy that the client
// asked for. Each method returns the server's reply, which may be a refusal.

const requestTimeout = 5 * time.Second

// Create creates or updates a durable consumer. The place argument is the part of the API subject after "CREATE.".
func (k *Keeper) Create(ctx context.Context, key, place string, q server.CreateConsumerRequest) ([]byte, error) {
	return k.change(ctx, key, func() ([]byte, error) {
		r := k.records[key]
		if r != nil && sameStart(&q.Config, &r.Config) {
			q.Config = withStartOf(q.Config, &r.live)
		} else if r != nil && sameStart(&q.Config, &r.live) { // the client changed the start settings, but the server would see no change
			q.Config = withStartOf(q.Config, &r.Config)
		}
		reply, err := k.request(ctx, "CREATE."+place, q)
		if err != nil {
			return nil, err
		}
		return r.asCreated(reply)
	})
}

// Delete deletes a consumer.
func (k *Keeper) Delete(ctx context.Context, key string) ([]byte, error) {
	return k.change(ctx, key, func() ([]byte, error) { return k.request(ctx, "DELETE."+key, nil) })
}

// Info describes a consumer.
func (k *Keeper) Info(ctx context.Context, key string) ([]byte, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	reply, err := k.request(ctx, "INFO."+key, nil)
	if err != nil {
		return nil, err
	}
	return k.records[key].asCreated(reply)
}

// change sends a request that changes a consumer, and makes the result durable.
func (k *Keeper) change(ctx context.Context, key string, send func() ([]byte, error)) (reply []byte, err error) {
	if err := k.locked(func() error {
		if err := k.refresh(ctx, key); err != nil {
			return err
		}
		if reply, err = send(); err != nil {
			return err
		}
		if err := k.refresh(ctx, key); err != nil {
			return err
		}
		return k.save()
	}); err != nil {
		return nil, err
	}
	return reply, k.cfg.Barrier(ctx)
}

func sameStart(a, b *server.ConsumerConfig) bool {
	x, y := a.OptStartTime, b.OptStartTime
	return a.DeliverPolicy == b.DeliverPolicy && a.OptStartSeq == b.OptStartSeq && (x == y || x != nil && y != nil && x.Equal(*y))
}

// asCreated restores the original delivery start settings in a consumer info reply. r may be nil.
func (r *record) asCreated(reply []byte) ([]byte, error) {
	var described server.JSApiConsumerInfoResponse
	if err := json.Unmarshal(reply, &described); err != nil || r == nil || described.ConsumerInfo == nil {
		return reply, err
	}
	*described.Config = withStartOf(*described.Config, &r.Config)
	return json.Marshal(described)
}

// request calls the server's consumer API. A nil body is sent as an empty message.
func (k *Keeper) request(ctx context.Context, subject string, body any) (data []byte, err error) {
	if body != nil {
		if data, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	reply, err := k.cfg.JetStream.Conn().RequestWithContext(ctx, "$JS.API.CONSUMER."+subject, data)
	if err != nil {
		return nil, err
	}
	return reply.Data, nil
}

// call is like request, but decodes the reply and returns a rejection as an error.
func (k *Keeper) call(ctx context.Context, subject string, body any) (*server.ConsumerInfo, error) {
	data, err := k.request(ctx, subject, body)
	if err != nil {
		return nil, err
	}
	var reply server.JSApiConsumerInfoResponse
	if err := json.Unmarshal(data, &reply); err != nil {
		return nil, err
	}
	return reply.ConsumerInfo, reply.ToError()
}
