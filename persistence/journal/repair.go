package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Repaired summarizes the result of [Repair].
type Repaired struct {
	Events  uint64 `json:"events"`            // the number of consecutive intact events saved
	From    uint64 `json:"from"`              // the seq of the first saved event
	Seq     uint64 `json:"seq"`               // the seq of the last saved event
	Lost    uint64 `json:"lost"`              // the number of events lost before and after that range
	Damage  string `json:"damage,omitempty"`  // the first damage found
	Jobs    uint64 `json:"jobs"`              // the number of jobs saved
	Missing uint64 `json:"missing,omitempty"` // the number of entities whose latest state could not be fully read

	// Warnings has a line for each other loss, such as that of an actor's state.
	Warnings string `json:"warnings,omitempty"`
}

// Repair copies the intact data of a journal into a new one, without modifying the original. If all events are intact,
// it rebuilds the derived tables from them. Otherwise it keeps the longest run of intact events, and takes each
// entity's state from the old tables.
func Repair(ctx context.Context, from, to string) (r Repaired, err error) {
	old, err := OpenReader(ctx, from)
	if err != nil {
		return r, err
	}
	defer old.Close() //nolint:errcheck // it was only read
	cfg := Config{Path: to}.withDefaults()
	w, err := openWriter(ctx, &cfg)
	if err != nil {
		return r, openError(to, err)
	}
	defer func() { err = errors.Join(err, w.close()) }()
	err = old.snapshot(ctx, func(c *conn) error {
		p := &repair{Repaired: &r, ctx: ctx, old: c, w: w, clusterID: old.clusterID, claims: make(map[entropy.WorkerID]*Claim),
			actors: make(map[entropy.JobID]*survivor)}
		if err := w.chore(func(*writer) error { return p.copySharedSpecs() }); err != nil {
			return err
		}
		all, best, err := p.survey()
		if err != nil {
			return err
		}
		states := p.rebuild
		if _, err := c.one(ctx, "SELECT max(length(record)) FROM base"); !all || isCorrupt(err) {
			states = func() error { return p.keepStates(best) }
		}
		for _, step := range []func() error{p.copyRest, func() error { return p.copyRun(best) }, states, p.copyKeptEvents, p.keepActors, p.copyUsage,
			p.storeClaims, func() error { return w.reindex("true") }, func() error { return w.rebuildArrays(ctx, w.conn, cfg.Logger) }} {
			if err := w.chore(func(*writer) error { return step() }); err != nil {
				return err
			}
		}
		return w.run(deleteUnshared)
	})
	return r, err
}

// repair is one run of Repair.
type repair struct {
	*Repaired
	ctx       context.Context
	old       *conn
	w         *writer
	clusterID string
	claims    map[entropy.WorkerID]*Claim
	actors    map[entropy.JobID]*survivor
}

// copyRest copies the tables that are not derived from events. It tolerates damage in the nonessential ones.
func (p *repair) copyRest() error {
	if err := p.w.run("DELETE FROM meta; DELETE FROM start"); err != nil {
		return err
	}
	for _, t := range []struct {
		table, columns string
		needed         bool
	}{
		{"meta", "k, v", true}, {"start", "epoch, seq, at_ms", true}, {"cut", "one, seq, sha256, at_ms", true},
		{"claim_base", "worker_id, incarnation, claim_seq, items", false}, {"operation", "principal, id, digest, entity, at_ms", false},
	} {
		if has, err := p.old.hasTable(p.ctx, t.table); err != nil || !has {
			continue
		}
		err := p.old.each(p.ctx, "SELECT "+t.columns+" FROM "+t.table, nil, func(row []driver.Value) error {
			marks := "?"
			for range row[1:] {
				marks += ",?"
			}
			return p.w.exec("INSERT OR IGNORE INTO "+t.table+"("+t.columns+") VALUES ("+marks+")", row...)
		})
		if err != nil && (t.needed || !isCorrupt(err)) {
			return err
		}
		if err != nil && t.table == "operation" {
			p.Warnings += "Some keys of requests and messages are lost. A repeated request, or a message that an actor was sending, may take effect twice.\n"
		}
	}
	return nil
}

