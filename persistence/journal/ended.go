package journal

import (
	"bytes"
	"context"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// Ended holds the fields of a finished job or action that retention rules need.
type Ended struct {
	No         int64 // the entity number
	ID         string
	State      entropy.State // jobs only
	Queue      string        // jobs only
	FinishedAt time.Time
}

// EachEnded calls f for every job that ended before the given time, newest first.
func (r *Reader) EachEnded(ctx context.Context, before time.Time, f func(Ended) error) error {
	const piece = 10_000
	for last := int64(1 << 62); ; {
		var rows []Ended
		err := r.with(ctx, func(c *conn) error {
			// The unary plus disables the finished_ms index, with which each page would have to sort all rows.
			return c.each(ctx, "SELECT ordinal, id, state, queue, finished_ms FROM job WHERE +finished_ms < ? AND ordinal < ? ORDER BY ordinal DESC LIMIT ?",
				[]driver.Value{before.UnixMilli(), last, int64(piece)}, func(row []driver.Value) error {
					rows = append(rows, Ended{num(row[0]), str(row[1]), entropy.State(str(row[2])), str(row[3]), time.UnixMilli(num(row[4]))})
					return nil
				})
		})
		if err != nil || len(rows) == 0 {
			return err
		}
		for _, e := range rows {
			if err := f(e); err != nil {
				return err
			}
			last = e.No
		}
	}
}

// EndedActions calls f for every action that ended before the given time.
func (r *Reader) EndedActions(ctx context.Context, before time.Time, f func(Ended)) error {
	return r.with(ctx, func(c *conn) error {
		return c.each(ctx, "SELECT a.ordinal, a.id, d.record FROM action a JOIN doc d ON d.kind = ? AND d.id = a.id",
			[]driver.Value{actions.KindAction}, func(row []driver.Value) error {
				var a actions.Action
				if err := json.Unmarshal([]byte(str(row[2])), &a); err != nil {
					return err
				}
				if a.State.Terminal() && a.FinishedAt != nil && a.FinishedAt.Before(before) {
					f(Ended{No: num(row[0]), ID: str(row[1]), FinishedAt: *a.FinishedAt})
				}
				return nil
			})
	})
}

// Labeled returns the entity numbers of the jobs that have all the given labels.
func (r *Reader) Labeled(ctx context.Context, labels map[string]string) (all map[int64]bool, err error) {
	for k, v := range labels {
		have := make(map[int64]bool)
		err := r.with(ctx, func(c *conn) error {
			return c.each(ctx, "SELECT ordinal FROM job_label WHERE key=? AND value=?", []driver.Value{k, v}, func(row []driver.Value) error {
				if no := num(row[0]); all == nil || all[no] {
					have[no] = true
				}
				return nil
			})
		})
		if err != nil {
			return nil, err
		}
		all = have
	}
	return all, nil
}

// Needed returns the entity numbers of the jobs that unfinished jobs still need: their dependencies, the members
// of their arrays, their ancestors, and the descendants that they have not consumed.
func (r *Reader) Needed(ctx context.Context) (map[int64]bool, error) {
	needed := make(map[int64]bool)
	err := r.with(ctx, func(c *conn) error {
		for _, sql := range []string{
			`SELECT e.no FROM job_link l JOIN job j ON j.ordinal = l.ordinal JOIN entity e ` +
				`ON e.name = 'job:' || l.target WHERE l.kind = 'after' AND j.finished_ms IS NULL`,
			`SELECT m.ordinal FROM (SELECT DISTINCT l.target AS array FROM job_link l JOIN job j ON j.ordinal = l.ordinal WHERE j.finished_ms IS NULL)
				JOIN job_link m ON m.kind = 'array' AND m.target = array`,
			neededAncestors, neededSenders,
		} {
			if err := c.each(ctx, sql, nil, func(row []driver.Value) error {
				needed[num(row[0])] = true
				return nil
			}); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = r.addNeededDescendants(ctx, needed)
	}
	return needed, err
}

// LastEvent returns the seq of the latest event of the job or action with the given entity number, or 0 if
// [Journal.Cut] has removed all its events.
func (r *Reader) LastEvent(ctx context.Context, no int64) (seq uint64, err error) {
	err = r.with(ctx, func(c *conn) error {
		seq, err = lastEvent(ctx, c, no)
		return err
	})
	return seq, err
}

func lastEvent(ctx context.Context, c *conn, no int64) (uint64, error) {
	n, err := c.number(ctx, "SELECT seq FROM event WHERE entity=? ORDER BY version DESC LIMIT 1", no)
	return uint64(n), err
}

// Names calls f with each SHA-256 that the journal references, in specs and in the results of jobs and actions.
func (r *Reader) Names(ctx context.Context, but Unnamed, f func(sum string)) error {
	return r.NamesAndTrees(ctx, but, f, func(string) {})
}

// NamesAndTrees is like [Reader.Names], and also calls tree for each hash that may identify an [entropy.Tree].
func (r *Reader) NamesAndTrees(ctx context.Context, but Unnamed, f, tree func(sum string)) error {
	var text []byte
	return r.with(ctx, func(c *conn) error {
		commits := "SELECT entity, body FROM event" + unsettledCommits
		if kept, err := c.hasTable(ctx, "kept_event"); err != nil { // an older format is read without migrating it
			return err
		} else if kept {
			commits += " UNION ALL SELECT entity, body FROM kept_event" + unsettledCommits
		}
		for _, t := range []struct {
			sql  string
			left bool // the query covers jobs' outputs, not their inputs
		}{
			{"SELECT ordinal, " + fullSpec + " FROM job_spec s", false},
			{selectEdits, false},
			{commits, false},
			{"SELECT ordinal, record FROM job_record", true},
			{"SELECT coalesce(a.ordinal, 0), d.record FROM doc d LEFT JOIN action a ON d.kind = 'action' AND a.id = d.id", false},
			{fmt.Sprintf("SELECT entity, %s FROM event v WHERE seq > %d", fullBody, but.Events), true},
		} {
			if err := c.each(ctx, t.sql, nil, func(row []driver.Value) error {
				if no := num(row[0]); !but.Gone[no] && (!t.left || !but.NoFiles[no]) {
					var err error
					if text, err = appendUnpacked(text[:0], row[1]); err != nil {
						return fmt.Errorf("entity %d: %w", no, err)
					}
					eachSum(string(text), f)
					eachTree(text, tree)
				}
				return nil
			}); err != nil {
				return err
			}
		}
		return namesInStates(ctx, c, but, f, tree)
	})
}

// namesInStates covers jobs whose old events are about to be removed. A job's state outlives those events, so it calls
// f with each hash in the current state of such a job.
func namesInStates(ctx context.Context, c *conn, but Unnamed, f, tree func(sum string)) error {
	var jobs []int64
	if err := c.each(ctx, "SELECT DISTINCT entity FROM event WHERE seq <= ?", []driver.Value{int64(but.Events)}, func(row []driver.Value) error {
		if no := num(row[0]); !but.Gone[no] && !but.NoFiles[no] {
			jobs = append(jobs, no)
		}
		return nil
	}); err != nil {
		return err
	}
	for _, no := range jobs {
		s, err := storedJob(ctx, c, no)
		if err != nil {
			return err
		}
		if s == nil || s.recorded == s.version { // not a job, or its record was already scanned
			continue
		}
		j, err := s.load(ctx, c)
		if err != nil {
			return err
		}
		record, err := j.EncodeRecord()
		if err != nil {
			return err
		}
		eachSum(string(record), f)
		eachTree(record, tree)
	}
	return nil
}

// Unnamed specifies the references that [Reader.Names] ignores.
type Unnamed struct {
	NoFiles map[int64]bool // jobs whose output files are not kept; their inputs still count
	Gone    map[int64]bool // jobs and actions that are about to be removed
	Events  uint64         // the events up to this seq are about to be removed
}

// eachTree calls f with the hash of every [entropy.Tree] in JSON text.
func eachTree(text []byte, f func(string)) {
	for found := true; found; {
		if _, text, found = bytes.Cut(text, []byte(`"tree":"`)); len(text) > 64 && text[64] == '"' {
			f(string(text[:64]))
		}
	}
}

// eachSum calls f with every run of 64 hexadecimal digits.
func eachSum(text string, f func(string)) {
	const digits = 64
	for i, run := 0, 0; i <= len(text); i++ {
		if i < len(text) && (text[i] >= '0' && text[i] <= '9' || text[i] >= 'a' && text[i] <= 'f') {
			run++
			continue
		}
		if run == digits {
			f(text[i-digits : i])
		}
		run = 0
	}
}

// EachJob calls f with every job and its ordinal. Like [Reader.EachQueued], it reads in several transactions.
func (r *Reader) EachJob(ctx context.Context, f func(no int64, j *entropy.Job)) error {
	const sql = "SELECT " + jobColumns + " FROM job j " + jobJoins + " WHERE j.ordinal > ? ORDER BY j.ordinal LIMIT ?"
	for after, more := int64(0), true; more; {
		err := r.snapshot(ctx, func(c *conn) error { // a prune may remove a job at any time
			var rows []stored
			err := c.each(ctx, sql, []driver.Value{after, int64(queueRows)}, func(row []driver.Value) error {
				rows = append(rows, scanJob(row))
				return nil
			})
			more = len(rows) == queueRows
			for i := 0; i < len(rows) && err == nil; i++ {
				var j *entropy.Job
				if j, err = rows[i].load(ctx, c); err == nil {
					after = rows[i].ordinal
					f(after, j)
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
