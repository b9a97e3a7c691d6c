// Package operation makes changes idempotent: a repeat with the same operation ID or key changes nothing.
package operation

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Journal is the subset of the journal that a [Log] uses.
type Journal interface {
	Operation(ctx context.Context, principal, id string) (*core.OperationRecord, error)
	ReadOnly() bool
}

// Log finds the operations that were carried out. It is safe for concurrent use.
type Log struct {
	Journal Journal
	Closing *atomic.Bool // set when the control plane stops
}

// Writable returns an error if changes cannot be recorded, because of a shutdown or a full disk.
func (l *Log) Writable() error {
	switch {
	case l.Closing.Load():
		return bell.Stopping()
	case l.Journal.ReadOnly():
		return entropy.Errorf(entropy.CodeDiskFull, "the control plane's disk is full; nothing was recorded").
			WithHint("free space on the file system of its data directory; it resumes automatically")
	}
	return nil
}

// Lookup checks that the journal is writable, and reports whether an operation was carried out already. If it was
// not, the caller writes the record with its change.
func (l *Log) Lookup(ctx context.Context, op entropy.Operation, verb, entity string) (
	record *core.OperationRecord, done bool, err error,
) {
	if err := l.Writable(); err != nil {
		return nil, false, err
	}
	if op.ID == "" {
		return nil, false, nil
	}
	if err := core.ValidateID("operation id", op.ID); err != nil {
		return nil, false, err
	}
	record = &core.OperationRecord{Principal: rights.Scope(core.PrincipalFrom(ctx)), ID: op.ID, Digest: verb + " " + entity, Entity: entity}
	old, err := l.Journal.Operation(ctx, record.Principal, record.ID)
	switch {
	case err != nil:
		return nil, false, err
	case old == nil:
		return record, false, nil
	case old.Digest != record.Digest:
		return nil, false, entropy.Errorf(entropy.CodeConflict, "operation %s was already used for: %s", op.ID, old.Digest).
			WithHint("use a new operation id")
	}
	return nil, true, nil
}

// Repeated returns nil if err is a conflict with a concurrent call of the same operation, and err otherwise.
func (l *Log) Repeated(ctx context.Context, record *core.OperationRecord, err error) error {
	if record == nil || entropy.ErrorCode(err) != entropy.CodeConflict {
		return err
	}
	old, unread := l.Journal.Operation(ctx, record.Principal, record.ID)
	if unread != nil || old == nil || old.Digest != record.Digest {
		return err
	}
	return nil
}

// DerivedID returns a deterministic ID, so that the same key from the same principal always identifies the same
// job. The ID is a UUIDv8 (RFC 9562 §5.8) built from the SHA-256 of parts.
func DerivedID(parts ...string) entropy.JobID {
	h := sha256.New()
	for _, p := range parts {
		h.Write([]byte(p))
		h.Write([]byte{0})
	}
	b := h.Sum(nil)[:16]
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	x := hex.EncodeToString(b)
	return entropy.JobID(x[:8] + "-" + x[8:12] + "-" + x[12:16] + "-" + x[16:20] + "-" + x[20:])
}
