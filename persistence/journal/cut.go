package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Cut specifies the old events and entities that [Journal.Cut] removes.
type Cut struct {
	// Upto is the seq of the last event that may be removed. The newest batches are always kept.
	Upto uint64
	// Gone holds the entity numbers of the ended jobs, actions and arrays to remove with their events; see
	// [Reader.EachEnded] and [Reader.EndedActions]. The others are kept, with their events. The cut deletes from this
	// map any entity that must be kept; see [Journal.Narrow].
	Gone map[int64]bool
	// Files, if not nil, is called before jobs are removed, to delete their files outside the journal.
	Files func([]*entropy.Job) error
	// Check, if not nil, is called before each transaction. An error stops the cut.
	Check func() error
	// Lock, if not nil, is held from each Check until its transaction commits, so that the check remains valid.
	// Functions registered with [Journal.Tap] must not acquire it.
	Lock sync.Locker
	// Archive is the directory to which events are written before they are removed; "" disables archiving.
	Archive string
	// ArchiveEvents is about how many events are archived before any is removed; 0 means 500,000.
	ArchiveEvents uint64

	mostAtOnce int // overrides the constant mostAtOnce in tests
}

// CutReport summarizes the events and entities that a cut removed.
type CutReport struct {
	Events  uint64
	Jobs    int
	States  map[entropy.State]int64 // the removed jobs, counted by state
	Actions int
	Seq     uint64 // the events up to this seq have been removed
}

// stepEvents is the approximate number of events removed per transaction. Appends wait for each such transaction.
const stepEvents = 1_000

// Cut removes the oldest events, a few batches at a time, while appends continue. Surviving entities keep their state,
// and the hash chain over the remaining events stays valid. If Cut is interrupted, even by a power failure, the journal
// is consistent and merely has fewer events removed.
func (j *Journal) Cut(ctx context.Context, c Cut) (report CutReport, err error) {
	upto, err := j.cuttable(ctx, c.Upto)
	if err != nil {
		return report, err
	}
	linked, err := j.narrow(ctx, c.Gone, upto)
	if err != nil {
		return report, err
	}
	c.Gone = maps.Clone(c.Gone) // this copy excludes arrays and jobs linked by dependencies, which j.clear removes last
	for _, no := range slices.Concat(linked...) {
		delete(c.Gone, no)
	}
	for j.cut.Load() < upto {
		part := upto
		if c.Archive != "" {
			if part, err = j.archive(ctx, c.Archive, upto, cmp.Or(c.ArchiveEvents, archiveEvents)); err != nil {
				return report, err
			}
		}
		for j.cut.Load() < part {
			if err := j.step(ctx, &c, part, &report); err != nil {
				return report, err
			}
		}
	}
	report.Seq = j.cut.Load()
	return report, j.clear(ctx, &c, linked, &report)
}

// cuttable returns the last seq of the newest batch that may be removed.
func (j *Journal) cuttable(ctx context.Context, upto uint64) (seq uint64, err error) {
	err = j.with(ctx, func(c *conn) error {
		n, err := c.number(ctx, "SELECT max(last_seq) FROM (SELECT last_seq FROM batch_seal ORDER BY last_seq DESC LIMIT -1 OFFSET ?) WHERE last_seq <= ?",
			int64(tailBatches+1), int64(upto))
		seq = uint64(n)
		return err
	})
	return max(seq, j.cut.Load()), err
}

// piece is the set of events that one transaction removes, together with the effect on their entities.
type piece struct {
	end    sealRow
	count  uint64
	order  []int64
	lives  map[int64]*cutEntity
	claims map[entropy.WorkerID]*Claim
}

func newPiece() *piece {
	return &piece{lives: make(map[int64]*cutEntity), claims: make(map[entropy.WorkerID]*Claim)}
}

