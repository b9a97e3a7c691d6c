package journal

import (
	"context"
	"crypto/sha256"
	"database/sql/driver"
	"encoding/hex"
	"encoding/json"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/persistence/journal/internal/delta"
)

// To save space, an array's spec is stored once, in the table shared_spec. Each member job's spec and first event are
// stored in three parts: the prefix sharedMark, the key of the shared_spec row, and a delta against the shared spec.
// Queries restore the full text, and all checksums cover the full text, so other code does not see the sharing.
const (
	sharedMark   = "@"
	keyLength    = 32
	packedShared = 2   // replaces packed1 as the first byte of a body that is a packed delta
	minShared    = 128 // bytes; sharing a shorter spec saves nothing

	// fullSpec and fullBody select the spec of job_spec s and the body of event v.
	fullSpec = "iif(s.spec >= '@' AND s.spec < 'A', expand(s.spec), s.spec)"
	fullBody = "iif(v.body >= x'02', expand(v.body), v.body)"
)

// sharedSpec is a row of shared_spec.
type sharedSpec struct {
	key, array, spec string
	encoder          *delta.Encoder // made on first use
}

// newSharedSpec returns the shared spec for an array. Its key is derived from the content, so a reused array ID cannot
// resolve to the wrong spec.
func newSharedSpec(array, spec string) *sharedSpec {
	sum := sha256.Sum256([]byte(array + " " + spec))
	return &sharedSpec{key: hex.EncodeToString(sum[:keyLength/2]), array: array, spec: spec}
}

// sharedSpecOf returns the spec that an array's members share, or nil if they share none.
func sharedSpecOf(a *jobs.Array) *sharedSpec {
	spec, err := (&entropy.Job{Spec: a.Spec}).EncodeSpec()
	if err != nil || len(spec) < minShared { // encoding the array reports the error
		return nil
	}
	return newSharedSpec(string(a.ID), string(spec))
}

// shorten encodes a member's spec or event as a delta against the shared spec, in the form that is stored.
func (s *sharedSpec) shorten(text []byte) []byte {
	if s.encoder == nil {
		s.encoder = delta.NewEncoder(s.spec)
	}
	return s.encoder.Append([]byte(sharedMark+s.key), text)
}

// arrayOfMember returns the ID of the array that a job is linked to, or "".
func arrayOfMember(j *entropy.Job) string {
	for _, l := range linksOf(j) {
		if l.kind == linkArray {
			return l.target
		}
	}
	return ""
}

// shareSpecs links new array members to their array's shared spec. An append that creates members always creates or
// changes their array too.
func (r *request) shareSpecs() {
	specs := map[string]*sharedSpec{}
	for i := range r.entries {
		if a, ok := r.entries[i].change.State.(*jobs.Array); ok {
			specs[string(a.ID)] = sharedSpecOf(a)
		}
	}
	for i := 0; i < len(r.entries) && len(specs) > 0; i++ {
		e := &r.entries[i]
		if j, ok := e.change.State.(*entropy.Job); ok && e.change.Expected == 0 {
			e.shared = specs[arrayOfMember(j)]
		}
	}
}

// packBody returns the stored form of the body of one of the entry's events.
func (e *entry) packBody(ev *entropy.Event, text []byte) []byte {
	if e.shared == nil || ev.Type != entropy.JobSubmitted {
		return pack(text)
	}
	body := pack(e.shared.shorten(text))
	body[0] = packedShared
	return body
}

// storeSharedSpecs stores the specs that a request's members refer to.
func (w *writer) storeSharedSpecs(r *request) (err error) {
	var last *sharedSpec
	for i := 0; i < len(r.entries) && err == nil; i++ {
		if s := r.entries[i].shared; s != nil && s != last {
			last, err = s, w.storeSharedSpec(s)
		}
	}
	return err
}

func (w *writer) storeSharedSpec(s *sharedSpec) error {
	return w.exec("INSERT OR IGNORE INTO shared_spec(key, array, spec) VALUES (?,?,?)", s.key, s.array, s.spec)
}

// deleteUnshared deletes the specs of arrays that have no members left. That is safe because a job is never removed
// before its events.
const deleteUnshared = "DELETE FROM shared_spec WHERE NOT EXISTS (SELECT 1 FROM job_link WHERE kind = 'array' AND target = array)"

// expand returns the full text of a spec or event body that may be stored as a delta. It also implements the SQL
// function expand. A damaged value is returned unexpanded, without an error. Such a value fails its checksum and is not
// JSON, so readers treat it like any other damaged row, and verification can continue with the next row.
func (c *conn) expand(stored any) (string, error) {
	text := str(stored)
	if body, ok := stored.([]byte); ok && len(body) > 0 && body[0] == packedShared {
		if b, err := appendUnpacked(nil, append([]byte{packed1}, body[1:]...)); err == nil {
			text = string(b)
		}
	}
	rest, ok := strings.CutPrefix(text, sharedMark)
	if !ok || len(rest) < keyLength {
		return text, nil
	}
	s, err := c.sharedSpec(rest[:keyLength])
	if s != nil {
		if full, ok := delta.Apply(s.spec, rest[keyLength:]); ok {
			return full, nil
		}
	}
	return text, err
}

// sharedSpec returns the shared spec with the given key, or nil if it is missing or damaged.
func (c *conn) sharedSpec(key string) (found *sharedSpec, err error) {
	switch {
	case c.specsFrom != nil:
		return c.specsFrom.sharedSpec(key)
	case c.lastShared != nil && c.lastShared.key == key:
		return c.lastShared, nil
	}
	err = c.each(context.Background(), "SELECT array, spec FROM shared_spec WHERE key=?", []driver.Value{key}, func(row []driver.Value) error {
		if s := newSharedSpec(str(row[0]), str(row[1])); s.key == key {
			found, c.lastShared = s, s
		}
		return nil
	})
	if isCorrupt(err) {
		err = nil
	}
	return found, err
}

// copySharedSpecs copies the arrays' specs to the repaired journal, from which the rest of the repair reads them. Every
// member of an array depends on that one spec, so it tries two sources in case one is damaged: the table shared_spec
// and the array's own record.
func (p *repair) copySharedSpecs() error {
	p.old.specsFrom = p.w.conn
	if has, err := p.old.hasTable(p.ctx, "shared_spec"); err != nil || !has {
		return err
	}
	err := p.old.each(p.ctx, "SELECT key, array, spec FROM shared_spec", nil, func(row []driver.Value) error {
		if s := newSharedSpec(str(row[1]), str(row[2])); s.key == str(row[0]) {
			return p.w.storeSharedSpec(s)
		}
		return nil
	})
	if err != nil && !isCorrupt(err) {
		return err
	}
	err = p.old.each(p.ctx, "SELECT record FROM doc WHERE kind = 'array'", nil, func(row []driver.Value) error {
		if a := new(jobs.Array); json.Unmarshal([]byte(str(row[0])), a) == nil {
			if s := sharedSpecOf(a); s != nil {
				return p.w.storeSharedSpec(s)
			}
		}
		return nil
	})
	if isCorrupt(err) {
		return nil
	}
	return err
}

// sharedSpecFor returns a saved spec of a job's array, or nil. If there are several, any will do, because a delta is
// lossless against any base.
func (p *repair) sharedSpecFor(j *entropy.Job) (*sharedSpec, error) {
	key, err := p.w.text(p.ctx, "SELECT key FROM shared_spec WHERE array=? LIMIT 1", arrayOfMember(j))
	if err != nil || key == "" {
		return nil, err
	}
	return p.w.sharedSpec(key)
}
