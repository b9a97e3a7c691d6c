package sqlite

import (
	"context"
	"database/sql"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// counter aggregates the events of one transaction in memory, so that the counts are written only once.
type counter struct {
	tx    *sql.Tx
	cases map[string]*caseStep
	steps tally
}

type caseStep struct {
	step    string
	ts      int64
	row     int64 // 0 if the case has no step yet
	changed bool
}

// countEvents counts new events and sets each one's previous step. marks[i] holds the values extracted from events[i].
// It writes the statistics of actions itself, and returns the step counts, which the caller must store.
func countEvents(ctx context.Context, tx *sql.Tx, events []stored, marks []ledger.Mark) (tally, error) {
	c := &counter{tx: tx, cases: make(map[string]*caseStep, len(events)/4), steps: tally{}}
	if err := c.loadCases(ctx, marks); err != nil {
		return nil, err
	}
	for i := range events {
		if err := c.add(ctx, &marks[i], &events[i]); err != nil {
			return nil, err
		}
	}
	return c.steps, c.keepCases(ctx)
}

func (c *counter) exec(ctx context.Context, query string, args ...any) error {
	_, err := c.tx.ExecContext(ctx, query, args...)
	return err
}

// loadCases loads the latest stored step of each case (a sequence of related events) that the new events continue. For
// an action request, it also loads the case that has the request's correlation ID.
func (c *counter) loadCases(ctx context.Context, marks []ledger.Mark) error {
	var sought []any
	need := func(id string, begins bool) {
		if id == "" || c.cases[id] != nil {
			return
		}
		if c.cases[id] = new(caseStep); !begins {
			sought = append(sought, id)
		}
	}
	for i := range marks {
		need(marks[i].Case, marks[i].Begins)
		if a := marks[i].Action; a != nil && a.Type == actions.ActionRequestedType {
			need(a.Correlation, false)
		}
	}
	return seekMany(ctx, c.tx, "SELECT id, step, ts, row FROM (VALUES ...) CROSS JOIN case_step ON id = column1", sought, func(rows *sql.Rows) error {
		var id string
		s := new(caseStep)
		err := rows.Scan(&id, &s.step, &s.ts, &s.row)
		c.cases[id] = s
		return err
	})
}

// add counts an event, and sets e.prev to the preceding step in its sequence of related events. If the event arrived
// out of order, it is counted without a preceding step.
func (c *counter) add(ctx context.Context, m *ledger.Mark, e *stored) error {
	if m.Trigger != "" {
		if err := c.exec(ctx, addTrigger, m.Trigger, e.ts); err != nil {
			return err
		}
	}
	if m.Entity == "" {
		return nil
	}
	if s := c.cases[m.Case]; s != nil && (s.row == 0 || s.ts <= e.ts) {
		e.prev = s.step
		*s = caseStep{m.Step, e.ts, e.row, true}
	}
	c.steps.add(m, e.prev)
	if m.Action == nil {
		return nil
	}
	if err := c.trigger(ctx, m.Action, e.ts); err != nil {
		return err
	}
	return c.action(ctx, m.Action, e.ts)
}

// trigger records the time of the event that prompted an action request: the latest with the same correlation ID.
func (c *counter) trigger(ctx context.Context, a *ledger.ActionMark, ts int64) error {
	s := c.cases[a.Correlation]
	if a.Type != actions.ActionRequestedType || s == nil || s.row == 0 || s.ts > ts {
		return nil
	}
	return c.exec(ctx, addTrigger, a.Correlation, s.ts)
}

const addTrigger = "INSERT INTO deviation (correlation, ts) VALUES (?, ?) ON CONFLICT DO NOTHING"

// upsertAction keeps the earliest request and acceptance times. For the state, a terminal event wins, then the later
// timestamp, then the later lifecycle stage.
const upsertAction = `INSERT INTO action (id, command, tenant, correlation, dry_run, state, reason, terminal, ts, rank, requested, accepted, retries)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13) ON CONFLICT (id) DO UPDATE SET
  state    = iif((excluded.terminal, excluded.ts, excluded.rank) > (terminal, ts, rank), excluded.state, state),
  reason   = iif((excluded.terminal, excluded.ts, excluded.rank) > (terminal, ts, rank), excluded.reason, reason),
  rank     = iif((excluded.terminal, excluded.ts, excluded.rank) > (terminal, ts, rank), excluded.rank, rank),
  ts       = iif((excluded.terminal, excluded.ts, excluded.rank) > (terminal, ts, rank), excluded.ts, ts),
  terminal = max(terminal, excluded.terminal),
  dry_run  = max(dry_run, excluded.dry_run),
  requested = coalesce(min(requested, excluded.requested), requested, excluded.requested),
  accepted  = coalesce(min(accepted, excluded.accepted), accepted, excluded.accepted),
  retries = retries + excluded.retries`

func (c *counter) action(ctx context.Context, a *ledger.ActionMark, ts int64) error {
	var requested, accepted sql.NullInt64
	var retries int
	switch a.Type {
	case actions.ActionRequestedType:
		requested = sql.NullInt64{Int64: ts, Valid: true}
	case actions.ActionAcceptedType:
		accepted = sql.NullInt64{Int64: ts, Valid: true}
	case actions.ActionRetryingType:
		retries = 1
	}
	if a.State == "" {
		return nil
	}
	reason := a.Reason
	if !a.Terminal {
		reason = ""
	}
	err := c.exec(ctx, upsertAction, a.ID, a.Command, a.Tenant, a.Correlation, a.DryRun, a.State, reason, a.Terminal, ts, a.Rank, requested, accepted, retries)
	if err == nil && a.Kind != "" {
		err = c.exec(ctx, "INSERT INTO action_error (id, kind, n) VALUES (?, ?, 1) ON CONFLICT DO UPDATE SET n = n + 1", a.ID, a.Kind)
	}
	return err
}

// keepCases stores the newest step of each case (a sequence of related events) that this transaction has extended.
func (c *counter) keepCases(ctx context.Context) error {
	cases := make([]any, 0, 4*len(c.cases))
	for id, s := range c.cases {
		if s.changed {
			cases = append(cases, id, s.step, s.ts, s.row)
		}
	}
	return execMany(ctx, c.tx, "INSERT OR REPLACE INTO case_step (id, step, ts, row) VALUES ...", 4, cases)
}

// recountStep is how many events are counted at a time by recount.
const recountStep = 10_000

// recount computes the statistics for a ledger in format 1, by counting all its events in order.
func recount(ctx context.Context, tx *sql.Tx) error {
	for after := int64(0); ; {
		last, err := recountSome(ctx, tx, after)
		if err != nil || last == after {
			return err
		}
		after = last
	}
}

func recountSome(ctx context.Context, tx *sql.Tx, after int64) (last int64, err error) {
	var events []stored
	var marks []ledger.Mark
	last = after
	err = eachRow(ctx, tx, "SELECT row, body FROM event WHERE row > ? ORDER BY row LIMIT ?", []any{after, recountStep}, func(rows *sql.Rows) error {
		var body []byte
		var e entropy.Event
		err := rows.Scan(&last, &body)
		if err == nil && skim.Event(body, &e) == nil { // skip bodies that are not valid events
			events, marks = append(events, stored{row: last, ts: e.TS.UnixMicro()}), append(marks, ledger.MarkOf(&e))
		}
		return err
	})
	if err != nil {
		return after, err
	}
	ctx = context.WithoutCancel(ctx) // avoids a goroutine per statement; see execMany
	steps, err := countEvents(ctx, tx, events, marks)
	if err == nil {
		err = steps.addToTables(ctx, tx)
	}
	for i := 0; err == nil && i < len(events); i++ {
		if events[i].prev != "" {
			_, err = tx.ExecContext(ctx, "UPDATE event SET prev = ? WHERE row = ?", events[i].prev, events[i].row)
		}
	}
	return last, err
}
