package journal

import (
	"errors"
	"fmt"
	"maps"

	"github.com/entropy-fabric/entropy"
)

// writer owns the connection that writes. Only the committer's goroutine uses it.
type writer struct {
	*conn
	mark func(inFlight bool)
	now  func() int64 // Unix milliseconds
	made bool         // the file was just created

	head                                // the journal's position as of the last commit
	claims  map[entropy.WorkerID]*Claim // by worker, as stored; read on first use
	sealer  sealer
	numbers map[string]int64 // a cache of entity numbers by name

	knownBlocks map[blockRow]bool // recently written rows of job_block; a rollback clears it
	tracked     map[string]bool   // the table storage_tenant

	begin, commit, rollback                *stmt
	save, undo, release                    *stmt
	entityRows, events, jobs, leases       *inserter
	specs, labels, links, records          *inserter
	jobNumbers, blocks, storageChanges     *inserter
	updateJob, updateScheduling, recordJob *stmt
	endLeases, usage                       *stmt
	insertDoc, updateDoc                   *stmt
	insertAction, updateAction             *stmt
	operation, claim, seal, liveness       *stmt
}

// head is the journal's current position. A transaction updates a copy, which replaces the writer's on commit.
type head struct {
	seq      uint64
	entities int64 // the highest entity number
	chain    chain
}

// prepareStatements prepares the writer's statements.
func (w *writer) prepareStatements() (err error) {
	one := func(dst **stmt, sql string) {
		if err == nil {
			*dst, err = w.statement(sql)
		}
	}
	many := func(dst **inserter, table string, columns ...string) {
		if err == nil {
			*dst, err = w.inserter(table, columns...)
		}
	}
	one(&w.begin, "BEGIN IMMEDIATE")
	one(&w.commit, "COMMIT")
	one(&w.rollback, "ROLLBACK")
	one(&w.save, "SAVEPOINT one")
	one(&w.undo, "ROLLBACK TO one")
	one(&w.release, "RELEASE one")
	many(&w.entityRows, "entity", "no", "name")
	many(&w.events, "event", "seq", "entity", "version", "type", "body", "crc")
	many(&w.jobs, "job", "ordinal", "id", "version", "state", "held", "excluded", "retried", "blocked", "priority", "name", "queue", "tenant", "handler",
		"demand", "created_ms", "eligible_ms", "wake_ms", "finished_ms", "duration_ms", "member", "principal", "retry_of", "title", "search", "grp", "dir")
	many(&w.blocks, "job_block", "field", "member", "value", "block")
	many(&w.storageChanges, "storage_change", "tenant", "entity")
	one(&w.usage, addUsageSQL())
	many(&w.specs, "job_spec", "ordinal", "spec")
	many(&w.labels, "job_label", "key", "value", "ordinal")
	many(&w.links, "job_link", "kind", "target", "ordinal")
	many(&w.jobNumbers, "job_number", "number", "entity")
	many(&w.records, "job_record", "ordinal", "version", "record")
	one(&w.updateJob, "UPDATE OR FAIL job SET version=?, state=? WHERE ordinal BETWEEN ? AND ? AND version=?")
	one(&w.updateScheduling, `UPDATE OR FAIL job SET version=?, state=?, held=?, excluded=?, retried=?, blocked=?, priority=?, eligible_ms=?,
		wake_ms=?, finished_ms=?, duration_ms=? WHERE ordinal BETWEEN ? AND ? AND version=?`)
	one(&w.recordJob, "INSERT OR REPLACE INTO job_record(ordinal, version, record) VALUES (?,?,?)")
	many(&w.leases, "lease", "ordinal", "assignment_id", "worker_id", "incarnation", "claim_seq")
	one(&w.endLeases, "DELETE FROM lease WHERE ordinal BETWEEN ? AND ?")
	one(&w.insertDoc, "INSERT INTO doc(kind, id, version, record) VALUES (?,?,?,?)")
	one(&w.updateDoc, "UPDATE doc SET version=?, record=? WHERE kind=? AND id=? AND version=?")
	one(&w.insertAction, "INSERT INTO action(ordinal, id, state, command, tenant, target) VALUES (?,?,?,?,?,?)")
	one(&w.updateAction, "UPDATE action SET state=?1 WHERE ordinal=?2 AND state<>?1")
	one(&w.operation, "INSERT INTO operation(principal, id, digest, entity, at_ms) VALUES (?,?,?,?,?)")
	one(&w.claim, "INSERT OR REPLACE INTO claim(worker_id, incarnation, claim_seq, items) VALUES (?,?,?,?)")
	one(&w.seal, "INSERT INTO batch_seal(last_seq, sha256) VALUES (?,?)")
	one(&w.liveness, "INSERT OR REPLACE INTO liveness(one, saved_ms, record) VALUES (1,?,?)")
	return err
}

