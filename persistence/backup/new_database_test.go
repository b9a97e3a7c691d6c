package backup

import (
	"database/sql"
	"os"
	"testing"
)

// newOutput opens store/output.db in dir and runs the statements on it. The database is not in WAL mode yet, and the
// connection fails instead of waiting for a lock.
func (r *replica) newOutput(dir, statements string) *sql.DB {
	r.must(os.MkdirAll(dir+"/store", 0o700))
	db, err := sql.Open("sqlite3", "file:"+dir+"/store/output.db?_busy_timeout=0")
	r.must(err)
	r.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)
	_, err = db.Exec(statements)
	r.must(err)
	return db
}

// hasOutput checks the number of rows in the standby's copy of the database created by newOutput.
func (r *replica) hasOutput(want int) {
	r.Helper()
	db, err := sql.Open("sqlite3", "file:"+r.copied+"/store/output.db?immutable=1")
	r.must(err)
	defer db.Close()
	var got int
	if err := db.QueryRow("SELECT count(*) FROM output").Scan(&got); err != nil || got != want {
		r.Errorf("the standby has %d rows, want %d: %v", got, want, err)
	}
}

// proves P-7: replicating a new database that is not in WAL mode yet does not block writes to it.
func TestNewDatabaseStaysWritable(t *testing.T) {
	t.Parallel()
	r := newReplica(t)
	db := r.newOutput(r.dir, "CREATE TABLE output(x)")
	r.round()
	if size := r.round(); size > 1000 {
		t.Errorf("a round without changes has %d bytes", size)
	}
	for i, first := range []string{"", "PRAGMA journal_mode=WAL;", ""} {
		_, err := db.Exec(first + "INSERT INTO output VALUES (1)")
		r.must(err)
		r.round()
		r.hasOutput(i + 1)
	}
}

// proves P-7: a crash during a database's first transactions stops neither replication nor backups.
func TestNewDatabaseAfterACrash(t *testing.T) {
	t.Parallel()
	r, crashed := newReplica(t), t.TempDir()
	r.newOutput(crashed, "CREATE TABLE output(x); PRAGMA cache_size=1; BEGIN; INSERT INTO output VALUES (randomblob(200000))")
	r.must(os.CopyFS(r.dir, os.DirFS(crashed)))
	r.round()
	r.hasOutput(0)

	dir := dataDir(t)
	r.must(os.CopyFS(dir, os.DirFS(crashed)))
	take(t, dir, t.TempDir(), 1)
}

// proves P-7: a standby keeps no rollback journal, which would undo its copy after a takeover.
func TestNewDatabaseJournalIsNotSent(t *testing.T) {
	t.Parallel()
	r := newReplica(t)
	write(t, r.copied, "store/output.db-journal", "from an earlier release")
	write(t, r.dir, "store/output.db-journal", "pages")
	r.round()
	r.has("store/output.db-journal", "")
}
