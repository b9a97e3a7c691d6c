package journal

import (
	"database/sql/driver"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// An actor's record only refers to its state, messages and timers, which are in its events. So a repair also saves the
// intact events of actors outside the run that it copies, in the table kept_event.

// survivor is an actor whose events may still be read.
type survivor struct {
	*rebuilt
	ends []eventRef // the last events of its finished children
}

// eventRef identifies an event by its entity and version.
type eventRef struct {
	no      int64
	name    string
	version uint64
}

// noteActor remembers a saved job if it is a survivor, or the finished child of one.
func (p *repair) noteActor(e *rebuilt) {
	j := e.job
	revivable := j.Spec.Named != nil && j.State == entropy.Canceled && j.FilesDeletedAt == nil
	if j.Spec.Actor && (!j.State.Terminal() || j.ActorResumable() || revivable || j.Actor.Unsettled()) {
		p.actors[j.ID] = &survivor{rebuilt: e}
	}
	if s := p.actors[j.Parent()]; s != nil && j.State.Terminal() && s.job.Spec.Named == nil && !s.job.State.Terminal() {
		s.ends = append(s.ends, eventRef{e.no, e.name, e.version})
	}
}

// rewindEnds moves an actor's position among its children's ends back into the saved run, so that it sees future ends.
func (p *repair) rewindEnds(j *entropy.Job) {
	if j == nil || j.Actor == nil {
		return
	}
	if j.Actor.Ends = min(j.Actor.Ends, p.Seq); j.Actor.WakeAfter != nil {
		j.Actor.WakeAfter = new(min(*j.Actor.WakeAfter, p.Seq))
	}
}

// keepActors saves the survivors' events, and warns of each survivor that lacks one that it needs.
func (p *repair) keepActors() error {
	for _, id := range slices.Sorted(maps.Keys(p.actors)) {
		s, name := p.actors[id], string(id)
		if n := s.job.Spec.Named; n != nil {
			name = fmt.Sprintf("%s (%q)", id, n)
		}
		if whole, err := p.keepHistory(s.rebuilt); err != nil {
			return err
		} else if !whole {
			p.Warnings += "Actor " + name + " has lost its state, or some of its messages, timers or requests for children.\n"
		}
		ordered := true
		for _, ref := range s.ends {
			e, err := p.keepEvent(ref)
			if err != nil {
				return err
			}
			ordered = ordered && e != nil && e.Seq <= p.Seq
		}
		if !ordered {
			p.Warnings += "Actor " + name + " may miss the ends of children that finished before the repair.\n"
		}
	}
	return p.ctx.Err()
}

// keepHistory saves an actor's intact events, and reports whether they include all that its record needs.
func (p *repair) keepHistory(actor *rebuilt) (whole bool, _ error) {
	j, a := actor.job, actor.job.ActorRecord()
	needed, _ := a.TurnEvents()
	handled, salvaged := max(j.Mail().Done, a.Through), reasons.Salvaged.In(j.Message)
	waiting, saved := a.Gaps.Count(j.Mail().Last)-a.Gaps.Count(handled), make([]bool, actor.version+1)
	for version := uint64(1); version <= actor.version; version++ {
		raw, err := p.keepEvent(eventRef{actor.no, actor.name, version})
		if err != nil || raw == nil && salvaged { // a salvaged record does not reflect the later events
			return false, err
		}
		if saved[version] = raw != nil; raw == nil || raw.Type != jobs.JobMessageReceived {
			continue
		}
		if e, err := jobs.DecodeJobEvent(*raw); err == nil && e.Attrs.Mail.Number > handled {
			waiting, needed = waiting-1, append(needed, e.Attrs.Mail.Delayed)
		}
	}
	lost := slices.ContainsFunc(needed, func(v uint64) bool { return v != 0 && !saved[v] }) || a.Claims != 0 && slices.Contains(saved[a.Claims:], false)
	return !lost && !salvaged && waiting == 0, nil
}

// keepEvent copies an event unless the new journal has it. It returns the original, or nil if that is damaged or gone.
func (p *repair) keepEvent(ref eventRef) (*entropy.Event, error) {
	for _, c := range []*conn{p.w.conn, p.old} {
		for _, table := range []string{"event", "kept_event"} {
			sql := "SELECT seq, ?, version, type, " + fullBody + ", crc, body FROM " + table + " v WHERE entity=? AND version=?"
			row, err := c.one(p.ctx, sql, ref.name, ref.no, int64(ref.version))
			if err != nil || row == nil {
				continue
			}
			if e, err := decodeRow(row); err == nil {
				if c == p.old {
					err = p.insertKept(ref, row)
				}
				return &e, err
			}
		}
	}
	return nil, p.ctx.Err()
}

// insertKept stores a verified event. If it is after the saved run, it gets the run's last seq: new events reuse the
// later seqs, and must sort after it.
func (p *repair) insertKept(ref eventRef, row []driver.Value) error {
	canon, err := appendUnpacked(appendHead(nil, ref.name, ref.version, str(row[3])), row[4])
	if err != nil {
		return err
	}
	seq := min(uint64(num(row[0])), p.Seq)
	return p.w.exec("INSERT OR REPLACE INTO kept_event("+keptColumns+") VALUES (?,?,?,?,?,?)",
		int64(seq), ref.no, row[2], row[3], row[6], int64(sealCRC(crc32.Checksum(canon, castagnoli), seq)))
}