// close finalizes the statements and closes the connection, which checkpoints the WAL into the main file.
func (w *writer) close() error {
	var errs []error
	for _, s := range []*stmt{w.begin, w.commit, w.rollback, w.save, w.undo, w.release, w.updateJob, w.updateScheduling, w.recordJob,
		w.endLeases, w.insertDoc, w.updateDoc, w.insertAction, w.updateAction, w.operation, w.claim, w.seal, w.liveness, w.usage} {
		errs = append(errs, s.close())
	}
	for _, in := range w.inserters() {
		if in != nil {
			errs = append(errs, in.close())
		}
	}
	return errors.Join(append(errs, w.Close())...)
}

// writeError reports a transaction that failed or whose outcome is unknown.
type writeError struct {
	err        error
	begun      bool // false if BEGIN itself failed, so nothing was attempted
	rolledBack bool // the rollback is confirmed
}

func (e *writeError) Error() string { return fmt.Sprintf("write batch: %v", e.err) }
func (e *writeError) Unwrap() error { return e.err }

// write commits a batch in one transaction. Conflicting appends have their err set and are not stored; wrote is
// false if all of them conflicted. After a *writeError, either nothing was committed or the outcome is unknown.
func (w *writer) write(batch []*request) (wrote bool, err error) {
	t, err := w.open()
	if err != nil {
		return false, &writeError{err: err, rolledBack: w.AutoCommit()}
	}
	if err = t.apply(batch); isConflict(err) {
		if t, err = w.restartTx(); err == nil {
			err = t.applyEach(batch)
		}
	}
	if err == nil {
		err = t.finish(batch)
	}
	if err == nil && !t.wrote {
		return false, w.abandon(nil) // every append conflicted
	}
	if err == nil {
		w.mark(true)
		_, err = w.commit.exec()
		w.mark(false)
	}
	if err != nil {
		return false, w.abandon(err)
	}
	w.adopt(t)
	return true, nil
}

// abandon rolls back the transaction. It returns an error if err is not nil or the rollback fails.
func (w *writer) abandon(err error) error {
	clear(w.knownBlocks)
	if !w.AutoCommit() { // SQLite rolls back by itself on some errors
		if _, rerr := w.rollback.exec(); rerr != nil && err == nil {
			err = rerr
		}
	}
	if err == nil {
		return nil
	}
	return &writeError{err: err, begun: true, rolledBack: w.AutoCommit()}
}

func (w *writer) open() (*tx, error) {
	w.discardRows()
	if _, err := w.begin.exec(); err != nil {
		return nil, err
	}
	return &tx{w: w, head: w.head, fresh: make(map[entropy.WorkerID]*Claim), added: make(map[string]int64)}, nil
}

// restartTx rolls back and opens a new transaction.
func (w *writer) restartTx() (*tx, error) {
	if err := w.abandon(nil); err != nil {
		return nil, err
	}
	return w.open()
}

func (w *writer) inserters() []*inserter {
	return []*inserter{w.entityRows, w.events, w.jobs, w.leases, w.specs, w.labels, w.links, w.records, w.jobNumbers, w.blocks, w.storageChanges}
}

// discardRows discards the inserters' buffered rows.
func (w *writer) discardRows() {
	for _, in := range w.inserters() {
		in.reset()
	}
}

// adopt updates the writer's position and caches from a committed transaction.
func (w *writer) adopt(t *tx) {
	w.head = t.head
	maps.Copy(w.claims, t.fresh)
	if len(w.numbers)+len(t.added) > maxNumbers {
		clear(w.numbers)
	}
	maps.Copy(w.numbers, t.added)
	for _, name := range t.ended {
		delete(w.numbers, name)
	}
}

// maxNumbers limits the cache of entity numbers, which holds recently active entities. Others are looked up.
const maxNumbers = 1 << 17
