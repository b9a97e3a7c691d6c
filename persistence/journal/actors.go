package journal

import (
	"context"
	"database/sql/driver"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorrows"
)

// Actors returns the histories of the actors. It is for use inside the control plane.
func (j *Journal) Actors() actorrows.History { return actorHistory{j} }

// actorHistory implements [actorrows.History], which documents its methods.
type actorHistory struct{ j *Journal }

// lastSeqOfJob is the seq of the newest event of the job j. If a repair has lost that event, it is above all others.
const lastSeqOfJob = `coalesce((SELECT seq FROM event WHERE entity = j.ordinal AND version = j.version),
	(SELECT seq FROM kept_event WHERE entity = j.ordinal AND version = j.version), 1 << 62)`

// isActor selects the jobs j that have had mail. A young named actor has no record r yet, because it has no attempts.
const isActor = `(instr(j.grp, ' ` + jobs.LabelKind + `=') OR instr(r.record, '"mailbox":{'))`

func (h actorHistory) Each(ctx context.Context, f func(*entropy.Job) error) error {
	return h.j.eachJob(ctx, "SELECT "+jobColumns+" FROM job j "+jobJoins+
		" WHERE +j.finished_ms IS NULL AND "+isActor+" AND j.ordinal > ? ORDER BY j.ordinal LIMIT ?", f)
}

func (h actorHistory) EachEnded(ctx context.Context, actor entropy.JobID, seq uint64, f func(*entropy.Job) error) error {
	const sql = `SELECT j.id FROM job_link l CROSS JOIN job j ON j.ordinal = l.ordinal
		WHERE l.kind = 'ancestor' AND l.target = ? AND +j.finished_ms IS NOT NULL AND ` + lastSeqOfJob + " > ?"
	ids, err := selectAll(ctx, h.j, func(row []driver.Value) entropy.JobID { return entropy.JobID(str(row[0])) }, sql, string(actor), int64(seq))
	for i := 0; i < len(ids) && err == nil; i++ {
		var j *entropy.Job
		if j, err = h.j.Job(ctx, ids[i]); err == nil {
			err = f(j)
		} else if entropy.ErrorCode(err) == entropy.CodeNotFound { // it was pruned meanwhile
			err = nil
		}
	}
	return err
}

