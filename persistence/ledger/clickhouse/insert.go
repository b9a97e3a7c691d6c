package clickhouse

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	ch "github.com/ClickHouse/clickhouse-go/v2"
	"github.com/ClickHouse/clickhouse-go/v2/lib/driver"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// columns lists the inserted columns, in the order that values returns them.
const columns = "row, ledger, id, ts, received_at, type, entity, correlation_id, idempotency_key, origin, source, tenant, tags, body, " +
	"counted, step, prev, hour, bucket, latency_ms, action_id, command, state, terminal, rank, reason, error_kind, dry_run, triggered"

// values returns a row's column values. It is deterministic, so that a resent batch is identical.
func values(id string, base uint64, r *ledger.Row) []any {
	var e entropy.Event
	if json.Unmarshal(r.Event, &e) != nil {
		e = entropy.Event{} // store the row, but do not count it
	}
	m := ledger.MarkOf(&e)
	var latency *float64
	if m.Bucket != ledger.NotTimed {
		ms := float64(m.Took) / float64(time.Millisecond)
		latency = &ms
	}
	tags := e.Tags
	if tags == nil {
		tags = map[string]string{}
	}
	prev := r.Prev
	if m.Entity == "" {
		prev = ""
	}
	var triggered *time.Time
	if !r.Trigger.IsZero() {
		triggered = &r.Trigger
	}
	a := m.Action
	if a == nil {
		a = new(ledger.ActionMark)
	}
	return []any{base + r.Row, id, e.ID, ledger.Within(e.TS), r.ReceivedAt, e.Type, e.EntityID,
		e.CorrelationID, e.IdempotencyKey, r.Origin, e.Source.System, m.Tenant, tags, body(r, e),
		m.Entity, m.Step, prev, time.Unix(m.Hour*3600, 0).UTC(), int8(m.Bucket), latency, a.ID, a.Command,
		string(a.State), flag(a.Terminal), int8(a.Rank), a.Reason, a.Kind, flag(a.DryRun), triggered}
}

// body returns the event's JSON as it is stored in ClickHouse. Users of ClickHouse bypass Entropy's access control, so
// sensitive attributes of journal events are redacted, as they are on the message bus.
func body(r *ledger.Row, e entropy.Event) string {
	attrs := redact.Finding(&e)
	if r.Origin == analysis.OriginJournal {
		attrs = redact.Attrs(&e)
	}
	if bytes.Equal(attrs, e.Attrs) {
		return string(r.Event)
	}
	e.Attrs = attrs
	text, _ := json.Marshal(&e) // cannot fail: the event was decoded from JSON
	return string(text)
}

func flag(b bool) uint8 {
	if b {
		return 1
	}
	return 0
}

// insert sends rows as one block with a deduplication token. ClickHouse ignores a block whose token it has seen,
// both in the table and in its materialized views, and completes a block that was only partly applied.
func insert(ctx context.Context, conn driver.Conn, query, token string, all [][]any) error {
	ctx = ch.Context(ctx, ch.WithSettings(ch.Settings{
		"insert_deduplicate": 1, "insert_deduplication_token": token, "deduplicate_blocks_in_dependent_materialized_views": 1,
		"max_partitions_per_insert_block": 0, // a batch may span any number of partitions
		"async_insert":                    0,
	}))
	batch, err := conn.PrepareBatch(ctx, query)
	if err != nil {
		return err
	}
	defer batch.Close() //nolint:errcheck // sent or given up
	for _, v := range all {
		if err := batch.Append(v...); err != nil {
			return fmt.Errorf("encode row %v: %w", v[0], err)
		}
	}
	return batch.Send()
}
