package sqlite

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// stored is an event as stored in a pack, a database row that holds many events. All fields except body form the
// event's "head".
type stored struct {
	row          int64
	ts, received int64 // microseconds since 1970
	crc          int64 // see checksum

	id, entity, typ, correlation, origin string

	prev string // the preceding step among related events; "" if there is none or this event arrived out of order
	body []byte
}

func storedOf(o *analysis.Observation, row int64, at time.Time) stored {
	e := &o.Event
	return stored{row: row, ts: e.TS.UnixMicro(), received: at.UnixMicro(),
		id: e.ID, entity: e.EntityID, typ: e.Type, correlation: e.CorrelationID, origin: o.Origin, body: o.Body}
}

// event decodes the body. If a sender's extra field prevents that, the head supplies what it has.
func (s *stored) event() *entropy.Event {
	e := new(entropy.Event)
	if skim.Event(s.body, e) != nil || e.ID != s.id {
		e.ID, e.TS, e.EntityID, e.Type, e.CorrelationID = s.id, time.UnixMicro(s.ts), s.entity, s.typ, s.correlation
	}
	return e
}

func (s *stored) entry() analysis.LedgerEntry {
	return analysis.LedgerEntry{Row: uint64(s.row), ReceivedAt: time.UnixMicro(s.received).UTC(), Origin: s.origin, Event: bytes.Clone(s.body)}
}

// appendHead encodes the event's head as five varints and six strings.
func (s *stored) appendHead(b []byte) []byte {
	for _, n := range [...]int64{s.row, s.ts, s.received, s.crc, int64(len(s.body))} {
		b = binary.AppendVarint(b, n)
	}
	for _, text := range [...]string{s.id, s.entity, s.typ, s.correlation, s.origin, s.prev} {
		b = appendText(b, text)
	}
	return b
}

// unpack decodes a pack and appends its events to the given slice. Each event's body aliases the bodies argument, or is
// omitted if that is nil.
func unpack(all []stored, heads, bodies []byte) ([]stored, error) {
	for d := newDecoder(heads); ; {
		s := stored{row: d.number(), ts: d.number(), received: d.number(), crc: d.number()}
		size := d.number()
		s.id, s.entity, s.typ, s.correlation, s.origin, s.prev = d.text(), d.text(), d.text(), d.text(), d.text(), d.text()
		if d.err != nil || size < 0 || bodies != nil && size > int64(len(bodies)) {
			return nil, errBlob
		}
		if bodies != nil {
			s.body, bodies = bodies[:size], bodies[size:]
		}
		if all = append(all, s); !d.more() {
			return all, nil
		}
	}
}

// eachPack runs a query that selects heads and bodies, and passes each pack's events to a callback until that returns
// false. The slice and the bodies are valid only during the call.
func eachPack(ctx context.Context, q querier, query string, args []any, do func([]stored) bool) error {
	var events []stored
	return eachRow(ctx, q, query, args, func(rows *sql.Rows) (err error) {
		var heads, bodies sql.RawBytes
		if err := rows.Scan(&heads, &bodies); err != nil {
			return err
		}
		if events, err = unpack(events[:0], heads, bodies); err != nil || do(events) {
			return err
		}
		return rows.Close()
	})
}

// packFrom returns the first pack that ends at or after a row, and its supplies. The pack is nil if there is none.
func packFrom(ctx context.Context, tx *sql.Tx, row int64) (pack []stored, supplied supplies, err error) {
	var heads, bodies []byte
	err = tx.QueryRowContext(context.WithoutCancel(ctx), "SELECT heads, bodies FROM pack WHERE row >= ? ORDER BY row LIMIT 1", row).Scan(&heads, &bodies)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil, nil
	}
	if err == nil {
		pack, err = unpack(nil, heads, bodies)
	}
	if err == nil && pack[len(pack)-1].row < row {
		err = errBlob
	}
	if err == nil {
		supplied, err = suppliesOf(ctx, tx, pack)
	}
	return pack, supplied, err
}

