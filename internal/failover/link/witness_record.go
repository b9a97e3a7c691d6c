package link

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// WitnessFile is the witness's record in a worker's data directory.
const WitnessFile = "witness.json"

type witnessRecord struct {
	ID       string                    `json:"id"`
	Order    *core.WitnessOrder        `json:"order,omitempty"`
	Grants   map[string]failover.Grant `json:"grants"`          // by pair
	Acked    map[string]failover.Mark  `json:"acked,omitempty"` // by pair
	Checksum uint32                    `json:"checksum,omitempty"`
}

// Checksum returns the CRC-32 of the JSON encoding of values. Records written by earlier releases have no checksum.
func Checksum(values ...any) uint32 {
	b, _ := json.Marshal(values) // plain data always marshals
	return crc32.ChecksumIEEE(b)
}

func (r witnessRecord) checksum() uint32 { return Checksum(r.ID, r.Grants, r.Acked) }

func newWitnessRecord() witnessRecord {
	return witnessRecord{Grants: make(map[string]failover.Grant), Acked: make(map[string]failover.Mark)}
}

// readWitnessRecord reads the record at path. If it is missing or damaged, the witness gets a new ID, which no
// existing pairing accepts.
func readWitnessRecord(path string) (witnessRecord, error) {
	r := newWitnessRecord()
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return r, err
	}
	if json.Unmarshal(b, &r) != nil || r.ID == "" || r.Grants == nil || r.Acked == nil || r.Checksum != 0 && r.Checksum != r.checksum() {
		r = newWitnessRecord()
		r.ID = rand.Text()
	}
	return r, nil
}

// save applies change, if not nil, to the grants and writes the record. The new grants become visible only once
// they are on disk.
func (w *Witness) save(change func(grants map[string]failover.Grant)) error {
	w.saving.Lock()
	defer w.saving.Unlock()
	w.mu.Lock()
	next := w.record
	next.Grants, next.Acked, w.unsaved = maps.Clone(next.Grants), maps.Clone(next.Acked), false
	w.mu.Unlock()
	if change != nil {
		change(next.Grants)
	}
	next.Checksum = next.checksum()
	err := atomicfile.WriteJSON(w.path, next, 0o600)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && w.failed == nil {
		w.log.Error("the witness cannot write its record, so a failover would not work", "error", err)
	}
	if w.failed = err; err == nil {
		w.record.Grants, w.saved = next.Grants, time.Now()
	}
	return err
}

const (
	saveInterval = 5 * time.Second // how often an unchanged record is rewritten to test the disk
	saveTimeout  = 10 * time.Second
)

// keepSaved writes the record when it has changed, and regularly, until ctx ends.
func (w *Witness) keepSaved(ctx context.Context) {
	for retry.Sleep(ctx, time.Second/2) == nil {
		w.mu.Lock()
		due := w.unsaved || time.Since(w.saved) > saveInterval
		w.mu.Unlock()
		if due {
			_ = w.save(nil) // w.problem reports a failure to the planes
		}
	}
}

// problem returns the reason why the witness is currently unable to record a decision, or "". The caller holds w.mu.
func (w *Witness) problem() string {
	switch {
	case w.failed != nil:
		return Cause(w.failed)
	case time.Since(w.saved) > saveInterval+saveTimeout:
		return "its disk does not respond"
	}
	return ""
}

// Cause returns an error's text without the file path, so that random temporary names do not make the text vary.
func Cause(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err.Error()
	}
	return err.Error()
}
