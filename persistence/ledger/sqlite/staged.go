package sqlite

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// chunk holds records that wait in the table staged: a request of a replacement, or events that a rewind stores again.
type chunk struct {
	Suppliers []int64
	Dead      []analysis.DeadItem
	Formerly  map[string]string // the events' former IDs, by ID

	events []stored
	seq    int64 // its position in the table
}

// The imports under which a rewind stages the events that it stores again.
const (
	requeued   = -1
	superseded = -2 // the replacement has these events too, so they only pass their suppliers on, as duplicates
)

func newChunk(id int64, obs []analysis.Observation, dead []analysis.DeadItem) *chunk {
	c := &chunk{Suppliers: []int64{id}, Dead: dead, Formerly: map[string]string{}}
	for i := range obs {
		if c.events = append(c.events, storedOf(&obs[i], 0, time.Time{})); obs[i].Formerly != "" {
			c.Formerly[obs[i].Event.ID] = obs[i].Formerly
		}
	}
	return c
}

func (c *chunk) observations() []analysis.Observation {
	obs := make([]analysis.Observation, len(c.events))
	for i := range obs {
		s := &c.events[i]
		obs[i] = analysis.Observation{Event: *s.event(), Body: s.body, Origin: s.origin, Formerly: c.Formerly[s.id]}
	}
	return obs
}

func (c *chunk) stage(ctx context.Context, tx *sql.Tx, id int64) error {
	var heads, bodies []byte
	for i := range c.events {
		heads, bodies = c.events[i].appendHead(heads), append(bodies, c.events[i].body...)
	}
	_, err := tx.ExecContext(ctx, "INSERT INTO staged (import, about, heads, bodies) VALUES (?, ?, ?, ?)", id, jsonText(c), heads, bodies)
	return err
}

// eachChunk passes the chunks that are staged under an import to do, oldest first.
func eachChunk(ctx context.Context, tx *sql.Tx, id int64, do func(*chunk) error) error {
	for seq := int64(0); ; {
		c, err := nextChunk(ctx, tx, id, seq)
		if err != nil || c == nil {
			return err
		}
		if err := do(c); err != nil {
			return err
		}
		seq = c.seq
	}
}

// nextChunk returns an import's first chunk after a position, or nil.
func nextChunk(ctx context.Context, tx *sql.Tx, id, after int64) (*chunk, error) {
	var c chunk
	var about, heads, bodies []byte
	err := tx.QueryRowContext(ctx, "SELECT seq, about, heads, bodies FROM staged WHERE seq > ? AND import = ? ORDER BY seq LIMIT 1", after, id).
		Scan(&c.seq, &about, &heads, &bodies)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(about, &c)
	}
	if err == nil && len(heads) > 0 {
		c.events, err = unpack(nil, heads, bodies)
	}
	return &c, err
}

// jsonText encodes a value that has only strings, integers and valid times.
func jsonText(v any) string {
	text, _ := json.Marshal(v) // cannot fail for such a value
	return string(text)
}
