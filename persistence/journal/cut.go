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
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Cut says what to remove from the oldest part of a journal.
type Cut struct {
	// Upto is the last event that may go. The newest batches stay all the same.
	Upto uint64
	// Gone are the numbers of the ended jobs and actions that go with their events, as
	// [Reader.EachEnded] and [Reader.EndedActions] tell them, and of arrays. The others stay
	// as they are, with their events. A cut takes out of it what must stay: see [Journal.Narrow].
	Gone map[int64]bool
	// Files removes what jobs have outside the journal, before they go. Nil: nobody does.
	Files func([]*entropy.Job) error
	// Check, if not nil, is called before each transaction. An error stops the cut.
	Check func() error
	// Lock, if not nil, is held from each Check until its transaction is committed, so that
	// the answer stays true. Taps must not take it.
	Lock sync.Locker
	// Archive is a directory that gets the events before they go; "" means none.
	Archive string
	// ArchiveEvents is about how many events are archived before any is removed; 0 means 500,000.
	ArchiveEvents uint64

	mostAtOnce int // replaces the constant in tests
}

// CutReport says what went.
type CutReport struct {
	Events  uint64
	Jobs    int
	States  map[entropy.State]int64 // of the jobs
	Actions int
	Seq     uint64 // the events up to there are gone
}

// stepEvents is about how many events one transaction removes: who appends meanwhile waits
// for as long as that takes.
const stepEvents = 1_000

// Cut removes the oldest events, batch by batch, while others append. What lives on keeps
// its state, and the events that stay their seals. Stopped at any moment, by a power cut
// too, it leaves a whole journal that is cut a little less.
func (j *Journal) Cut(ctx context.Context, c Cut) (report CutReport, err error) {
	upto, err := j.cuttable(ctx, c.Upto)
	if err != nil {
		return report, err
	}
	linked, err := j.narrow(ctx, c.Gone, upto)
	if err != nil {
		return report, err
	}
	c.Gone = maps.Clone(c.Gone) // from here on, those that go with their last event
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

// cuttable returns the end of the last batch that may go.
func (j *Journal) cuttable(ctx context.Context, upto uint64) (seq uint64, err error) {
	err = j.with(ctx, func(c *conn) error {
		n, err := c.number(ctx, "SELECT max(last_seq) FROM (SELECT last_seq FROM batch_seal ORDER BY last_seq DESC LIMIT -1 OFFSET ?) WHERE last_seq <= ?",
			int64(tailBatches+1), int64(upto))
		seq = uint64(n)
		return err
	})
	return max(seq, j.cut.Load()), err
}

// piece are the events that one transaction removes, and what becomes of their entities.
type piece struct {
	end    sealRow
	count  uint64
	order  []int64
	lives  map[int64]*cutLife
	claims map[entropy.WorkerID]*Claim
}

func newPiece() *piece {
	return &piece{lives: make(map[int64]*cutLife), claims: make(map[entropy.WorkerID]*Claim)}
}

// cutLife is an entity of a piece.
type cutLife struct {
	no      int64
	name    string
	version uint64 // of the last event that goes
	events  []entropy.Event
	keep    *baseRow     // nil: it goes
	record  string       // of a job: what reading it begins from, if that is new
	job     *entropy.Job // one that goes
}

type baseRow struct {
	version uint64
	record  string
	crc     int64
}

// step removes some batches, but none that ends after upto.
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
	var gone []*cutLife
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

func (r *CutReport) add(gone []*cutLife) {
	for _, l := range gone {
		if l.job != nil {
			r.Jobs++
			if r.States == nil {
				r.States = make(map[entropy.State]int64)
			}
			r.States[l.job.State]++
		} else if kind, _ := entropy.SplitEntity(l.name); kind != entropy.KindArray {
			r.Actions++
		}
	}
}

// files removes what jobs that go have outside the journal.
func (c *Cut) files(gone []*cutLife) error {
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

// readPiece reads the next batches, and checks them: what is damaged stays.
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
		l = &cutLife{no: no, name: e.EntityID}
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
	if p.claims[g.worker] == nil { // what the events before had given may be of the same claim
		if p.claims[g.worker], err = readClaim(ctx, c, "claim_base", g.worker); err != nil {
			return err
		}
	}
	p.claims[g.worker].add(g)
	return nil
}

// grantOf returns what an assignment adds to its worker's claim.
func grantOf(e entropy.Event) (*grant, error) {
	d, err := entropy.DecodeJobEvent(e)
	if err != nil {
		return nil, err
	}
	a := &d.Attrs
	_, id := entropy.SplitEntity(e.EntityID)
	return &grant{a.WorkerID, a.Incarnation, a.ClaimSeq, entropy.Held{JobID: entropy.JobID(id), AssignmentID: a.AssignmentID}}, nil
}

// settle decides what stays of an entity.
func (l *cutLife) settle(ctx context.Context, c *conn, gone map[int64]bool) error {
	kind, id := entropy.SplitEntity(l.name)
	if kind == entropy.KindJob {
		return l.settleJob(ctx, c, gone[l.no])
	}
	if gone[l.no] {
		if version, err := c.number(ctx, "SELECT version FROM doc WHERE kind=? AND id=?", kind, id); err != nil || uint64(version) == l.version {
			return err
		}
	}
	return l.stay(ctx, c, "")
}

// settleJob keeps the state of a job as of the last event that goes. Of one that has ended
// job_record has it, and keeps it.
func (l *cutLife) settleJob(ctx context.Context, c *conn, gone bool) error {
	s, err := storedJob(ctx, c, l.no)
	if err != nil || s == nil {
		return errors.Join(err, fmt.Errorf("%s has events and no row", l.name))
	}
	if s.recorded > l.version {
		return l.stay(ctx, c, s.spec)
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

// stay notes the state of an entity after the last event that goes.
func (l *cutLife) stay(ctx context.Context, c *conn, spec string) error {
	entity, record := newLife(l.name), ""
	row, err := c.one(ctx, "SELECT record, version FROM base WHERE no=?", l.no)
	known := uint64(0)
	if err == nil && row != nil {
		known = uint64(num(row[1]))
		l.version = max(l.version, known) // a repaired journal has newer states than events
		if str(row[0]) == "" {            // it had ended, and evidence has come since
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

// remove does in one transaction what a piece says.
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
	if err := w.raiseFloor(context.Background(), 0); err != nil { // the job with the highest number may go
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
func (w *writer) forgetEntity(l *cutLife) error {
	delete(w.numbers, l.name)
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
