package core

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/fastjson"
)

// Event is the common envelope of all events. The same bytes are journaled, published and analyzed.
type Event struct {
	ID             string            `json:"id"`                        // unique to the event
	Seq            uint64            `json:"seq,omitempty"`             // position in the journal, gapless; assigned at commit
	TS             time.Time         `json:"ts"`                        // wall-clock time; informational, never used for ordering
	Type           string            `json:"event_type"`                // what happened, such as "job.started"
	EntityID       string            `json:"entity_id"`                 // the subject, as "<kind>:<id>"
	Version        uint64            `json:"version,omitempty"`         // position in the entity's stream, from 1, gapless
	CorrelationID  string            `json:"correlation_id,omitempty"`  // shared by related events
	CausationID    string            `json:"causation_id,omitempty"`    // the ID of the event or request that caused this one
	IdempotencyKey string            `json:"idempotency_key,omitempty"` // identifies repetitions of one request
	Source         Source            `json:"source"`                    // the system that produced the event
	Tags           map[string]string `json:"tags,omitempty"`            // free-form metadata
	Attrs          json.RawMessage   `json:"attrs,omitempty"`           // the details: a JSON object that depends on Type
	Schema         int               `json:"schema"`                    // version of the format
}

// Source identifies the system, and the component within it, that produced an event.
type Source struct {
	System string            `json:"system"`
	NS     map[string]string `json:"ns,omitempty"`
}

// The entity kinds of Entropy's own events.
const (
	KindJob    = "job"
	KindWorker = "worker"
	KindToken  = "token"
)

// Entity returns the entity ID "<kind>:<id>".
func Entity(kind, id string) string { return kind + ":" + id }

// SplitEntity splits an entity ID of the form "<kind>:<id>" into its two parts.
func SplitEntity(entity string) (kind, id string) {
	kind, id, _ = strings.Cut(entity, ":")
	return kind, id
}

// Position is a place in the journal. Each start of a control plane picks a higher Epoch, so a position identifies one
// event permanently. Even a promoted standby or a restored backup, which may reuse sequence numbers, gives its new
// events different positions.
type Position struct {
	Epoch uint64
	Seq   uint64
}

// epochsPerGeneration is the number of epochs in one generation. A restore or a standby's promotion jumps to the next
// multiple of it. Ordinary restarts also raise the epoch, but can never use up that many.
const epochsPerGeneration = 1_000_000_000_000

// Generation returns the number of restores and promotions that preceded an epoch. A higher generation supersedes
// all lower ones.
func Generation(epoch uint64) uint64 { return epoch / epochsPerGeneration }

// NextGeneration returns the first epoch after a restore or a promotion.
func NextGeneration(epoch uint64) uint64 { return (Generation(epoch) + 1) * epochsPerGeneration }

// String formats p as "epoch:seq", the form of Last-Event-ID.
func (p Position) String() string {
	var b [41]byte
	return string(strconv.AppendUint(append(strconv.AppendUint(b[:0], p.Epoch, 10), ':'), p.Seq, 10))
}

// ParsePosition reads "epoch:seq".
func ParsePosition(s string) (Position, error) {
	e, q, ok := strings.Cut(s, ":")
	epoch, err1 := strconv.ParseUint(e, 10, 64)
	seq, err2 := strconv.ParseUint(q, 10, 64)
	if !ok || err1 != nil || err2 != nil {
		return Position{}, Errorf(CodeInvalid, "%q is not a position", s).WithHint("use EPOCH:SEQ, for example 1:42")
	}
	return Position{Epoch: epoch, Seq: seq}, nil
}

// Change is one entity's part of a journal append: its new events and its resulting state. The journal writes
// projections from that state in the same transaction.
type Change struct {
	Entity   string  // entity id
	Expected uint64  // the entity's version before Events; a mismatch is a conflict
	Events   []Event // ID, TS, Type, Attrs set by the caller; EntityID, Version and Seq by the journal
	Before   any     // the state before Events; nil or a zero state when the entity is new
	State    any     // *Job, *Worker or *Token after Events; must not be modified once passed to the journal

	// Operation, if set, is recorded in the same transaction. If its principal has already used the operation's ID, the
	// whole append fails with a conflict.
	Operation *OperationRecord
}

// OperationRecord records a completed operation, so that a retry of it can be detected.
type OperationRecord struct {
	Principal string // Principal.String
	ID        string // chosen by the caller, unique per principal
	Digest    string // hash of the request; a retry with a different digest is a conflict
	Entity    string // the entity that the operation changed or created
	Undone    bool   // the change removes the stored record, so that a retry counts as a new operation
}

// Encode returns the event as JSON. Unlike encoding/json it copies the attrs unchecked, so
// they must be valid, as those of the journal are.
func (e *Event) Encode() ([]byte, error) {
	return appendEvent(make([]byte, 0, 256+len(e.Attrs)), e)
}

var appendEvent = fastjson.Appender[Event]()
