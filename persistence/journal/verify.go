package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"os"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// VerifyFile runs [Reader.Verify] on the journal at path. It only reads, so a control plane may be running. Damage
// is listed in the report; an error means that the check could not be completed.
func VerifyFile(ctx context.Context, path string) (Report, error) {
	r, err := OpenReader(ctx, path)
	if err != nil {
		return Report{Path: path}, err
	}
	report, err := r.Verify(ctx, nil)
	return report, errors.Join(err, r.Close())
}

// Verify checks the whole journal: SQLite's own structures; each event's seq, checksum and seal; that each entity's
// versions are gapless; and that replaying each entity reproduces its derived rows byte for byte. It reads one
// snapshot in parallel, which prevents WAL resets until it finishes. If progress is not nil, it is called
// periodically.
func (r *Reader) Verify(ctx context.Context, progress func(done, total uint64)) (report Report, err error) {
	return r.verify(ctx, &verifyTally{tell: progress})
}

// VerifyJobs is like [Reader.Verify], and also passes every replayed job to a callback. The calls are serialized but in
// no particular order.
func (r *Reader) VerifyJobs(ctx context.Context, each func(*entropy.Job)) (Report, error) {
	return r.verify(ctx, &verifyTally{each: each})
}

func (r *Reader) verify(ctx context.Context, tally *verifyTally) (report Report, err error) {
	report = Report{Path: r.path, ClusterID: r.clusterID, Epoch: r.epoch, States: make(map[entropy.State]uint64)}
	err = r.withSharedSnapshot(ctx, min(runtime.GOMAXPROCS(0), maxVerifiers), func(conns []*conn) error {
		v := &verifier{Report: &report, ctx: ctx, c: conns[0], progress: tally, backfilled: r.backfilled, format: r.format}
		if err := v.all(conns); err != nil {
			return err
		}
		v.progress.end()
		return nil
	})
	return report, err
}

const (
	maxVerifiers = 8
	// verifyPiece is how many entities are replayed at a time.
	verifyPiece   = 10_000
	progressEvery = 10_000 // events between progress reports
)

// all distributes the work across the connections. The event history is one part, and each range of entities
// is another.
func (v *verifier) all(conns []*conn) error {
	if err := v.readExtent(); err != nil {
		return err
	}
	entities, err := v.c.number(v.ctx, "SELECT max(no) FROM entity")
	if err != nil && !v.damage(err) {
		return err
	}
	parts := make([]*verifier, 1+entities/verifyPiece+1)
	errs := make([]error, len(parts))
	var next atomic.Int64
	var working sync.WaitGroup
	for _, c := range conns {
		working.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(parts)); i = next.Add(1) - 1 {
				part := v.part(c)
				checks := []func() error{part.structure, part.history, part.keptEvents}
				if i > 0 {
					checks = []func() error{func() error { return part.entities((i-1)*verifyPiece, i*verifyPiece) }}
				}
				for _, check := range checks {
					if err := check(); err != nil && !part.damage(err) {
						errs[i] = err
					}
				}
				parts[i] = part
			}
		})
	}
	working.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for _, part := range parts {
		v.add(part)
	}
	if err := v.leftovers(); err != nil && !v.damage(err) {
		return err
	}
	return nil
}

// readExtent reads the latest seq, and whether any entity has a snapshot that stands in for removed events.
func (v *verifier) readExtent() error {
	seq, err := v.c.number(v.ctx, "SELECT max(seq) FROM event")
	if err != nil && !v.damage(err) {
		return err
	}
	v.Seq = uint64(seq)
	has, err := v.c.hasTable(v.ctx, "base")
	if err == nil && has {
		var n int64
		n, err = v.c.number(v.ctx, "SELECT count(*) FROM (SELECT 1 FROM base LIMIT 1)")
		v.based = n > 0
	}
	if err != nil && !v.damage(err) {
		return err
	}
	return nil
}

// part returns a new verifier that checks one part of the journal on connection c.
func (v *verifier) part(c *conn) *verifier {
	return &verifier{Report: &Report{ClusterID: v.ClusterID, Seq: v.Seq, States: make(map[entropy.State]uint64)},
		ctx: v.ctx, c: c, progress: v.progress, based: v.based, backfilled: v.backfilled, format: v.format,
		claims: make(map[entropy.WorkerID]*Claim)}
}

