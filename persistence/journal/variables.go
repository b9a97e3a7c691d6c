package journal

import (
	"bytes"
	"cmp"
	"context"
	"database/sql/driver"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"hash/crc32"
	"io"
	"log/slog"
	"maps"
	"math"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Variables are the environment variables of a spec or an edit that an earlier release has stored.
type Variables struct {
	Env      map[string]string
	Template map[string]string // those of the array or schedule; nil for a single job
	OfJob    bool              // they do not belong to the array or schedule itself
}

// A Sealer returns v.Env with its values sealed.
type Sealer func(v Variables) (map[string]string, error)

// sealVariables migrates the jobs, arrays and schedules of --here and sbatch whose variables were stored as plain text.
// It is the only code that changes stored events. A failure leaves the journal usable, and the next start tries again.
func (w *writer) sealVariables(ctx context.Context, clusterID string, seal Sealer, log *slog.Logger) {
	state, err := w.text(ctx, "SELECT v FROM meta WHERE k = 'variables'")
	if seal == nil || state == "sealed" {
		return
	}
	if err == nil && state == "" {
		m := &sealing{w: w, ctx: context.WithoutCancel(ctx), clusterID: clusterID, seal: seal, log: log, shared: make(map[string]*sharedSpec)}
		if err = w.chore(func(*writer) error { return m.run(ctx) }); err == nil && m.changed {
			w.chain, state = m.chain, "rewritten"
		}
	}
	if err == nil && state == "rewritten" { // free pages and the WAL still hold the old text
		err = w.run("VACUUM; UPDATE meta SET v = 'sealed' WHERE k = 'variables'; PRAGMA wal_checkpoint(TRUNCATE)")
	}
	if err != nil {
		log.Error("cannot encrypt the variables of earlier jobs; the next start tries again", "error", err)
	}
}

// sealing is the transaction of sealVariables.
type sealing struct {
	w         *writer
	ctx       context.Context
	clusterID string
	seal      Sealer
	log       *slog.Logger

	entity  Variables              // the context of the entity that is being rewritten
	shared  map[string]*sharedSpec // the rewritten specs, by the key of the old one
	last    [2]string              // the entity's latest variables, before and after; its first event repeats those of its spec
	changed bool
	chain   chain // the newest seal afterward
}

// selectExporters selects the jobs and arrays whose spec has "here" or "batch", with the array of each member. It also
// selects all schedules, because only its events have the earlier specs of one.
const selectExporters = `SELECT no, name, spec ->> '$.array.of' FROM (
	SELECT n.no, n.name, ` + fullSpec + ` AS spec FROM job_spec s JOIN entity n ON n.no = s.ordinal UNION ALL
	SELECT n.no, n.name, iif(json_valid(record), record -> 'spec', '') FROM doc JOIN entity n ON n.name = 'array:' || id WHERE kind = 'array')
	WHERE iif((instr(spec, '"here":{') OR instr(spec, '"batch":{')) AND json_valid(spec), ifnull(spec -> 'here', spec -> 'batch') IS NOT NULL, 0)
	UNION ALL SELECT no, name, NULL FROM entity WHERE name GLOB 'schedule:*'`

// run rewrites the journal, and gives up once stop is done.
func (m *sealing) run(stop context.Context) error {
	entities, err := m.rows(selectExporters)
	var reported time.Time
	for i, array := 0, ""; i < len(entities) && err == nil; i++ {
		if m.changed && time.Since(reported) > 10*time.Second {
			// A warning, because "entropy up" hides lower levels on a terminal.
			m.log.Warn("upgrading the journal: encrypting the variables of earlier jobs", "jobs_done", i, "jobs", len(entities))
			reported = time.Now()
		}
		if of := str(entities[i][2]); of != array {
			array, err = of, m.loadTemplate(of)
		}
		if err = cmp.Or(err, stop.Err()); err == nil {
			err = m.rewriteEntity(num(entities[i][0]), str(entities[i][1]))
		}
	}
	if err != nil || !m.changed {
		return errors.Join(err, m.exec("INSERT INTO meta(k, v) VALUES ('variables', 'sealed')"))
	}
	for key, s := range m.shared {
		if key != s.key {
			err = errors.Join(err, m.exec("DELETE FROM shared_spec WHERE key = ?", key))
		}
	}
	return errors.Join(err, m.eachBatch(func(k *checker, s sealRow) error {
		m.chain = k.sum()
		k.start(m.chain)
		return m.exec("UPDATE batch_seal SET sha256 = ? WHERE last_seq = ?", m.chain[:], int64(s.last))
	}), m.exec("INSERT INTO meta(k, v) VALUES ('variables', 'rewritten')"))
}

// loadTemplate makes an array's variables the template of the next jobs. Its members then share one sealed value.
func (m *sealing) loadTemplate(array string) error {
	m.entity.Template = nil
	env, err := m.w.text(m.ctx, "SELECT record -> '$.spec.env' FROM doc WHERE kind = 'array' AND id = ?", array)
	if env == "" {
		return err
	}
	return json.Unmarshal([]byte(env), &m.entity.Template)
}

// exec executes a statement, unless the transaction has ended. After some errors, such as a full disk, SQLite rolls
// it back by itself, and would then commit each further statement alone.
func (m *sealing) exec(sql string, args ...driver.Value) error {
	if m.w.AutoCommit() {
		return errors.New("the transaction was rolled back")
	}
	return m.w.exec(sql, args...)
}

// rows returns all rows of a query, so that the caller can change its tables.
func (m *sealing) rows(sql string, args ...driver.Value) (all [][]driver.Value, err error) {
	err = m.w.each(m.ctx, sql, args, func(row []driver.Value) error {
		all = append(all, append([]driver.Value(nil), row...))
		return nil
	})
	return all, err
}

// eachBatch adds the events of each batch to a checker, and then calls end with the stored seal.
func (m *sealing) eachBatch(end func(*checker, sealRow) error) error {
	begin, err := beginning(m.ctx, m.w.conn, m.clusterID)
	k := &checker{next: begin.last + 1}
	for k.start(begin.sum); err == nil; {
		var seals []sealRow
		if seals, err = sealsBetween(m.ctx, m.w.conn, k.next-1, math.MaxInt64); len(seals) == 0 {
			break
		}
		for i := 0; i < len(seals) && err == nil; i++ {
			if err = k.events(m.ctx, m.w.conn, seals[i].last); err == nil {
				err = end(k, seals[i])
			}
		}
	}
	return err
}

// rewriteEntity seals the variables in an entity's events and in the rows that are derived from them.
func (m *sealing) rewriteEntity(no int64, name string) (err error) {
	kind, id := entropy.SplitEntity(name)
	m.entity.OfJob, m.last = kind == entropy.KindJob, [2]string{}
	rewrite := func(text string) string {
		if err == nil {
			text, err = m.rewrite(text)
		}
		return text
	}
	row, queryErr := m.w.one(m.ctx, `SELECT s.spec, `+fullSpec+`, r.record, b.record, b.version, b.crc, d.record FROM entity n
		LEFT JOIN job_spec s ON s.ordinal = n.no LEFT JOIN job_record r ON r.ordinal = n.no LEFT JOIN base b ON b.no = n.no
		LEFT JOIN doc d ON (d.kind, d.id) = (substr(n.name, 1, instr(n.name, ':') - 1), substr(n.name, instr(n.name, ':') + 1)) WHERE n.no = ?`, no)
	if queryErr != nil {
		return queryErr
	}
	spec, record, base, doc := rewrite(str(row[1])), rewrite(str(row[2])), rewrite(str(row[3])), rewrite(str(row[6]))
	if err != nil {
		return err
	}
	crc, version := num(row[5]), uint64(num(row[4]))
	if crc == baseCRC(name, version, cmp.Or(str(row[3]), str(row[2])), str(row[1])) { // a mismatch stays one
		crc = baseCRC(name, version, cmp.Or(base, record), spec)
	}
	shared, err := m.sharedSpec(str(row[0]))
	if shared != nil {
		spec = string(shared.shorten([]byte(spec)))
	}
	return errors.Join(err, m.exec("UPDATE job_spec SET spec = ? WHERE ordinal = ?", spec, no),
		m.exec("UPDATE job_record SET record = ? WHERE ordinal = ?", record, no),
		m.exec("UPDATE base SET record = ?, crc = ? WHERE no = ?", base, crc, no),
		m.exec("UPDATE doc SET record = ? WHERE kind = ? AND id = ?", doc, kind, id),
		m.rewriteEvents("event", no, &entry{shared: shared}), m.rewriteEvents("kept_event", no, &entry{shared: shared}))
}

// sharedSpec returns the rewritten form of the shared spec that a stored spec refers to, or nil if it refers to none.
func (m *sealing) sharedSpec(stored string) (*sharedSpec, error) {
	rest, ok := strings.CutPrefix(stored, sharedMark)
	if !ok {
		return nil, nil
	}
	key := rest[:keyLength] // the spec was expanded, so it has a key
	if s := m.shared[key]; s != nil {
		return s, nil
	}
	old, err := m.w.sharedSpec(key)
	if err != nil {
		return nil, err
	}
	spec, err := m.rewrite(old.spec)
	if err != nil {
		return nil, err
	}
	m.shared[key] = newSharedSpec(old.array, spec)
	return m.shared[key], m.w.storeSharedSpec(m.shared[key])
}

func (m *sealing) rewriteEvents(table string, no int64, e *entry) error {
	events, err := m.rows("SELECT "+eventColumns+" FROM "+table+" v JOIN entity n ON n.no = v.entity WHERE v.entity = ?", no)
	for _, row := range events {
		head := appendHead(nil, str(row[1]), uint64(num(row[2])), str(row[3]))
		canon, err := appendUnpacked(head, row[4])
		if err = cmp.Or(err, checkRow(row, canon)); err != nil {
			return err
		}
		old := string(canon[len(head):])
		body, err := m.rewrite(old)
		if err == nil && (body != old || e.shared != nil && str(row[3]) == entropy.JobSubmitted) {
			crc := sealCRC(crc32.Checksum(append(head, body...), castagnoli), uint64(num(row[0])))
			err = m.exec("UPDATE "+table+" SET body = ?, crc = ? WHERE entity = ? AND version = ?",
				e.packBody(&entropy.Event{Type: str(row[3])}, []byte(body)), int64(crc), no, row[2])
		}
		if err != nil {
			return err
		}
	}
	return err
}

// envPointer matches the places of environment variables in specs, records and the bodies of events.
var envPointer = lazyregexp.New(`^((/attrs)?(/spec)?(/job)?|/edits/\d+/change/set)/env$`)

// rewrite seals the variables in a JSON text. All other bytes stay, because verification compares them with a replay.
func (m *sealing) rewrite(text string) (string, error) {
	exported := m.entity.OfJob || strings.Contains(text, `"here":{`) || strings.Contains(text, `"batch":{`) // a job's edit has neither
	if !exported || !strings.Contains(text, `"env":{`) {
		return text, nil
	}
	var out strings.Builder
	done := 0
	for d := jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)); ; {
		t, err := d.ReadToken()
		if errors.Is(err, io.EOF) {
			return out.String() + text[done:], nil
		} else if err != nil {
			return "", err
		}
		if t.Kind() != '"' || t.String() != "env" || d.PeekKind() != '{' || !envPointer().MatchString(string(d.StackPointer())) {
			continue
		}
		old, err := d.ReadValue()
		if err == nil && string(old) != m.last[0] {
			var object []byte
			object, err = m.sealObject(old)
			m.last = [2]string{string(old), string(object)}
		}
		if err != nil {
			return "", err
		}
		end := int(d.InputOffset())
		out.WriteString(text[done:end-len(old)] + m.last[1])
		done = end
	}
}

// sealObject replaces the values in a JSON object of variables.
func (m *sealing) sealObject(object []byte) (out []byte, err error) {
	v := m.entity
	if err := json.Unmarshal(object, &v.Env); err != nil {
		return nil, err
	}
	if !v.OfJob {
		v.Template = v.Env
	}
	sealed, err := m.seal(v)
	if err == nil && !m.changed && !maps.Equal(sealed, v.Env) {
		m.changed, err = true, m.eachBatch((*checker).seal) // new seals must not hide damage
	}
	if err != nil {
		return nil, err
	}
	d, done := jsontext.NewDecoder(bytes.NewReader(object)), 0
	_, _ = d.ReadToken() // here and below, the object is known to be valid
	for d.PeekKind() == '"' {
		t, _ := d.ReadToken()
		name := t.String()
		if value, _ := d.ReadValue(); sealed[name] != v.Env[name] {
			end := int(d.InputOffset())
			out, done = appendString(append(out, object[done:end-len(value)]...), sealed[name]), end
		}
	}
	return append(out, object[done:]...), nil
}
