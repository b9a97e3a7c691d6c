package journal

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The code in this file runs in the callers' goroutines, so that the committer only has to bind and execute statements.

// request is one append on its way through the writer.
type request struct {
	entries  []entry
	events   int
	bytes    int
	first    uint64 // seq of the first event, once written
	liveness string // a JSON-encoded [Liveness] to store, if any

	state status
	then  func(error) // called once the fields err and first have their final values
	err   error
}

// entry is a change encoded for the writer.
type entry struct {
	change core.Change // its Events are the journal's own copy
	rows   []eventRow
	no     int64   // the entity number, set by the writer
	job    *jobRow // nil if the state is a document or there are no events
	doc    *docRow
	lease  leaseStep
	claims []grant
	shared *sharedSpec // set for a new member of an array
}

// eventRow is a row of the table event, without its seq.
type eventRow struct {
	body   []byte            // in the packed encoding; see pack
	crc    uint32            // CRC-32C over the canonical row, without its seq
	digest [sha256.Size]byte // SHA-256 of the same bytes
}

// docRow is a row of the table doc.
type docRow struct {
	kind, id, record string
	action           *actionRow // set if the document is an action
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// prepare checks and encodes an append. The pool provides scratch buffers of type *[]byte.
func (r *request) prepare(buffers *sync.Pool) error {
	buf, ok := buffers.Get().(*[]byte)
	if !ok {
		buf = new([]byte)
	}
	defer buffers.Put(buf)
	r.shareSpecs()
	for i := range r.entries {
		e := &r.entries[i]
		if err := e.encode(buf); err != nil {
			return err
		}
		r.events += len(e.rows)
		for k := range e.rows {
			r.bytes += len(e.rows[k].body)
		}
		if e.job != nil {
			r.bytes += len(e.job.record)
			if e.job.fixedColumns != nil {
				r.bytes += len(e.job.spec)
			}
		}
	}
	return nil
}

// encode builds the table rows for a change, using buf as scratch space.
func (e *entry) encode(buf *[]byte) error {
	c := &e.change
	if len(c.Events) == 0 && c.Operation == nil {
		return fault(c, "it has neither events nor an operation")
	}
	e.rows = make([]eventRow, len(c.Events))
	for i := range c.Events {
		ev := &c.Events[i]
		if ev.ID == "" || ev.Type == "" {
			return fault(c, "an event has no id or no type")
		}
		ev.EntityID, ev.Version = c.Entity, c.Expected+uint64(i)+1
		canon, at, err := appendEvent((*buf)[:0], ev)
		if err != nil {
			return fault(c, err.Error())
		}
		*buf = canon
		e.rows[i] = eventRow{body: e.packBody(ev, canon[at:]), crc: crc32.Checksum(canon, castagnoli), digest: sha256.Sum256(canon)}
	}
	if len(c.Events) == 0 {
		return nil
	}
	return e.encodeState()
}

// encodeState builds the rows of the derived tables from the entity's state after the change.
func (e *entry) encodeState() (err error) {
	c := &e.change
	var entity string
	var version uint64
	switch s := c.State.(type) {
	case *entropy.Job:
		entity, version = c.Entity, s.Version
		if kind, id := entropy.SplitEntity(entity); kind != entropy.KindJob || id != string(s.ID) { // allocate only for the error
			entity = core.Entity(entropy.KindJob, string(s.ID))
		}
		if e.job, err = newJobRow(s, stateBefore(c), c.Expected, e.shared); err == nil {
			if c.Expected == 0 {
				e.job.effect = effectOf(nil, s)
			} else if before := stateBefore(c); before != nil {
				e.job.effect = effectOf(before, s)
			}
			err = e.planLease(s)
		}
	case *jobs.Worker:
		entity, version = core.Entity(core.KindWorker, string(s.ID)), s.Version
		e.doc, err = newDocRow(core.KindWorker, string(s.ID), normalizeWorker(s))
	case *auth.Token:
		entity, version = core.Entity(core.KindToken, s.ID), s.Version
		e.doc, err = newDocRow(core.KindToken, s.ID, s)
	case core.Document:
		entity, version = s.Entity()
		kind, id := entropy.SplitEntity(entity)
		e.doc, err = newDocRow(kind, id, s)
		if a, ok := s.(*actions.Action); ok {
			e.doc.action = newActionRow(a)
		}
	default:
		return fault(c, fmt.Sprintf("its state is a %T", c.State))
	}
	switch {
	case err != nil:
		return fault(c, err.Error())
	case entity != c.Entity:
		return fault(c, "its state is that of "+entity)
	case version != c.Expected+uint64(len(c.Events)):
		return fault(c, fmt.Sprintf("its state has version %d after %d events on version %d", version, len(c.Events), c.Expected))
	}
	return nil
}

// fault returns the error for a malformed change, which indicates a bug in the caller.
func fault(c *core.Change, why string) error {
	return entropy.Errorf(entropy.CodeInternal, "append %s: %s", c.Entity, why)
}

// appendEvent appends the canonical form of an event's row, without its seq. The checksum and seal are computed
// over this form. The body starts at the returned offset.
func appendEvent(b []byte, e *entropy.Event) (_ []byte, body int, err error) {
	b = appendHead(b, e.EntityID, e.Version, e.Type)
	body = len(b)
	b, err = appendBody(b, e)
	return b, body, err
}

func appendHead(b []byte, entity string, version uint64, typ string) []byte {
	b = binary.BigEndian.AppendUint64(b, version)
	b = binary.BigEndian.AppendUint32(b, uint32(len(entity)))
	b = append(b, entity...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(typ)))
	return append(b, typ...)
}

// sealCRC extends an event row's CRC with its seq, giving the checksum that is stored.
func sealCRC(crc uint32, seq uint64) uint32 {
	crc = ^crc
	for shift := 56; shift >= 0; shift -= 8 { // crc32.Update would allocate its eight bytes for every event
		crc = castagnoli[byte(crc)^byte(seq>>shift)] ^ crc>>8
	}
	return ^crc
}

// chain is a batch's seal: a hash of the batch and of the previous seal.
type chain [sha256.Size]byte

// genesis returns the initial value of the hash chain over the journal's batches. It is unique to each cluster.
func genesis(clusterID string) chain {
	return sha256.Sum256(append([]byte("entropy journal "), clusterID...))
}

// sealer computes a batch's seal: a SHA-256 over the previous batch's seal and this batch's events.
type sealer struct{ buf []byte }

func (s *sealer) start(prev chain) { s.buf = append(s.buf[:0], prev[:]...) }

func (s *sealer) add(seq uint64, digest *[sha256.Size]byte) {
	s.buf = binary.BigEndian.AppendUint64(s.buf, seq)
	s.buf = append(s.buf, digest[:]...)
}

func (s *sealer) sum() chain { return sha256.Sum256(s.buf) }