// add merges the results of a part. Parts must be added in order.
func (v *verifier) add(o *verifier) {
	for _, n := range []struct{ to, from *uint64 }{
		{&v.Removed, &o.Removed}, {&v.Events, &o.Events}, {&v.Batches, &o.Batches}, {&v.Jobs, &o.Jobs},
		{&v.Workers, &o.Workers}, {&v.Tokens, &o.Tokens}, {&v.Documents, &o.Documents},
		{&v.ProblemCount, &o.ProblemCount}, {&v.leases, &o.leases}, {&v.labels, &o.labels},
		{&v.links, &o.links}, {&v.numbers, &o.numbers}, {&v.record, &o.record}, {&v.actions, &o.actions},
	} {
		*n.to += *n.from
	}
	v.progress.done += o.read % progressEvery
	for s, n := range o.States {
		v.States[s] += n
	}
	v.Problems = append(v.Problems, o.Problems[:min(len(o.Problems), MaxProblems-len(v.Problems))]...)
	v.Findings = append(v.Findings, o.Findings[:min(len(o.Findings), MaxFindings-len(v.Findings))]...)
	if v.claims == nil { // only the first part replays claims
		v.claims = o.claims
	}
}

// verifier is one run of Verify, or a part of it.
type verifier struct {
	*Report
	ctx      context.Context
	c        *conn
	progress *verifyTally
	read     uint64 // events read
	based    bool   // some entities are replayed from a snapshot, because their older events were removed

	backfilled bool // see Reader.backfilled
	format     int

	claims  map[entropy.WorkerID]*Claim // as computed by replay
	leases  uint64                      // this and the following counters are row counts expected from replay
	labels  uint64
	links   uint64
	numbers uint64
	record  uint64
	actions uint64
	replay  *replay // the entity being replayed; nil before the first
}

// verifyTally tracks progress in events read. Each event is read twice: for the history and for its entity.
type verifyTally struct {
	mu   sync.Mutex
	done uint64
	tell func(done, total uint64) // may be nil
	each func(*entropy.Job)       // may be nil
}

func (p *verifyTally) replayed(j *entropy.Job) {
	if p.each != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.each(j)
	}
}

func (p *verifyTally) add(n, total uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done += n; p.tell != nil {
		p.tell(p.done, total)
	}
}

func (p *verifyTally) end() { p.add(0, p.done) }

// damage reports whether err indicates a damaged file, and if so records it as a problem.
func (v *verifier) damage(err error) bool {
	if d, ok := errors.AsType[*damageError](err); ok {
		v.problem(d.seq, "", "%s", d.msg)
		return true
	}
	if isCorrupt(err) {
		v.problem(0, "", "cannot read the rest of the file: %v", err)
		return true
	}
	return false
}

// structure runs SQLite's integrity check.
func (v *verifier) structure() error {
	path, err := v.c.text(v.ctx, "SELECT file FROM pragma_database_list")
	if err != nil {
		return err
	}
	// SQLite reads a truncated page as zeros, so check the file's size. Require only whole 512-byte sectors, not whole
	// pages, because a full disk or power cut can leave part of a page but not part of a sector.
	if fi, err := os.Stat(path); err == nil && fi.Size()%512 != 0 {
		v.problem(0, "", "the file is truncated: it ends within a page, after %d bytes", fi.Size())
	}
	return v.c.each(v.ctx, "PRAGMA integrity_check(100)", nil, func(row []driver.Value) error {
		if s := str(row[0]); s != "ok" {
			v.problem(0, "", "SQLite: %s", s)
		}
		return nil
	})
}

func (v *verifier) step() {
	if v.read++; v.read%progressEvery == 0 {
		v.progress.add(progressEvery, 2*v.Seq)
	}
}

// history verifies the events in seq order against their checksums and seals.
func (v *verifier) history() error {
	seals, err := v.c.cursor(v.ctx, "SELECT last_seq, sha256 FROM batch_seal ORDER BY last_seq")
	if err != nil {
		return err
	}
	defer seals.close()
	begin, err := beginning(v.ctx, v.c, v.ClusterID)
	if err != nil {
		return err
	}
	v.Removed = begin.last
	if v.based {
		if err := v.readClaimBase(); err != nil {
			return err
		}
	}
	k := &checker{next: begin.last + 1}
	k.start(begin.sum)
	next, err := v.nextSeal(seals)
	if err != nil {
		return err
	}
	// The last batch's seal is checked after this scan.
	err = v.c.each(v.ctx, "SELECT "+eventColumns+" FROM event v LEFT JOIN entity n ON n.no = v.entity ORDER BY v.seq", nil, func(row []driver.Value) error {
		for seq := uint64(num(row[0])); next != nil && seq > next.last; {
			v.note(k.seal(*next))
			if next, err = v.nextSeal(seals); err != nil {
				return err
			}
		}
		v.Events++
		v.step()
		v.note(k.row(row))
		return v.noteClaim(row)
	})
	for err == nil && next != nil {
		v.note(k.seal(*next))
		next, err = v.nextSeal(seals)
	}
	if err == nil && k.next != v.Seq+1 || v.lastSeal() != v.Seq {
		v.problem(v.Seq, "", "the newest events have no seal")
	}
	return err
}