// cutEntity is an entity that loses events, or is removed entirely, in one transaction of [Journal.Cut].
type cutEntity struct {
	no      int64
	name    string
	version uint64 // the version of its last removed event
	events  []entropy.Event
	keep    *baseRow     // the state from which its replay will start; nil if the entity is removed
	record  string       // a job's new job_record, if it needs one
	job     *entropy.Job // set for a job that is removed
}

type baseRow struct {
	version uint64
	record  string
	crc     int64
}

// step removes the oldest few batches of events in one transaction. It removes no batch that ends after the seq upto.
func (j *Journal) step(ctx context.Context, c *Cut, upto uint64, report *CutReport) error {
	began := time.Now()
	var p *piece
	err := j.with(ctx, func(conn *conn) (err error) {
		p, err = j.readPiece(ctx, conn, upto)
		for i := 0; err == nil && i < len(p.order); i++ {
			err = p.lives[p.order[i]].settle(ctx, conn, c.Gone)
		}
		return err
	})
	if err != nil {
		return err
	}
	var gone []*cutEntity
	for _, no := range p.order {
		if l := p.lives[no]; l.keep == nil {
			gone = append(gone, l)
		}
	}
	if err := j.removePiece(ctx, c, p, gone); err != nil {
		return err
	}
	j.cut.Store(p.end.last)
	report.Events += p.count
	report.add(gone)
	return retry.Sleep(ctx, time.Since(began))
}

func (r *CutReport) add(gone []*cutEntity) {
	for _, l := range gone {
		if l.job != nil {
			r.Jobs++
			if r.States == nil {
				r.States = make(map[entropy.State]int64)
			}
			r.States[l.job.State]++
		} else if kind, _ := entropy.SplitEntity(l.name); kind != jobs.KindArray {
			r.Actions++
		}
	}
}

// files passes the jobs that are being removed to c.Files.
func (c *Cut) files(gone []*cutEntity) error {
	var jobs []*entropy.Job
	for _, l := range gone {
		if l.job != nil {
			jobs = append(jobs, l.job)
		}
	}
	if c.Files == nil || len(jobs) == 0 {
		return nil
	}
	return c.Files(jobs)
}

// readPiece reads and verifies the next batches to remove. Damaged batches are never removed.
func (j *Journal) readPiece(ctx context.Context, c *conn, upto uint64) (*piece, error) {
	begin, err := beginning(ctx, c, j.clusterID)
	if err != nil {
		return nil, err
	}
	p := newPiece()
	seals, err := sealsBetween(ctx, c, begin.last, upto)
	if err != nil || len(seals) == 0 {
		return nil, errors.Join(err, nothingToCut(seals))
	}
	k := &checker{next: begin.last + 1}
	k.start(begin.sum)
	for _, s := range seals {
		if p.count > 0 && s.last-begin.last > stepEvents {
			break
		}
		err := c.each(ctx, "SELECT "+eventColumns+", v.entity"+eventTables+"WHERE v.seq >= ? AND v.seq <= ? ORDER BY v.seq",
			[]driver.Value{int64(k.next), int64(s.last)},
			func(row []driver.Value) error {
				if err := k.row(row); err != nil {
					return err
				}
				return p.add(ctx, c, row)
			})
		if err == nil {
			err = k.seal(s)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot remove the oldest events: %w", err)
		}
		p.end = s
	}
	return p, nil
}

func nothingToCut(seals []sealRow) error {
	if len(seals) == 0 {
		return errors.New("there is no batch to remove")
	}
	return nil
}

func (p *piece) add(ctx context.Context, c *conn, row []driver.Value) error {
	e, err := decodeRow(row)
	if err != nil {
		return err
	}
	p.count++
	no := num(row[6])
	l := p.lives[no]
	if l == nil {
		l = &cutEntity{no: no, name: e.EntityID}
		p.lives[no], p.order = l, append(p.order, no)
	}
	l.version, l.events = e.Version, append(l.events, e)
	if e.Type != entropy.JobAssigned {
		return nil
	}
	g, err := grantOf(e)
	if err != nil || !g.claimed() {
		return err
	}
	if p.claims[g.worker] == nil { // earlier removed events may have answered the same request for jobs
		if p.claims[g.worker], err = readClaim(ctx, c, "claim_base", g.worker); err != nil {
			return err
		}
	}
	p.claims[g.worker].add(g)
	return nil
}