// walkPacks passes each pack that ends at or after a row to do, which may rewrite that pack.
func walkPacks(ctx context.Context, tx *sql.Tx, row int64, do func([]stored, supplies) error) error {
	for {
		pack, supplied, err := packFrom(ctx, tx, row)
		if err != nil || pack == nil {
			return err
		}
		if err := do(pack, supplied); err != nil {
			return err
		}
		row = pack[len(pack)-1].row + 1
	}
}

// packBytes is the size at which a pack is full. A reader of one event reads its whole pack.
const packBytes = 48 << 10

// writePacks stores events, which must be in row order, in new packs.
func writePacks(ctx context.Context, tx *sql.Tx, events []stored) error {
	room := min(len(events)<<9, packBytes)
	heads, bodies := make([]byte, 0, room/2), make([]byte, 0, room)
	var mentions []any
	first := 0
	for i := range events {
		heads, bodies = events[i].appendHead(heads), append(bodies, events[i].body...)
		if len(heads)+len(bodies) < packBytes && i < len(events)-1 {
			continue
		}
		pack := events[first : i+1]
		earliest, latest := period(pack)
		if _, err := tx.ExecContext(context.WithoutCancel(ctx), "INSERT INTO pack (row, earliest, latest, heads, bodies) VALUES (?, ?, ?, ?, ?)",
			events[i].row, earliest, latest, heads, bodies); err != nil {
			return err
		}
		mentions = appendMentions(mentions, pack)
		heads, bodies, first = heads[:0], bodies[:0], i+1
	}
	return execMany(ctx, tx, "INSERT OR IGNORE INTO mention (name, row) VALUES ...", 2, mentions)
}

// period returns the earliest and the latest time of a pack's events.
func period(pack []stored) (earliest, latest int64) {
	earliest, latest = pack[0].ts, pack[0].ts
	for i := range pack {
		earliest, latest = min(earliest, pack[i].ts), max(latest, pack[i].ts)
	}
	return earliest, latest
}

// names returns the distinct entities, event types and type prefixes (such as "job.") under which a pack is indexed.
func names(pack []stored) (all []string) {
	for i := range pack {
		if i == 0 || pack[i].entity != pack[i-1].entity {
			all = append(all, pack[i].entity)
		}
		if i == 0 || pack[i].typ != pack[i-1].typ {
			all = append(all, pack[i].typ, family(pack[i].typ))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// appendMentions appends a pack's rows for the mention table, which indexes packs by entity and event type.
func appendMentions(tuples []any, pack []stored) []any {
	var row any = pack[len(pack)-1].row
	for _, name := range names(pack) {
		tuples = append(tuples, name, row)
	}
	return tuples
}

// family returns the prefix of an event type up to and including its first dot.
func family(typ string) string {
	if i := strings.IndexByte(typ, '.'); i >= 0 {
		return typ[:i+1]
	}
	return typ
}

// packEvents migrates from one row per event to packs. It preserves checksum mismatches, so damage stays detectable.
func packEvents(ctx context.Context, tx *sql.Tx) error {
	if _, err := tx.ExecContext(ctx, schema6); err != nil {
		return err
	}
	var events []stored
	size := 0
	err := eachRow(ctx, tx, `SELECT row, ts, received_at, crc, id, entity, type, coalesce(iif(json_valid(body), body ->> 'correlation_id', NULL), ''), origin, prev, body
		FROM event ORDER BY row`, nil, func(rows *sql.Rows) error {
		var s stored
		var crc sql.NullInt64
		if err := rows.Scan(&s.row, &s.ts, &s.received, &crc, &s.id, &s.entity, &s.typ, &s.correlation, &s.origin, &s.prev, &s.body); err != nil {
			return err
		}
		if s.crc = s.checksum(nil); crc.Valid {
			s.crc ^= crc.Int64 ^ rowChecksum(s.body, s.ts, s.received, s.origin)
		}
		if events, size = append(events, s), size+len(s.body); size < 32*packBytes {
			return nil
		}
		full := events
		events, size = events[:0], 0
		return writePacks(ctx, tx, full)
	})
	if err == nil {
		err = writePacks(ctx, tx, events)
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, "DROP TABLE event")
	}
	return err
}
