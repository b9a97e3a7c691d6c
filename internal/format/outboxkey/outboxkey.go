// Package outboxkey defines the keys under which the journal records the delivery of named actors' outbox entries and of
// callers' messages.
package outboxkey

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// The principals of their operation records.
const (
	Principal       = "outbox"
	CallerPrincipal = "message"
)

// New returns the key of an entry. The time of its commit tells it from the keys of a pruned job with the same ID, and
// puts new rows on one page.
func New(sender entropy.JobID, entry turnlog.EffectID, committed time.Time) core.OperationRecord {
	return core.OperationRecord{Principal: Principal, Digest: "-", ID: fmt.Sprintf("%d %d %d %s", committed.UnixMilli(), entry.Version, entry.Index, sender)}
}

// Parse returns the sender and the entry from the ID of a key.
func Parse(id string) (sender entropy.JobID, entry turnlog.EffectID, err error) {
	_, err = fmt.Sscan(id, new(int64), &entry.Version, &entry.Index, &sender)
	return sender, entry, err
}

// Receipt locates a message.
type Receipt struct {
	Job     entropy.JobID
	Created int64 // the job's creation time in Unix milliseconds, because a pruned job's ID can be used again
	Number  uint64
	Version uint64 // of the message's event; 0 if unknown
}

// WithReceipt returns the record that stores a receipt under a key.
func WithReceipt(key core.OperationRecord, r Receipt) *core.OperationRecord {
	key.Entity = core.Entity(entropy.KindJob, string(r.Job))
	key.Digest = fmt.Sprintf("%s %d %d %d", key.Digest, r.Created, r.Number, r.Version)
	return &key
}

// ParseReceipt returns the original digest and the receipt from a result of [WithReceipt].
func ParseReceipt(key *core.OperationRecord) (digest string, r Receipt, err error) {
	_, id := entropy.SplitEntity(key.Entity)
	r.Job = entropy.JobID(id)
	_, err = fmt.Sscan(key.Digest, &digest, &r.Created, &r.Number, &r.Version)
	return digest, r, err
}