// grantOf extracts from a job.assigned event the assignment, its worker, and the worker's request that it answered.
func grantOf(e entropy.Event) (*grant, error) {
	d, err := jobs.DecodeJobEvent(e)
	if err != nil {
		return nil, err
	}
	a := &d.Attrs
	_, id := entropy.SplitEntity(e.EntityID)
	return &grant{a.WorkerID, a.Incarnation, a.ClaimSeq, entropy.Held{JobID: entropy.JobID(id), AssignmentID: a.AssignmentID}}, nil
}

// settle decides whether the entity is removed along with its events. If it survives, settle sets l.keep to its state
// after the last removed event, from which later replays start.
func (l *cutEntity) settle(ctx context.Context, c *conn, gone map[int64]bool) error {
	kind, id := entropy.SplitEntity(l.name)
	if kind == entropy.KindJob {
		return l.settleJob(ctx, c, gone[l.no])
	}
	if gone[l.no] {
		if version, err := c.number(ctx, "SELECT version FROM doc WHERE kind=? AND id=?", kind, id); err != nil || uint64(version) == l.version {
			return err
		}
	}
	return l.computeBase(ctx, c, "")
}

// settleJob implements the method settle for a job. If a surviving job has ended, its snapshot is stored only in the
// table job_record, and l.keep.record stays empty.
func (l *cutEntity) settleJob(ctx context.Context, c *conn, gone bool) error {
	s, err := storedJob(ctx, c, l.no)
	if err != nil || s == nil {
		return errors.Join(err, fmt.Errorf("%s has events and no row", l.name))
	}
	if s.recorded > l.version {
		return l.computeBase(ctx, c, s.spec)
	}
	newest := s.version
	s.version = l.version
	j, err := s.load(ctx, c)
	if err != nil {
		return err
	}
	if gone && newest == l.version && j.State.Terminal() {
		l.job = j
		return nil
	}
	record, err := j.EncodeRecord()
	if err != nil {
		return err
	}
	if s.recorded < l.version {
		l.record = string(record)
	}
	l.keep = &baseRow{version: l.version, crc: baseCRC(l.name, l.version, string(record), s.spec)}
	if !j.State.Terminal() {
		l.keep.record = string(record)
	}
	return nil
}

// computeBase sets l.keep to the entity's state after its last removed event.
func (l *cutEntity) computeBase(ctx context.Context, c *conn, spec string) error {
	entity, record := newReplayState(l.name), ""
	row, err := c.one(ctx, "SELECT record, version FROM base WHERE no=?", l.no)
	known := uint64(0)
	if err == nil && row != nil {
		known = uint64(num(row[1]))
		l.version = max(l.version, known) // in a repaired journal, a state may be newer than the events
		if str(row[0]) == "" {            // the job had already ended; later events only record results that came too late
			l.keep = &baseRow{version: l.version}
			return nil
		}
		err = entity.begin(str(row[0]), spec)
	}
	for i := 0; i < len(l.events) && err == nil; i++ {
		if l.events[i].Version <= known {
			continue
		}
		if err = entity.apply(l.events[i]); err != nil {
			err = fmt.Errorf("%s at seq %d: %w", l.name, l.events[i].Seq, err)
		}
	}
	if err == nil {
		record, err = entity.record()
	}
	l.keep = &baseRow{version: l.version, record: record, crc: baseCRC(l.name, l.version, record, spec)}
	return err
}

