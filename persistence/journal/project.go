package journal

import (
	"encoding/json"
	"reflect"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file computes the rows of the derived tables from an entity's state. The writer stores these rows, and Verify
// recomputes them from the events.

// jobRow is a job's data in the tables job, job_spec, job_label and job_record, without the ordinal.
type jobRow struct {
	id                string
	version           uint64
	state             string
	schedulingColumns                // columns that seldom change
	same              bool           // schedulingColumns are unchanged
	record            string         // "" if no record is stored at this version
	edited            *editedColumns // nil unless the job was edited
	effect            jobEffect      // not a column
	*fixedColumns                    // nil unless the job is new
}

// fixedColumns are the columns of a job that only an edit can change.
type fixedColumns struct {
	name, queue, tenant, handler string
	demand, dir                  string
	created                      int64
	number                       uint64
	spec                         string
	labels                       map[string]string
	links                        []link
	member                       bool
	principal, retryOf, title    string
	search, group                any // a string, or nil
}

// schedulingColumns are the columns of a job that only some of its events change.
type schedulingColumns struct {
	held, excluded, retried  bool
	blocked                  bool
	priority                 int
	duration                 int64 // milliseconds
	eligible, wake, finished timeColumn
}

func schedulingColumnsOf(j *entropy.Job) schedulingColumns {
	return schedulingColumns{held: j.Held || j.ActorHeld(), excluded: len(j.Excluded) > 0, retried: j.Retried(), blocked: j.Blocked,
		priority: j.Priority(), eligible: milli(j.EligibleAt), wake: wakeOf(j), finished: milli(j.FinishedAt), duration: durationOf(j)}
}

// recordEvery is the maximum number of events between two records (snapshots) of a job, or before the first. Most
// jobs end sooner and never get one: their few events suffice, and a record would be a third of their storage.
const recordEvery = 16

func wantsRecord(j *entropy.Job, before uint64) bool {
	return j.Version/recordEvery != before/recordEvery
}

// bulkyStep reports whether a change to an actor's job has large events, because it records many requests for child
// jobs or many bytes of messages. The job's snapshot is then stored at once. Each request from the actor loads the job,
// and without the snapshot would decode those events again.
func bulkyStep(before, j *entropy.Job) bool {
	const manyClaims, manyBytes = 32, 4 << 10
	if before == nil || j.Actor == nil {
		return false
	}
	was, is := before.ActorRecord(), j.Actor
	return is.Children-is.Unclaimed > was.Children-was.Unclaimed+manyClaims || j.Mail().Stored > before.Mail().Stored+manyBytes
}

// newJobRow returns a job's row after a change. The argument before is the job's previous state, or nil if unknown. If
// shared is nil, the row holds the full spec.
func newJobRow(j, before *entropy.Job, expected uint64, shared *sharedSpec) (*jobRow, error) {
	row := &jobRow{id: string(j.ID), version: j.Version, state: string(j.State), schedulingColumns: schedulingColumnsOf(j)}
	var err error
	if row.edited, err = editedColumnsOf(before, j); err != nil {
		return nil, err
	}
	if wantsRecord(j, expected) || row.edited != nil || bulkyStep(before, j) {
		record, err := j.EncodeRecord()
		if err != nil {
			return nil, err
		}
		row.record = string(record)
	}
	if expected == 0 {
		return row, row.addSpec(j, shared)
	}
	row.same = before != nil && row.schedulingColumns == schedulingColumnsOf(before)
	return row, nil
}

// stateBefore returns the job's state before the change, or nil if the caller did not provide it.
func stateBefore(c *core.Change) *entropy.Job {
	if b, ok := c.Before.(*entropy.Job); ok && b != nil && b.Version == c.Expected {
		return b
	}
	return nil
}

// addSpec adds the fixedColumns.
func (r *jobRow) addSpec(j *entropy.Job, shared *sharedSpec) error {
	spec, err := j.EncodeSpec()
	if err != nil {
		return err
	}
	if shared != nil {
		spec = shared.shorten(spec)
	}
	r.fixedColumns = new(fixedColumns)
	if r.demand, err = encodeDemand(&j.Spec); err != nil {
		return err
	}
	r.name, r.queue, r.tenant, r.handler = j.Spec.Name, j.QueueName(), j.TenantName(), j.Spec.Handler
	r.created, r.spec, r.labels = j.CreatedAt.UnixMilli(), string(spec), j.Spec.Labels
	r.links, r.number, r.group, r.dir = linksOf(j), j.Number, groupOf(j), j.SubmittedDir()
	r.member, r.principal, r.retryOf, r.title, r.search = j.Spec.Array != nil, j.Principal, string(j.Spec.RetryOf), titleOf(&j.Spec), searchColumn(&j.Spec)
	return nil
}

// encodeDemand returns a spec's placement requirements as JSON, or "" for the many jobs that have none. It omits
// the handler, which has its own column.
func encodeDemand(s *entropy.JobSpec) (string, error) {
	d := s.Demand()
	d.Handler = ""
	if reflect.ValueOf(&d).Elem().IsZero() {
		return "", nil
	}
	b, err := json.Marshal(d)
	if string(b) == "{}" {
		return "", err
	}
	return string(b), err
}

// timeColumn is a time in Unix milliseconds, or NULL. Unlike a driver.Value, it needs no allocation.
type timeColumn struct {
	ms  int64
	set bool
}

func (c timeColumn) value() any {
	if !c.set {
		return nil
	}
	return c.ms
}

func milli(t *time.Time) timeColumn {
	if t == nil {
		return timeColumn{}
	}
	return timeColumn{t.UnixMilli(), true}
}

func newDocRow(kind, id string, state any) (*docRow, error) {
	record, err := json.Marshal(state)
	return &docRow{kind: kind, id: id, record: string(record)}, err
}

// normalizeWorker returns a copy of w with empty collections set to nil. Its events do not distinguish the two, so its record
// must not either.
func normalizeWorker(w *jobs.Worker) *jobs.Worker {
	c := *w
	if len(c.Labels) == 0 {
		c.Labels = nil
	}
	if len(c.Resources) == 0 {
		c.Resources = nil
	}
	if len(c.Handlers) == 0 {
		c.Handlers = nil
	}
	return &c
}

// leaseStep is a change's effect on the lease table.
type leaseStep struct {
	drop  bool        // delete the job's row
	grant *jobs.Lease // then insert this lease, which fails if the job still has one
}

// grant is one assignment given to a worker in reply to a claim, its request for jobs.
type grant struct {
	worker                entropy.WorkerID
	incarnation, claimSeq uint64
	item                  entropy.Held
}

// claimed reports whether the assignment answered a worker's request for jobs (a claim). That is not so for a job sent
// to the worker in advance, whose assignment is created when the worker acknowledges it.
func (g *grant) claimed() bool { return g.claimSeq != 0 }

// planLease computes how a job's change affects the lease table, and which assignments it adds to the claim table.
func (e *entry) planLease(j *entropy.Job) error {
	events := e.change.Events
	var ended, endedFirst bool
	granted, reattached := -1, false // granted is the index of the event that created the lease
	for i := range events {
		switch events[i].Type {
		case entropy.JobAssigned:
			granted, endedFirst, reattached = i, ended, false
		case jobs.JobReattached:
			granted, reattached = i, true
		case entropy.JobReleased, entropy.JobLost, jobs.JobAttemptFailed, jobs.JobPreempted, jobs.JobSnoozed, jobs.JobSlept:
			ended = true
		}
	}
	switch {
	case j.Lease == nil:
		e.lease.drop = granted >= 0 || mayHoldLease(&e.change)
	case granted >= 0:
		e.lease = leaseStep{drop: endedFirst || reattached, grant: j.Lease}
	}
	return e.addGrants(j, granted, reattached)
}

// mayHoldLease reports whether the job can have had a lease before the change.
func mayHoldLease(c *core.Change) bool {
	b := stateBefore(c)
	return c.Expected > 0 && (b == nil || b.Lease != nil)
}

// addGrants collects the job.assigned events for the claim table. It avoids decoding the event that created the
// current lease.
func (e *entry) addGrants(j *entropy.Job, granted int, reattached bool) error {
	for i := range e.change.Events {
		ev := &e.change.Events[i]
		if ev.Type != entropy.JobAssigned {
			continue
		}
		if l := j.Lease; l != nil && i == granted && !reattached {
			e.claims = append(e.claims, grant{l.WorkerID, l.Incarnation, l.ClaimSeq, entropy.Held{JobID: j.ID, AssignmentID: l.AssignmentID}})
			continue
		}
		d, err := jobs.DecodeJobEvent(*ev)
		if err != nil {
			return err
		}
		a := &d.Attrs
		e.claims = append(e.claims, grant{a.WorkerID, a.Incarnation, a.ClaimSeq, entropy.Held{JobID: j.ID, AssignmentID: a.AssignmentID}})
	}
	return nil
}

// Claim is a worker's latest request for jobs and its result, stored so that a retry gets the same reply.
type Claim struct {
	Incarnation uint64
	ClaimSeq    uint64
	Items       []entropy.Held // every assignment the claim was given, oldest first; Spooled is never set
}

// add records the assignment g if it answered the same request as c. If it answered a newer request, c is reset to that
// request. If it answered an older one, it is ignored.
func (c *Claim) add(g *grant) {
	switch {
	case g.incarnation == c.Incarnation && g.claimSeq == c.ClaimSeq:
		c.Items = append(c.Items, g.item)
	case g.incarnation > c.Incarnation || g.incarnation == c.Incarnation && g.claimSeq > c.ClaimSeq:
		*c = Claim{Incarnation: g.incarnation, ClaimSeq: g.claimSeq, Items: []entropy.Held{g.item}}
	}
}