func (h actorHistory) SeqBefore(ctx context.Context, t time.Time) (uint64, error) {
	low := h.j.Removed()
	for high := h.j.newest(); low < high; {
		var page entropy.EventPage
		middle := (low + high + 1) / 2
		if err := h.j.readEvents(ctx, "SELECT "+eventColumns+eventTables+"WHERE v.seq = ?", []driver.Value{int64(middle)}, &page); err != nil {
			return 0, err
		}
		if len(page.Events) == 0 || page.Events[0].TS.Before(t) {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low, nil
}

func (h actorHistory) Size(ctx context.Context, id entropy.JobID, first, last uint64) (n int64, err error) {
	const sum = "(SELECT coalesce(sum(octet_length(body)), 0) FROM "
	const where = " WHERE entity = (SELECT no FROM entity WHERE name = ?1) AND version BETWEEN ?2 AND ?3 AND +type IN (?4, ?5, ?6, ?7, ?8))"
	err = h.j.with(ctx, func(c *conn) error {
		n, err = c.number(ctx, "SELECT "+sum+"event"+where+" + "+sum+"kept_event"+where, core.Entity(entropy.KindJob, string(id)), int64(first), int64(last),
			jobs.JobMessageReceived, jobs.JobMessageDelayed, jobs.JobMessageReplied, jobs.JobStateSaved, jobs.JobTurnsCommitted)
		return err
	})
	return n, err
}

// compactEvents is how many events of an actor are read at once. Each may hold a megabyte.
const compactEvents = 256

func (h actorHistory) Compact(ctx context.Context, id entropy.JobID, before time.Time, guard func(func() error) error) error {
	j, err := h.j.Job(ctx, id)
	if err != nil {
		return err
	}
	needed, err := h.neededEvents(ctx, j) // a later state of the job needs none of the others
	const ofJob = "entity = (SELECT no FROM entity WHERE name = ?)"
	const sql = "SELECT " + eventColumns + keptTables + "WHERE v." + ofJob + " AND v.version > ? ORDER BY v.version LIMIT ?"
	entity := core.Entity(entropy.KindJob, string(id))
	for after, more := uint64(1), true; more && err == nil; { // the submission stays
		var page entropy.EventPage
		var covered []uint64
		err = h.j.readEvents(ctx, sql, []driver.Value{entity, int64(after), int64(compactEvents)}, &page)
		more = len(page.Events) == compactEvents
		for _, e := range page.Events {
			if after = e.Version; e.TS.Before(before) && e.Type != jobs.JobEdited && !needed.has(e.Version) {
				covered = append(covered, e.Version)
			}
		}
		if err == nil && len(covered) > 0 {
			err = guard(func() error {
				return h.j.chore(ctx, func(w *writer) error {
					const note = "INSERT INTO storage_change(tenant, entity) SELECT tenant, ? FROM storage_tenant WHERE tenant = ?"
					if err := w.exec(note, actorrows.Compacted+entity, j.TenantName()); err != nil {
						return err
					}
					return w.exec("DELETE FROM kept_event WHERE "+ofJob+" AND version IN (SELECT value FROM json_each(?))", entity, asJSON(covered))
				})
			})
		}
	}
	return err
}

// versionSet selects events of one job.
type versionSet struct {
	listed []uint64 // ascending
	from   uint64   // also all from this version on, unless it is 0
}

func (s versionSet) has(version uint64) bool {
	_, listed := slices.BinarySearch(s.listed, version)
	return listed || s.from != 0 && version >= s.from
}

// neededEvents returns the events that an actor may still read.
func (h actorHistory) neededEvents(ctx context.Context, j *entropy.Job) (s versionSet, err error) {
	a := j.ActorRecord()
	if s.listed, s.from = a.TurnEvents(); j.Spec.Named == nil {
		var mail []uint64
		var keyed uint64
		if mail, err = h.mailEvents(ctx, j); err == nil {
			keyed, err = h.j.firstKeyedClaim(ctx, j.ID)
		}
		s.listed, s.from = append(append(mail, a.Began, keyed), s.listed...), a.Claims
	}
	slices.Sort(s.listed)
	return s, err
}

// mailEvents returns the versions of an unnamed actor's newest [jobs.MaxMailbox] messages, and of their replies.
// Those include all open messages, and the others' keys must still be recognized.
func (h actorHistory) mailEvents(ctx context.Context, j *entropy.Job) (versions []uint64, _ error) {
	const where = "WHERE v.entity = (SELECT no FROM entity WHERE name = ?1) AND v.version < ?2 AND +v.type IN (?3, ?4)"
	const sql = "SELECT " + eventColumns + eventTables + where + " UNION ALL SELECT " + eventColumns + keptTables + where + " ORDER BY 3 DESC LIMIT ?5"
	for below, messages, more := j.Version+1, 0, true; more; {
		var page entropy.EventPage
		args := []driver.Value{core.Entity(entropy.KindJob, string(j.ID)), int64(below),
			jobs.JobMessageReceived, jobs.JobMessageReplied, int64(compactEvents)}
		if err := h.j.readEvents(ctx, sql, args, &page); err != nil {
			return nil, err
		}
		more = len(page.Events) > 0
		for _, raw := range page.Events {
			e, err := jobs.DecodeJobEvent(raw)
			if err != nil {
				return nil, err
			}
			if below, versions = raw.Version, append(versions, raw.Version, e.Attrs.Mail.Delayed); e.Type == jobs.JobMessageReceived {
				messages++
			}
			if messages == jobs.MaxMailbox {
				return versions, nil
			}
		}
	}
	return versions, nil
}