// copyRun copies a run of consecutive intact batches to the new journal.
func (p *repair) copyRun(r run) error {
	k := &checker{next: r.begin.last + 1}
	k.start(r.begin.sum)
	p.From, p.Seq = r.begin.last+1, r.begin.last
	known := make(map[int64]bool)
	for p.Seq < r.last {
		seals, err := sealsBetween(p.ctx, p.old, p.Seq, r.last)
		if len(seals) > 0 && isDamage(err) {
			err = nil // the damage is after the run
		}
		for i := 0; i < len(seals) && err == nil; i++ {
			err = p.copyBatch(k, seals[i], known)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepStates copies every entity's state from the old tables. It records the events before the intact run r as removed,
// as [Journal.Cut] would.
func (p *repair) keepStates(r run) error {
	if r.begin.last > 0 {
		if err := p.w.exec("INSERT OR REPLACE INTO cut(one, seq, sha256, at_ms) VALUES (1,?,?,?)", int64(r.begin.last), r.begin.sum[:], p.w.now()); err != nil {
			return err
		}
	}
	if err := p.w.run("DELETE FROM claim_base"); err != nil {
		return err
	}
	// New events will reuse the seqs of the lost ones, so those seqs must not belong to an earlier epoch.
	if err := p.w.exec("UPDATE start SET seq = min(seq, ?)", int64(r.last)); err != nil {
		return err
	}
	return p.eachEntity(p.keepState)
}

// keepState copies one entity's state.
func (p *repair) keepState(no int64, name string) error {
	e, spec, err := p.stateOf(no, name)
	if err != nil {
		if e, spec, err = p.salvage(no, name); e == nil || err != nil {
			return err
		}
	}
	p.rewindEnds(e.job)
	record, err := e.record()
	if err == nil {
		err = p.w.exec("INSERT OR IGNORE INTO entity(no, name) VALUES (?,?)", no, name)
	}
	if err == nil {
		err = p.w.exec("INSERT OR REPLACE INTO base(no, version, record, crc) VALUES (?,?,?,?)", no, int64(e.version), record, baseCRC(name, e.version, record, spec))
	}
	if err != nil {
		return err
	}
	return p.store(e)
}

// stateOf reads an entity from the old tables.
func (p *repair) stateOf(no int64, name string) (*rebuilt, string, error) {
	e := &rebuilt{replayState: newReplayState(name), no: no, name: name, based: true}
	if e.job != nil {
		s, err := storedJob(p.ctx, p.old, no)
		if err != nil || s == nil {
			return nil, "", errors.Join(err, errors.New("it has no row"))
		}
		if e.job, err = s.load(p.ctx, p.old); err != nil {
			return nil, "", err
		}
		e.version = s.version
		spec, err := e.job.EncodeSpec()
		return e, string(spec), err
	}
	kind, id := entropy.SplitEntity(name)
	row, err := p.old.one(p.ctx, "SELECT record, version FROM doc WHERE kind=? AND id=?", kind, id)
	if err != nil || row == nil {
		return nil, "", errors.Join(err, errors.New("it has no row"))
	}
	e.version = uint64(num(row[1]))
	return e, "", e.replayState.begin(str(row[0]), "")
}

// copyBatch verifies one batch and copies it if it is intact.
func (p *repair) copyBatch(k *checker, s sealRow, known map[int64]bool) error {
	defer p.w.discardRows()
	var rows int
	var grants []*grant
	names := make(map[int64]string)
	err := p.old.each(p.ctx, "SELECT "+eventColumns+", v.entity, v.body"+eventTables+"WHERE v.seq >= ? AND v.seq <= ? ORDER BY v.seq",
		[]driver.Value{int64(k.next), int64(s.last)}, func(row []driver.Value) error {
			if err := k.row(row); err != nil {
				return err
			}
			rows++
			no := num(row[6])
			if !known[no] {
				names[no] = str(row[1])
			}
			p.w.events.add(row[0], row[6], row[2], row[3], row[7], row[5])
			if str(row[3]) != entropy.JobAssigned {
				return nil
			}
			e, err := decodeRow(row)
			if err != nil {
				return err
			}
			g, err := grantOf(e)
			if err == nil && g.claimed() {
				grants = append(grants, g)
			}
			return err
		})
	if err == nil {
		err = k.seal(s)
	}
	if err != nil {
		return err
	}
	for no, name := range names {
		known[no] = true
		p.w.entityRows.add(no, name)
	}
	for _, g := range grants {
		if p.claims[g.worker] == nil {
			p.claims[g.worker] = new(Claim)
		}
		p.claims[g.worker].add(g)
	}
	p.Events, p.Seq = p.Events+uint64(rows), s.last
	if err := errors.Join(p.w.entityRows.flush(), p.w.events.flush()); err != nil {
		return err
	}
	return p.w.exec("INSERT INTO batch_seal(last_seq, sha256) VALUES (?,?)", int64(s.last), s.sum[:])
}

// rebuild regenerates the derived rows of every entity.
func (p *repair) rebuild() error {
	if has, err := p.old.hasTable(p.ctx, "base"); err != nil {
		return err
	} else if has {
		if err := p.copyBases(); err != nil {
			return err
		}
	}
	var at *rebuilt
	err := p.w.each(p.ctx, "SELECT "+eventColumns+", v.entity FROM event v JOIN entity n ON n.no = v.entity ORDER BY v.entity, v.version",
		nil, func(row []driver.Value) error {
			if no := num(row[6]); at == nil || at.no != no {
				if err := p.store(at); err != nil {
					return err
				}
				var err error
				if at, err = p.begin(no, str(row[1])); err != nil {
					return err
				}
			}
			e, err := decodeRow(row)
			if err == nil && e.Version > at.version {
				at.version = e.Version
				err = at.apply(e)
			}
			return err
		})
	return errors.Join(err, p.store(at))
}

// rebuilt is an entity that is being reconstructed.
type rebuilt struct {
	replayState
	no      int64
	name    string
	version uint64
	based   bool // it starts from a stored snapshot, because its older events are gone
}

// begin starts rebuilding an entity. If its oldest events were removed, it starts from the snapshot in the table base.
func (p *repair) begin(no int64, name string) (*rebuilt, error) {
	e := &rebuilt{replayState: newReplayState(name), no: no, name: name}
	row, err := p.w.one(p.ctx, "SELECT version, record FROM base WHERE no=?", no)
	if err != nil || row == nil {
		return e, err
	}
	e.version, e.based = uint64(num(row[0])), true
	record, spec := str(row[1]), ""
	if e.job != nil {
		s, err := storedJob(p.ctx, p.old, no)
		if err != nil || s == nil {
			return e, err
		}
		if spec = s.spec; record == "" {
			record, e.version = s.record, s.recorded
		}
	}
	return e, e.replayState.begin(record, spec)
}

// copyBases copies the table base, whose snapshots stand in for removed events, and rebuilds the entities that have no
// events left.
func (p *repair) copyBases() error {
	return p.old.each(p.ctx, "SELECT b.no, b.version, b.record, b.crc, n.name FROM base b JOIN entity n ON n.no = b.no ORDER BY b.no",
		nil, func(row []driver.Value) error {
			no, name, record, spec := num(row[0]), str(row[4]), str(row[2]), ""
			replaced := false // a late result has replaced the job record that the checksum covered
			if kind, _ := entropy.SplitEntity(name); kind == entropy.KindJob {
				s, err := storedJob(p.ctx, p.old, no)
				if err != nil || s == nil {
					p.Missing++
					return nil //nolint:nilerr // its state is damaged, and its events are in the archive
				}
				if spec = s.spec; record == "" {
					record, replaced = s.record, s.recorded > uint64(num(row[1]))
				}
			}
			if !replaced && baseCRC(name, uint64(num(row[1])), record, spec) != num(row[3]) {
				p.Missing++
				return nil
			}
			if err := p.w.exec("INSERT OR IGNORE INTO entity(no, name) VALUES (?,?)", no, name); err != nil {
				return err
			}
			if err := p.w.exec("INSERT INTO base(no, version, record, crc) VALUES (?,?,?,?)", row[:4]...); err != nil {
				return err
			}
			if n, err := p.w.number(p.ctx, "SELECT count(*) FROM event WHERE entity=?", no); err != nil || n > 0 {
				return err
			}
			e, err := p.begin(no, name)
			if err != nil {
				return err
			}
			return p.store(e)
		})
}

// store writes the derived rows of an entity.
func (p *repair) store(e *rebuilt) error {
	switch {
	case e == nil:
		return nil
	case e.job != nil:
		return p.storeJob(e)
	case e.worker == nil && e.token == nil && e.document == nil:
		return fmt.Errorf("%s is of a kind that this release does not support", e.name)
	}
	record, err := e.record()
	if err != nil {
		return err
	}
	kind, id := entropy.SplitEntity(e.name)
	if err := p.w.exec("INSERT INTO doc(kind, id, version, record) VALUES (?,?,?,?)", kind, id, int64(e.version), record); err != nil {
		return err
	}
	if a, ok := e.document.(*jobs.Array); ok {
		p.w.addNumber(a.Number, e.no)
		return p.w.jobNumbers.flush()
	}
	if a, ok := e.document.(*actions.Action); ok {
		r := newActionRow(a)
		return p.w.exec("INSERT INTO action(ordinal, id, state, command, tenant, target) VALUES (?,?,?,?,?,?)", e.no, r.id, r.state, r.command, r.tenant, r.target)
	}
	return nil
}

func (p *repair) storeJob(e *rebuilt) error {
	p.Jobs++
	p.noteActor(e)
	shared, err := p.sharedSpecFor(e.job)
	if err != nil {
		return err
	}
	row, err := newJobRow(e.job, nil, 0, shared)
	if err == nil && e.based && row.record == "" {
		row.record, err = e.record()
	}
	if err != nil {
		return err
	}
	defer p.w.discardRows()
	t := &tx{w: p.w}
	t.addJob(e.no, row)
	if err := t.flushJobs(); err != nil || e.job.Lease == nil {
		return err
	}
	p.w.addLease(e.no, e.job.Lease)
	return p.w.leases.flush()
}

// storeClaims writes each worker's latest request for jobs, with the assignments that it received. A worker whose
// request was lost simply sends a new one.
func (p *repair) storeClaims() error {
	err := p.w.each(p.ctx, "SELECT worker_id FROM claim_base", nil, func(row []driver.Value) error {
		id := entropy.WorkerID(str(row[0]))
		before, err := readClaim(p.ctx, p.w.conn, "claim_base", id)
		now := p.claims[id]
		switch {
		case err != nil:
			return err
		case now == nil:
			p.claims[id] = before
		case now.Incarnation == before.Incarnation && now.ClaimSeq == before.ClaimSeq:
			now.Items = append(before.Items, now.Items...)
		}
		return nil
	})
	for id, c := range p.claims {
		items, jerr := json.Marshal(c.Items)
		if err = errors.Join(err, jerr); err == nil {
			_, err = p.w.claim.exec(string(id), int64(c.Incarnation), int64(c.ClaimSeq), string(items))
		}
	}
	return err
}
