package journal

import (
	"cmp"
	"database/sql/driver"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// replay rebuilds one entity from its events.
type replay struct {
	replayState
	no       int64
	name     string
	version  uint64
	lastSeq  uint64
	broken   bool // replay failed; comparing its rows would only repeat that error
	finding  JobFinding
	recorded uint64 // version of the stored record of a job, 0 without one
	record   string
	known    uint64 // the snapshot from which replay starts includes the events up to this version
	based    bool   // replay started from a snapshot and has seen no event yet
}

// begin starts replaying an entity. If its oldest events were removed, it starts from the snapshot that replaced them.
func (v *verifier) begin(no int64, name string) error {
	p := &replay{replayState: newReplayState(name), no: no, name: name}
	v.replay = p
	spec := ""
	if p.job != nil {
		p.finding.ID = p.job.ID
		s, err := storedJob(v.ctx, v.c, no)
		if err != nil {
			return err
		}
		if s != nil {
			spec = s.spec
		}
		if s != nil && s.recorded > 0 {
			p.recorded, p.record = s.recorded, s.record
			v.record++
		}
	}
	if !v.based {
		return nil
	}
	row, err := v.c.one(v.ctx, "SELECT version, record, crc FROM base WHERE no=?", no)
	if err != nil || row == nil {
		return err
	}
	record := str(row[1])
	p.version, p.based = uint64(num(row[0])), true
	if p.known = p.version; record == "" {
		record, p.known = p.record, p.recorded
	}
	if p.known == p.version && baseCRC(name, p.version, record, spec) != num(row[2]) {
		v.problem(0, name, "its state at version %d, before which its events were removed, does not match its checksum", p.version)
	}
	if p.job != nil && p.recorded == p.version && record != p.record {
		v.problem(0, name, "its record is stored as %s, its state at that version is %s", p.record, record)
	}
	if err := p.replayState.begin(record, spec); err != nil || p.known < p.version {
		p.broken = true
		v.problem(0, name, "its state at version %d, before which its events were removed, is not there: %v", p.version, err)
	}
	return nil
}

// apply replays one event and records any problem in v.
func (p *replay) apply(v *verifier, row []driver.Value) error {
	e, err := decodeRow(row)
	seq, version := uint64(num(row[0])), uint64(num(row[2]))
	switch {
	case err != nil:
	case p.based && version <= p.version: // in a repaired journal, a state may be newer than the events
	case version != p.version+1 && (version != p.known+1 || p.known < p.version): // later events continue from that state
		err = fmt.Errorf("version %d follows version %d", version, p.version)
	case seq <= p.lastSeq:
		err = fmt.Errorf("version %d stands at seq %d, before version %d", version, seq, p.version)
	case p.broken || version <= p.known:
	case p.job != nil:
		err = p.applyJob(e)
	default:
		err = p.replayState.apply(e)
	}
	p.version, p.lastSeq, p.based = version, seq, false
	if err != nil {
		p.broken = true
		v.problem(seq, p.name, "%v", err)
	}
	return nil
}

// applyJob replays a job event. At the version of the stored record, it compares the state with that record.
func (p *replay) applyJob(e entropy.Event) error {
	d, err := jobs.DecodeJobEvent(e)
	if err != nil {
		return err
	}
	if err := p.job.Apply(d); err != nil {
		return err
	}
	p.finding.count(e.Type, d.Attrs.Late)
	if e.Version != p.recorded {
		return nil
	}
	got, err := p.job.EncodeRecord()
	if err == nil && string(got) != p.record {
		err = fmt.Errorf("its record is stored as %s, a replay gives %s", p.record, got)
	}
	return err
}

// compare checks the derived rows of the entity that was just replayed.
func (v *verifier) compare() error {
	p := v.replay
	if p == nil {
		return nil
	}
	p.version = max(p.version, p.known)
	switch {
	case p.job != nil:
		v.Jobs++
		v.States[p.job.State]++
		v.finish(p)
		if p.broken {
			return nil
		}
		v.progress.replayed(p.job)
		return v.compareJob(p)
	case p.worker != nil:
		v.Workers++
		if p.broken {
			return nil
		}
		return v.compareDoc(p, core.KindWorker, asJSON(normalizeWorker(p.worker)))
	case p.token != nil:
		v.Tokens++
		if p.broken {
			return nil
		}
		return v.compareDoc(p, core.KindToken, asJSON(p.token))
	case p.document != nil:
		v.Documents++
		if p.broken {
			return nil
		}
		if a, ok := p.document.(*actions.Action); ok {
			if err := v.compareAction(p, a); err != nil {
				return err
			}
		}
		if a, ok := p.document.(*jobs.Array); ok {
			if err := cmp.Or(v.compareNumber(p, a.Number), v.compareArray(p, a)); err != nil {
				return err
			}
		}
		kind, _ := entropy.SplitEntity(p.name)
		return v.compareDoc(p, kind, asJSON(p.document))
	}
	v.problem(p.lastSeq, p.name, "an entity of a kind that this release does not support")
	return nil
}

// finish records the job's [JobFinding] and reports any violated invariants.
func (v *verifier) finish(p *replay) {
	p.finding.State = p.job.State
	if len(v.Findings) < MaxFindings {
		v.Findings = append(v.Findings, p.finding)
	}
	if p.finding.Terminal > 1 {
		v.problem(p.lastSeq, p.name, "it ended %d times", p.finding.Terminal)
	}
	if p.recorded > p.version {
		v.problem(p.lastSeq, p.name, "its record is of version %d, its events end at %d", p.recorded, p.version)
	}
}

// levelsFormat is the first journal format whose demands lack the labels of features.
const levelsFormat = 14

// compareJob compares every column that is derived from the job.
func (v *verifier) compareJob(p *replay) error {
	want, err := newJobRow(p.job, nil, 0, nil)
	if err != nil {
		return err
	}
	v.labels += uint64(len(want.labels))
	v.links += uint64(len(want.links))
	row, err := v.c.one(v.ctx, `SELECT id, j.version, state, held, excluded, retried, blocked, priority, name, queue, tenant, handler, demand, created_ms, eligible_ms,
		wake_ms, finished_ms, `+fullSpec+` FROM job j JOIN job_spec s USING(ordinal) WHERE ordinal=?`, p.no)
	if err != nil {
		return err
	}
	if row == nil {
		v.problem(p.lastSeq, p.name, "it has no row in the table job")
		return nil
	}
	bit := func(b bool) int64 {
		if b {
			return 1
		}
		return 0
	}
	for i, col := range []struct {
		name string
		want any
	}{
		{"id", want.id}, {"version", int64(want.version)}, {"state", want.state}, {"held", bit(want.held)},
		{"excluded", bit(want.excluded)}, {"retried", bit(want.retried)}, {"blocked", bit(want.blocked)},
		{"priority", int64(want.priority)}, {"name", want.name}, {"queue", want.queue}, {"tenant", want.tenant}, {"handler", want.handler},
		{"demand", want.demand}, {"created_ms", want.created}, {"eligible_ms", want.eligible.value()}, {"wake_ms", want.wake.value()},
		{"finished_ms", want.finished.value()}, {"spec", want.spec},
	} {
		if row[i] != col.want && (col.name != "demand" || v.format >= levelsFormat) {
			v.problem(p.lastSeq, p.name, "job.%s is stored as %v, a replay gives %v", col.name, row[i], col.want)
		}
	}
	if err := v.compareLabels(p, want.labels); err != nil {
		return err
	}
	if err := v.compareLinks(p, want.links); err != nil {
		return err
	}
	if err := v.compareNumber(p, want.number); err != nil {
		return err
	}
	return cmp.Or(v.compareListing(p), v.compareLease(p), v.compareDir(p, want.dir))
}

func (v *verifier) compareLabels(p *replay, labels map[string]string) error {
	for k, val := range labels {
		n, err := v.c.number(v.ctx, "SELECT count(*) FROM job_label WHERE key=? AND value=? AND ordinal=?", k, val, p.no)
		if err != nil {
			return err
		}
		if n != 1 {
			v.problem(p.lastSeq, p.name, "its label %s=%s is not in the table job_label", k, val)
		}
	}
	return nil
}

func (v *verifier) compareLease(p *replay) error {
	l := p.job.Lease
	if l == nil {
		return nil // the row count check catches an extra lease
	}
	v.leases++
	row, err := v.c.one(v.ctx, "SELECT assignment_id, worker_id, incarnation, claim_seq FROM lease WHERE ordinal=?", p.no)
	if err != nil {
		return err
	}
	want := []driver.Value{string(l.AssignmentID), string(l.WorkerID), int64(l.Incarnation), int64(l.ClaimSeq)}
	if fmt.Sprint(row) != fmt.Sprint(want) {
		v.problem(p.lastSeq, p.name, "its lease is stored as %v, a replay gives %v", row, want)
	}
	return nil
}

func (v *verifier) compareDoc(p *replay, kind, want string) error {
	_, id := entropy.SplitEntity(p.name)
	row, err := v.c.one(v.ctx, "SELECT record, version FROM doc WHERE kind=? AND id=?", kind, id)
	if err != nil {
		return err
	}
	if row == nil {
		v.problem(p.lastSeq, p.name, "it has no row in the table doc")
		return nil
	}
	if got := cmp.Or(str(row[0]), "nothing"); got != want || num(row[1]) != int64(p.version) {
		v.problem(p.lastSeq, p.name, "version %d is stored as %s, a replay gives version %d: %s", num(row[1]), got, p.version, want)
	}
	return nil
}
