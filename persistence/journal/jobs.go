package journal

import (
	"context"
	"database/sql/driver"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Job returns the full state of a job, or CodeNotFound.
func (r *Reader) Job(ctx context.Context, id entropy.JobID) (job *entropy.Job, err error) {
	err = r.with(ctx, func(c *conn) error {
		row, err := c.one(ctx, "SELECT "+jobColumns+" FROM job j "+jobJoins+" WHERE j.ordinal=(SELECT no FROM entity WHERE name=?)",
			core.Entity(entropy.KindJob, string(id)))
		if err != nil {
			return err
		}
		if row == nil {
			return entropy.Errorf(entropy.CodeNotFound, "job %s not found", id).WithHint("list the jobs with: entropy jobs")
		}
		s := scanJob(row)
		job, err = s.load(ctx, c)
		return err
	})
	return job, err
}

// stored is a job as read from the tables: its latest JSON snapshot (the record), if any, and its current version.
// Replaying the events after the snapshot gives the current state.
type stored struct {
	ordinal  int64
	id       string
	version  uint64
	spec     string
	recorded uint64 // the job's version in the record; 0 if there is no record
	record   string

	omitEnv bool   // load need not decode the environment variables
	foldKey string // set only in a listing with JobFilter.Fold
}

// jobColumns and jobJoins select the columns that scanJob reads. The job table must have the alias j.
const (
	jobColumns = "j.ordinal, j.id, j.version, " + fullSpec + ", r.version, r.record"
	jobJoins   = "JOIN job_spec s ON s.ordinal = j.ordinal LEFT JOIN job_record r ON r.ordinal = j.ordinal"
)

func scanJob(row []driver.Value) stored {
	return stored{ordinal: num(row[0]), id: str(row[1]), version: uint64(num(row[2])), spec: str(row[3]),
		recorded: uint64(num(row[4])), record: str(row[5])}
}

// storedJob returns the job with the given entity number, or nil if there is none.
func storedJob(ctx context.Context, c *conn, no int64) (*stored, error) {
	row, err := c.one(ctx, "SELECT "+jobColumns+" FROM job j "+jobJoins+" WHERE j.ordinal=?", no)
	if row == nil || err != nil {
		return nil, err
	}
	s := scanJob(row)
	return &s, nil
}

// recordedJob decodes the job's stored record (snapshot), without applying later events.
func (s *stored) recordedJob() (*entropy.Job, error) {
	if s.record == "" {
		return &entropy.Job{ID: entropy.JobID(s.id)}, nil
	}
	spec := []byte(s.spec)
	if s.omitEnv {
		spec = emptyEnv(spec)
	}
	j, err := jobs.DecodeJob([]byte(s.record), spec)
	if err != nil {
		err = fmt.Errorf("job %s: %w", s.id, err)
	}
	return j, err
}

// load rebuilds the job by applying the later events to its stored snapshot, if it has one.
func (s *stored) load(ctx context.Context, c *conn) (*entropy.Job, error) {
	j, err := s.recordedJob()
	if err != nil || s.recorded == s.version {
		return j, err
	}
	const sql = "SELECT " + eventColumns + eventTables + "WHERE v.entity=? AND v.version > ? AND v.version <= ? ORDER BY v.version"
	err = c.each(ctx, sql, []driver.Value{s.ordinal, int64(s.recorded), int64(s.version)}, func(row []driver.Value) error {
		return s.applyRow(j, row)
	})
	if j.Version != s.version { // a concurrent Journal.Cut may have replaced the events with a newer snapshot
		if now, nerr := storedJob(ctx, c, s.ordinal); nerr == nil && now != nil && now.recorded > s.recorded {
			return now.load(ctx, c)
		}
	}
	if err == nil && j.Version != s.version {
		err = damagedAt(0, "job %s: its events lead to version %d, not to %d", s.id, j.Version, s.version)
	}
	return j, err
}

// listed loads the job for a listing, omitting its environment if f.OmitEnv is set.
func (s *stored) listed(ctx context.Context, c *conn, f *entropy.JobFilter) (j *entropy.Job, err error) {
	if s.omitEnv = f.OmitEnv; s.record != "" { // otherwise the first event has the spec
		if s.spec, err = c.expand(s.spec); err != nil {
			return nil, err
		}
	}
	if j, err = s.load(ctx, c); err == nil && f.OmitEnv {
		pages.OmitEnv(j)
	}
	return j, err
}

// applyRow applies a row of the table event to a job.
func (s *stored) applyRow(j *entropy.Job, row []driver.Value) error {
	e, err := decodeRow(row)
	if err != nil {
		return err
	}
	if s.omitEnv && e.Type == entropy.JobSubmitted {
		e.Attrs = emptyEnv(e.Attrs)
	}
	d, err := jobs.DecodeJobEvent(e)
	if err != nil {
		return err
	}
	return j.Apply(d)
}