// remove deletes the events and entities that p selects, within the current transaction. For each surviving entity it
// stores a snapshot that replaces the deleted events.
func (w *writer) remove(p *piece) error {
	if p.end.last > 0 {
		if err := w.keepEvents(p); err != nil {
			return err
		}
		for _, q := range []struct {
			sql  string
			args []driver.Value
		}{
			{"DELETE FROM event WHERE seq <= ?", []driver.Value{int64(p.end.last)}},
			{"DELETE FROM batch_seal WHERE last_seq <= ?", []driver.Value{int64(p.end.last)}},
			{"INSERT OR REPLACE INTO cut(one, seq, sha256, at_ms) VALUES (1,?,?,?)", []driver.Value{int64(p.end.last), p.end.sum[:], w.now()}},
		} {
			if err := w.exec(q.sql, q.args...); err != nil {
				return err
			}
		}
	}
	if err := w.raiseFloor(context.Background(), 0); err != nil { // keep the highest job number reserved even if its job is removed
		return err
	}
	for _, no := range p.order {
		l := p.lives[no]
		if l.keep == nil {
			if err := w.forgetEntity(l); err != nil {
				return err
			}
			continue
		}
		if err := w.exec("INSERT OR REPLACE INTO base(no, version, record, crc) VALUES (?,?,?,?)", no, int64(l.keep.version), l.keep.record, l.keep.crc); err != nil {
			return err
		}
		if l.record == "" {
			continue
		}
		if err := w.exec(`INSERT INTO job_record(ordinal, version, record) VALUES (?,?,?) ON CONFLICT(ordinal) DO UPDATE
			SET version = excluded.version, record = excluded.record WHERE version < excluded.version`, no, int64(l.version), l.record); err != nil {
			return err
		}
	}
	for _, no := range p.order {
		if l := p.lives[no]; l.keep == nil && strings.HasPrefix(l.name, jobs.KindArray+":") {
			if err := w.forgetArray(no); err != nil {
				return err
			}
		}
	}
	return w.keepClaims(p)
}

// keepClaims stores the claims whose events p deletes.
func (w *writer) keepClaims(p *piece) error {
	for id, c := range p.claims {
		items, err := json.Marshal(c.Items)
		if err == nil {
			err = w.exec("INSERT OR REPLACE INTO claim_base(worker_id, incarnation, claim_seq, items) VALUES (?,?,?,?)",
				string(id), int64(c.Incarnation), int64(c.ClaimSeq), string(items))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// forgetEntity removes all rows of an entity that has ended.
func (w *writer) forgetEntity(l *cutEntity) error {
	delete(w.numbers, l.name)
	if err := w.notePruned(l.name); err != nil {
		return err
	}
	if err := w.forgetNumber(l); err != nil {
		return err
	}
	kind, id := entropy.SplitEntity(l.name)
	tables := []string{"DELETE FROM kept_event WHERE entity=?", "DELETE FROM base WHERE no=?", "DELETE FROM entity WHERE no=?"}
	if l.job == nil {
		if err := w.exec("DELETE FROM doc WHERE kind=? AND id=?", kind, id); err != nil {
			return err
		}
		tables = append(tables, "DELETE FROM action WHERE ordinal=?")
	} else {
		for k, v := range l.job.Spec.Labels {
			if err := w.exec("DELETE FROM job_label WHERE key=? AND value=? AND ordinal=?", k, v, l.no); err != nil {
				return err
			}
		}
		for _, link := range linksOf(l.job) {
			if err := w.exec("DELETE FROM job_link WHERE kind=? AND target=? AND ordinal=?", link.kind, link.target, l.no); err != nil {
				return err
			}
		}
		if array := arrayOfMember(l.job); array != "" {
			if err := w.exec(deleteUnshared+" AND array=?", array); err != nil {
				return err
			}
		}
		tables = append(tables, "DELETE FROM job WHERE ordinal=?", "DELETE FROM job_spec WHERE ordinal=?", "DELETE FROM job_record WHERE ordinal=?")
	}
	for _, sql := range tables {
		if err := w.exec(sql, l.no); err != nil {
			return err
		}
	}
	return nil
}