// note records err as a problem, if it is not nil.
func (v *verifier) note(err error) {
	if err != nil && !v.damage(err) {
		v.problem(0, "", "%v", err)
	}
}

func (v *verifier) nextSeal(seals *cursor) (*sealRow, error) {
	row, err := seals.next()
	if row == nil || err != nil {
		return nil, err
	}
	v.Batches++
	s, err := scanSeal(row)
	v.note(err)
	return &s, nil
}

func (v *verifier) lastSeal() uint64 {
	n, err := v.c.number(v.ctx, "SELECT max(last_seq) FROM batch_seal")
	v.note(err)
	return uint64(n)
}

// noteClaim adds the assignment in a job.assigned event to the [Claim] that is being rebuilt for its worker. It ignores
// other events.
func (v *verifier) noteClaim(row []driver.Value) error {
	if str(row[3]) != entropy.JobAssigned {
		return nil
	}
	e, err := decodeRow(row)
	var g *grant
	if err == nil {
		g, err = grantOf(e)
	}
	if err != nil {
		v.problem(uint64(num(row[0])), str(row[1]), "%v", err)
		return nil
	}
	if !g.claimed() {
		return nil
	}
	if v.claims[g.worker] == nil {
		v.claims[g.worker] = new(Claim)
	}
	v.claims[g.worker].add(g)
	return nil
}

// readClaimBase loads each worker's [Claim] as it was after the last event that [Journal.Cut] removed.
func (v *verifier) readClaimBase() error {
	return v.c.each(v.ctx, "SELECT worker_id FROM claim_base", nil, func(row []driver.Value) error {
		id := entropy.WorkerID(str(row[0]))
		c, err := readClaim(v.ctx, v.c, "claim_base", id)
		v.claims[id] = c
		return err
	})
}

// entities replays the entities numbered in (after, upto] and compares them with their derived rows.
func (v *verifier) entities(after, upto int64) error {
	some := []driver.Value{after, upto}
	err := v.c.each(v.ctx,
		"SELECT "+eventColumns+", v.entity FROM event v JOIN entity n ON n.no = v.entity WHERE v.entity > ? AND v.entity <= ? ORDER BY v.entity, v.version", some,
		func(row []driver.Value) error {
			v.step()
			if no := num(row[6]); v.replay == nil || v.replay.no != no {
				if err := v.compare(); err != nil {
					return err
				}
				if err := v.begin(no, str(row[1])); err != nil {
					return err
				}
			}
			return v.replay.apply(v, row)
		})
	if err != nil {
		return err
	}
	if err := v.compare(); err != nil || !v.based {
		return err
	}
	return v.c.each(v.ctx,
		"SELECT b.no, n.name FROM base b JOIN entity n ON n.no = b.no WHERE b.no > ? AND b.no <= ? AND NOT EXISTS (SELECT 1 FROM event v WHERE v.entity = b.no)",
		some,
		func(row []driver.Value) error {
			if err := v.begin(num(row[0]), str(row[1])); err != nil {
				return err
			}
			return v.compare()
		})
}

// leftovers looks for derived rows that no event explains.
func (v *verifier) leftovers() error {
	for _, t := range []struct {
		table string
		want  uint64
	}{
		{"job", v.Jobs}, {"job_spec", v.Jobs}, {"job_label", v.labels}, {"job_link", v.links}, {"job_record", v.record},
		{"lease", v.leases}, {"claim", uint64(len(v.claims))}, {"doc", v.Workers + v.Tokens + v.Documents}, {"entity", v.Jobs + v.Workers + v.Tokens + v.Documents},
	} {
		got, err := v.c.number(v.ctx, "SELECT count(*) FROM "+t.table)
		if err != nil {
			return err
		}
		if uint64(got) != t.want {
			v.problem(0, "", "the table %s has %d rows, a replay gives %d", t.table, got, t.want)
		}
	}
	if err := errors.Join(v.extraNumbers(), v.missingBlocks()); err != nil {
		return err
	}
	if has, err := v.hasActions(); err != nil || !has {
		return err
	}
	if got, err := v.c.number(v.ctx, "SELECT count(*) FROM action"); err != nil {
		return err
	} else if uint64(got) != v.actions {
		v.problem(0, "", "the table action has %d rows, a replay gives %d", got, v.actions)
	}
	for id, want := range v.claims {
		got, err := readClaim(v.ctx, v.c, "claim", id)
		if err != nil {
			return err
		}
		if a, b := asJSON(got), asJSON(want); a != b {
			v.problem(0, core.Entity(core.KindWorker, string(id)), "its claim is stored as %s, a replay gives %s", a, b)
		}
	}
	return nil
}

func asJSON(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(b)
}
