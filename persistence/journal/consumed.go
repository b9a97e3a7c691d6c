package journal

import (
	"context"
	"database/sql/driver"
	"math"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorrows"
)

// addNeededDescendants adds the descendants that unfinished actors have not consumed.
func (r *Reader) addNeededDescendants(ctx context.Context, needed map[int64]bool) error {
	var actors []entropy.JobID
	err := r.with(ctx, func(c *conn) error {
		const sql = `SELECT j.id FROM (SELECT DISTINCT target FROM job_link WHERE kind = 'ancestor') l
			CROSS JOIN entity e ON e.name = 'job:' || l.target CROSS JOIN job j ON j.ordinal = e.no WHERE j.finished_ms IS NULL`
		return c.each(ctx, sql, nil, func(row []driver.Value) error {
			actors = append(actors, entropy.JobID(str(row[0])))
			return nil
		})
	})
	for i := 0; i < len(actors) && err == nil; i++ {
		err = r.addUnconsumed(ctx, actors[i], needed)
	}
	return err
}

// addUnconsumed adds an actor's descendants, except those whose ends its saved state reflects.
func (r *Reader) addUnconsumed(ctx context.Context, id entropy.JobID, needed map[int64]bool) error {
	j, err := r.Job(ctx, id)
	if err != nil {
		return err
	}
	var through uint64 // the seq of the last consumed end
	var awaited map[string]bool
	if a := j.ActorRecord(); j.Spec.Named != nil {
		through = math.MaxUint64
		awaited, err = r.awaitedChildren(ctx, j)
	} else if a.Claims == 0 { // otherwise a retry may ask for any child again, by its key
		var keyed uint64
		if keyed, err = r.firstKeyedClaim(ctx, id); keyed == 0 {
			through = a.Ends
		}
	}
	if err != nil {
		return err
	}
	return r.with(ctx, func(c *conn) error {
		const sql = "SELECT j.ordinal, j.id, " + lastSeqOfJob + ` FROM job_link l CROSS JOIN job j ON j.ordinal = l.ordinal
			WHERE l.kind = 'ancestor' AND l.target = ?1 AND l.ordinal > (SELECT no FROM entity WHERE name = 'job:' || ?1)`
		return c.each(ctx, sql, []driver.Value{string(id)}, func(row []driver.Value) error {
			if uint64(num(row[2])) > through || awaited[str(row[1])] {
				needed[num(row[0])] = true
			}
			return nil
		})
	})
}

// firstKeyedClaim returns the version of the event in which an actor first chose a child's key or ID, or 0. Such an actor
// keeps all its children, because a child's record does not show how it is identified.
func (r *Reader) firstKeyedClaim(ctx context.Context, id entropy.JobID) (uint64, error) {
	const where = "WHERE v.entity = (SELECT no FROM entity WHERE name = ?1) AND v.version > ?2 AND +v.type = ?3"
	const sql = "SELECT " + eventColumns + eventTables + where + " UNION ALL SELECT " + eventColumns + keptTables + where + " ORDER BY 3 LIMIT ?4"
	for version := uint64(0); ; {
		var page entropy.EventPage
		args := []driver.Value{core.Entity(entropy.KindJob, string(id)), int64(version), jobs.JobChildrenClaimed, int64(compactEvents)}
		if err := r.readEvents(ctx, sql, args, &page); err != nil || len(page.Events) == 0 {
			return 0, err
		}
		for _, raw := range page.Events {
			e, err := jobs.DecodeJobEvent(raw)
			if version = raw.Version; err != nil || slices.ContainsFunc(e.Attrs.Actor.Claims, actorrows.Keyed) {
				return version, err
			}
		}
	}
}

// awaitedChildren returns the children whose ends a named actor has not handled.
func (r *Reader) awaitedChildren(ctx context.Context, j *entropy.Job) (map[string]bool, error) {
	turns, ids := j.ActorRecord().TurnRecord(), map[string]bool{}
	for _, id := range turns.Children {
		ids[id] = true
	}
	for first := turns.Inbox; first != 0 && first <= j.Version; first += compactEvents {
		events, err := r.JobEvents(ctx, j.ID, first, first+compactEvents-1)
		if err != nil {
			return nil, err
		}
		for _, raw := range events {
			e, err := jobs.DecodeJobEvent(raw)
			if err != nil {
				return nil, err
			}
			if m := e.Attrs.Mail; m != nil && m.Turn != nil && m.Turn.Origin != nil {
				ids[m.Turn.Origin.Child] = true
			}
		}
	}
	return ids, nil
}
