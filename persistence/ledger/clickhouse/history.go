package clickhouse

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/ClickHouse/clickhouse-go/v2/lib/driver"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
)

// These SQL fragments group events into series, such as the runs of all jobs with one name; see [recall.Series]. They
// parse an event's JSON body only to get a job's name.
const (
	ofJob = `(origin = 'journal' AND startsWith(entity, 'job:'))`

	jobName = `arrayFirst(s -> s != '', [JSONExtractString(body, 'attrs', 'spec', 'name'), JSONExtractString(body, 'attrs', 'spec', 'handler'),
  basename(JSONExtractString(body, 'attrs', 'spec', 'command', 1)), JSONExtractString(body, 'attrs', 'spec', 'image')])`
	submissions = `(SELECT row, entity, ` + jobName + ` AS name FROM {db}.event WHERE type = 'job.submitted' AND origin = 'journal')`

	others = `(SELECT row, substringIndex(entity, ':', 1) AS kind, if(origin = 'journal' AND kind = 'action', toString(command), entity) AS name,
  if(origin != 'journal' AND empty(correlation_id), toString(step), '') AS part
  FROM {db}.event WHERE notEmpty(counted) AND (origin != 'journal' OR kind IN ('action', 'worker') OR type IN (
    'schedule.fired', 'schedule.paused', 'schedule.resumed', 'schedule.updated', 'schedule.deleted', 'policy.changed')))`
)

// sizesQuery returns the kind and size of each of the most recently active series of events. Its format arguments are
// the limits on series per kind and on series in total.
const sizesQuery = `SELECT kind, n FROM (
  SELECT kind, count() AS n, max(row) AS last FROM ` + others + ` GROUP BY kind, name, part
  UNION ALL SELECT '` + recall.Jobs + `' AS kind, count() AS n, max(row) AS last FROM ` + submissions + ` GROUP BY name
) ORDER BY last DESC LIMIT %d BY kind LIMIT %d`

// historyQuery returns the newest events of the series that sizesQuery selects, and the analyzer's own findings. Its
// format arguments are the limits on: events per series, job series, other series, series per kind, jobs per name, and
// findings.
const historyQuery = `SELECT row, toString(ledger), received_at, toString(origin), body FROM {db}.event PREWHERE row IN (
  SELECT toUInt64(-arrayJoin(newest)) FROM (
    SELECT kind, max(row) AS last, groupArraySorted(%[1]d)(-toInt64(row)) AS newest FROM ` + others + `
    GROUP BY kind, name, part ORDER BY last DESC LIMIT %[4]d BY kind LIMIT %[3]d)
  UNION ALL SELECT row FROM {db}.event WHERE ` + ofJob + ` AND entity IN (
    SELECT entity FROM {db}.event WHERE row IN (SELECT toUInt64(-arrayJoin(newest)) FROM (
      SELECT max(row) AS last, groupArraySorted(%[5]d)(-toInt64(row)) AS newest FROM ` + submissions + ` GROUP BY name ORDER BY last DESC LIMIT %[2]d)))
  UNION ALL SELECT row FROM {db}.event WHERE origin = 'analyzer' AND type = 'entropy.muted'
  UNION ALL (SELECT row FROM {db}.event WHERE origin = 'analyzer' AND type IN ('entropy.deviation', 'entropy.recovered', 'entropy.adopted')
    ORDER BY row DESC LIMIT %[6]d BY type = 'entropy.adopted')
) ORDER BY row`

// History returns the bounded sample of past events from which the analyzer learns normal behavior, selected from all
// events in ClickHouse. Each entry's Row is its row in the embedded ledger. Row is 0 if another embedded ledger sent
// the event, or if this one lost the row when it was restored from a backup.
func (m *Mirror) History(ctx context.Context, limits recall.Limits) ([]recall.Entry, error) {
	if r, err := m.nextRemoval(ctx); err != nil {
		return nil, err
	} else if r.Seq != 0 { // the analyzer must not learn removed events again
		if _, err := m.attempt(ctx); err != nil {
			return nil, err
		}
	}
	ctx = m.ledger.latest(ctx)
	var sizes []int
	jobs := 0
	if err := m.ledger.query(ctx, fmt.Sprintf(sizesQuery, limits.PerKind, limits.Series), nil, func(r driver.Rows) error {
		var kind string
		var n uint64
		err := r.Scan(&kind, &n)
		if sizes = append(sizes, recall.Weight(kind)*int(n)); kind == recall.Jobs {
			jobs++
		}
		return err
	}); err != nil {
		return nil, err
	}
	state, err := m.source.Mirror(ctx, MirrorName)
	if err != nil {
		return nil, err
	}
	level, s := limits.Level(sizes), recall.New(limits, nil)
	query := fmt.Sprintf(historyQuery, level, jobs, len(sizes)-jobs, limits.PerKind, level/recall.JobEvents, limits.Findings)
	if err := m.ledger.query(ctx, query, nil, func(r driver.Rows) error {
		var e analysis.LedgerEntry
		var from, body string
		if err := r.Scan(&e.Row, &from, &e.ReceivedAt, &e.Origin, &body); err != nil {
			return err
		}
		if e.Row -= uint64(state.Base); from != state.ID {
			e.Row = 0
		}
		e.ReceivedAt, e.Event = e.ReceivedAt.UTC(), json.RawMessage(body)
		s.Add(&e)
		return nil
	}); err != nil {
		return nil, err
	}
	// If the embedded ledger was restored from a backup, ClickHouse may have rows that the ledger has lost. They carry
	// the ledger's current ID until the mirror detects the restore, so recognize them by their numbers: they come after
	// the last row that the ledger remembers sending.
	now, err := m.source.Mirror(ctx, MirrorName)
	if err != nil {
		return nil, err
	}
	if now.ID == state.ID { // the mirror may have sent more rows during the query
		state = now
	}
	all := s.Entries()
	for i := range all {
		if all[i].Row > max(state.Sent, state.Pending) {
			all[i].Row = 0
		}
	}
	return all, nil
}
