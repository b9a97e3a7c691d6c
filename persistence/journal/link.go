package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The kinds of rows of the table job_link.
const (
	linkAfter = "after" // the job waits for the target
	linkArray = "array" // the job is a member of the target

	linkParent   = "parent"   // the target submitted the job
	linkAncestor = "ancestor" // the target is an actor that is an ancestor of the job
)

// link is a row of the table job_link, without the ordinal of the job that has it.
type link struct{ kind, target string }

// linksOf returns a job's distinct links to other jobs and arrays.
func linksOf(j *entropy.Job) []link {
	s := &j.Spec
	if len(s.After) == 0 && s.Array == nil && j.Lineage == nil {
		return nil
	}
	links := append(make([]link, 0, len(s.After)+1), treeLinks(j)...)
	for _, d := range s.After {
		links = append(links, link{linkAfter, string(d.Job)})
	}
	if s.Array != nil {
		links = append(links, link{linkArray, string(s.Array.Of)})
	}
	slices.SortFunc(links, func(a, b link) int { return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.target, b.target)) })
	return slices.Compact(links)
}

func (v *verifier) compareLinks(p *replay, links []link) error {
	for _, l := range links {
		n, err := v.c.number(v.ctx, "SELECT count(*) FROM job_link WHERE kind=? AND target=? AND ordinal=?", l.kind, l.target, p.no)
		if err != nil {
			return err
		}
		if n != 1 {
			v.problem(p.lastSeq, p.name, "its link %s %s is missing from the table job_link", l.kind, l.target)
		}
	}
	return nil
}

// States returns the state of each of the jobs that exist.
func (r *Reader) States(ctx context.Context, ids []entropy.JobID) (map[entropy.JobID]entropy.State, error) {
	states := make(map[entropy.JobID]entropy.State, len(ids))
	names, err := json.Marshal(ids)
	if err != nil || len(ids) == 0 {
		return states, err
	}
	err = r.with(ctx, func(c *conn) error {
		const sql = "SELECT j.id, j.state FROM json_each(?) x JOIN entity e ON e.name = 'job:' || x.value JOIN job j ON j.ordinal = e.no"
		return c.each(ctx, sql, []driver.Value{string(names)}, func(row []driver.Value) error {
			states[entropy.JobID(str(row[0]))] = entropy.State(str(row[1]))
			return nil
		})
	})
	return states, err
}

// Members tallies an array's members by state. The tally is empty if the array does not exist.
func (r *Reader) Members(ctx context.Context, array entropy.JobID) (jobs.ArrayTally, error) {
	t := jobs.ArrayTally{States: make(map[entropy.State]int64)}
	err := r.with(ctx, func(c *conn) error {
		var bad int64 // the ordinal of the first unsuccessful member; ordinals follow index order
		const sql = `SELECT j.state, count(*), min(l.ordinal), max(j.finished_ms), sum(j.held) FROM job_link l JOIN job j ON j.ordinal = l.ordinal
			WHERE l.kind = 'array' AND l.target = ?1 AND l.ordinal > ifnull((SELECT no FROM entity WHERE name = 'array:' || ?1), 0)
			GROUP BY j.state` // older members are left over from a pruned array with the same ID
		err := c.each(ctx, sql, []driver.Value{string(array)}, func(row []driver.Value) error {
			s := entropy.State(str(row[0]))
			t.States[s] = num(row[1])
			if !s.Terminal() {
				t.Held += num(row[4])
				return nil
			}
			if at := time.UnixMilli(num(row[3])).UTC(); at.After(t.FinishedAt) {
				t.FinishedAt = at
			}
			if first := num(row[2]); s != entropy.Succeeded && (bad == 0 || first < bad) {
				t.BadState, bad = s, first
			}
			return nil
		})
		if err != nil || bad == 0 {
			return err
		}
		id, err := c.text(ctx, "SELECT id FROM job WHERE ordinal=?", bad)
		t.Bad = entropy.JobID(id)
		return err
	})
	return t, err
}

// EachBlocked calls f for every job that is waiting for dependencies, in submission order. Only the ID and Spec are
// loaded. Like [Reader.EachQueued], it reads in several transactions.
func (r *Reader) EachBlocked(ctx context.Context, f func(*entropy.Job) error) error {
	const sql = "SELECT j.ordinal, j.id, " +
		fullSpec + " FROM job j JOIN job_spec s ON s.ordinal = j.ordinal WHERE j.blocked = 1 AND j.ordinal > ? ORDER BY j.ordinal LIMIT ?"
	return scan(ctx, r, sql, scanRows, f, func(row []driver.Value) (*entropy.Job, error) {
		j := &entropy.Job{ID: entropy.JobID(str(row[1])), State: entropy.Scheduled, Blocked: true}
		return j, json.Unmarshal([]byte(str(row[2])), &j.Spec)
	})
}

// EachOpenArray calls f for every array that has unfinished members, with the count of those members.
func (r *Reader) EachOpenArray(ctx context.Context, f func(id entropy.JobID, open int) error) error {
	type open struct {
		id entropy.JobID
		n  int
	}
	var all []open
	err := r.with(ctx, func(c *conn) error {
		// Skip members that are older than the oldest unfinished job.
		const sql = `SELECT d.id, count(*) FROM doc d CROSS JOIN job_link l ON l.kind = 'array' AND l.target = d.id CROSS JOIN job j ON j.ordinal = l.ordinal
			WHERE d.kind = 'array' AND j.finished_ms IS NULL AND l.ordinal >= (SELECT min(ordinal) FROM (SELECT ordinal FROM lease UNION ALL
				SELECT (SELECT min(ordinal) FROM job WHERE state = s.value AND state NOT IN ('assigned', 'running')) FROM json_each('["scheduled", "pending", "lost", "retrying"]') s))
			GROUP BY d.id`
		return c.each(ctx, sql, nil, func(row []driver.Value) error {
			all = append(all, open{entropy.JobID(str(row[0])), int(num(row[1]))})
			return nil
		})
	})
	for i := 0; i < len(all) && err == nil; i++ {
		err = f(all[i].id, all[i].n)
	}
	return err
}

// UnmadeArrays returns the arrays that have members not yet created, ordered by ID.
func (r *Reader) UnmadeArrays(ctx context.Context) (arrays []*jobs.Array, err error) {
	err = r.with(ctx, func(c *conn) error {
		return c.each(ctx, `SELECT record FROM doc WHERE kind = 'array' AND instr(record, '"rest":') ORDER BY id`, nil, func(row []driver.Value) error {
			a := new(jobs.Array)
			err := json.Unmarshal([]byte(str(row[0])), a)
			if a.Unmade() > 0 {
				arrays = append(arrays, a)
			}
			return err
		})
	})
	return arrays, err
}

// Dependents returns up to limit jobs that depend on the given job or array, oldest first.
func (r *Reader) Dependents(ctx context.Context, id entropy.JobID, limit int) (ids []entropy.JobID, err error) {
	err = r.with(ctx, func(c *conn) error {
		const sql = `SELECT j.id FROM job_link l JOIN job j ON j.ordinal = l.ordinal WHERE l.kind = 'after' AND l.target = ? ORDER BY l.ordinal LIMIT ?`
		return c.each(ctx, sql, []driver.Value{string(id), int64(limit)}, func(row []driver.Value) error {
			ids = append(ids, entropy.JobID(str(row[0])))
			return nil
		})
	})
	return ids, err
}
