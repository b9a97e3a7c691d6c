package backup

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// proves P-7: a standby is repeatedly disconnected at random moments, while the databases are written and their
// write-ahead logs are reset. It still has the files and a consistent snapshot of each database, and holds all data up
// to the position that it reports.
func TestStandbyFollows(t *testing.T) {
	t.Parallel()
	dir, copied := t.TempDir(), t.TempDir()
	db, err := sql.Open("sqlite3", "file:"+filepath.Join(dir, "journal.db")+"?_journal_mode=WAL&_synchronous=OFF&_busy_timeout=10000")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1)
	run := func(sql string, args ...any) {
		if _, err := db.Exec(sql, args...); err != nil {
			t.Error(err)
		}
	}
	run("PRAGMA wal_autocheckpoint=30")
	run("CREATE TABLE account(id INTEGER PRIMARY KEY, amount INTEGER, note BLOB)")
	for i := range 200 {
		run("INSERT INTO account VALUES (?, 100, zeroblob(1500))", i)
	}
	write(t, dir, "store/log/1/a.stdout", "one\n")
	write(t, dir, "nats/stream", "made anew")
	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	turn := make(turns, 1)
	var newest atomic.Int64 // the number of the latest committed transaction
	writing.Go(func() {
		r := rand.New(rand.NewPCG(3, 2))
		for n := 1; turn.goesOn(ctx, n); n++ {
			tx, err := db.Begin()
			if err != nil {
				t.Error(err)
				return
			}
			for _, q := range []string{
				fmt.Sprintf("UPDATE account SET amount = amount - 7, note = randomblob(1500) WHERE id = %d", r.IntN(200)),
				fmt.Sprintf("UPDATE account SET amount = amount + 7 WHERE id = %d", r.IntN(200)),
				fmt.Sprintf("INSERT INTO account VALUES (%d, 0, randomblob(%d))", 200+n, r.IntN(6000)),
				fmt.Sprintf("DELETE FROM account WHERE id > 200 AND id < %d", 140+n),
			} {
				if _, err := tx.Exec(q); err != nil {
					t.Error(err)
				}
			}
			if err := tx.Commit(); err != nil {
				t.Error(err)
			}
			newest.Store(int64(n))
		}
	})
	defer writing.Wait()
	defer stop()
	position := func() string { return fmt.Sprint(newest.Load()) }
	for round := range 3 {
		have, err := Stamps(copied)
		if err != nil {
			t.Fatal(err)
		}
		out, in := io.Pipe()
		shipping, cut := context.WithCancel(t.Context())
		ship := &Ship{Dir: dir, Journal: "journal.db", Without: []string{"nats"}, Have: have, Position: position, Every: time.Millisecond, LogLimit: 300_000, Flush: func() error { return nil }}
		go func() { in.CloseWithError(ship.To(shipping, in)) }()
		commits := 0
		var last Commit
		receiver := Receiver{Dir: copied, Stored: func(c Commit) error {
			turn.give()
			if last = c; commits == 1 {
				write(t, dir, "store/log/1/a.stdout", fmt.Sprintf("one\nround %d\n", round))
			}
			if commits++; commits >= 3+4*round && hasLog(copied, round) {
				cut()
				out.Close()
			}
			return nil
		}}
		_ = receiver.From(t.Context(), out) // fails when the test cuts the stream
		cut()
		settled := filepath.Join(t.TempDir(), "settled")
		if err := os.CopyFS(settled, os.DirFS(copied)); err != nil {
			t.Fatal(err)
		}
		state, err := Settle(settled)
		if err != nil || state == nil {
			t.Fatalf("round %d: %+v, %v", round, state, err)
		}
		checkCopy(t, filepath.Join(settled, "journal.db"))
		checkNewest(t, filepath.Join(settled, "journal.db"), last.Position)
	}
	if b, err := os.ReadFile(filepath.Join(copied, "store/log/1/a.stdout")); err != nil || string(b) != "one\nround 2\n" {
		t.Errorf("the log is %q, %v", b, err)
	}
	if _, err := os.Stat(filepath.Join(copied, "nats")); !os.IsNotExist(err) {
		t.Error("what is left out was sent")
	}
}

// checkNewest checks that the copied database has reached the position that its last commit reports.
func checkNewest(t *testing.T, path, position string) {
	t.Helper()
	db, err := sql.Open("sqlite3", "file:"+path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var newest, said int
	if _, err := fmt.Sscan(position, &said); err != nil {
		t.Fatal(err)
	}
	if err := db.QueryRow("SELECT max(id) - 200 FROM account").Scan(&newest); err != nil || newest < said {
		t.Errorf("the copy has %d, %v; it says %s", newest, err, position)
	}
}

// hasLog reports whether a copy has the output of a round.
func hasLog(dir string, round int) bool {
	b, _ := os.ReadFile(filepath.Join(dir, "store/log/1/a.stdout"))
	return string(b) == fmt.Sprintf("one\nround %d\n", round)
}

// proves P-7: wherever the stream is interrupted, the standby never treats a partial file as complete.
func TestStandbyKeepsNoHalfFile(t *testing.T) {
	t.Parallel()
	const stream = `{"file":"blob","len":3,"size":6,"mode":384,"changed":5}` + "\nabc" + `{"file":"blob","off":3,"len":3,"size":6,"mode":384,"changed":5}` + "\ndef"
	for _, end := range []string{"ab", "abc", "\nde", "def"} {
		dir := t.TempDir()
		receiver := Receiver{Dir: dir, Stored: func(Commit) error { return nil }}
		_ = receiver.From(t.Context(), strings.NewReader(stream[:strings.Index(stream, end)+len(end)])) // fails when the truncated stream ends
		b, err := os.ReadFile(filepath.Join(dir, "blob"))
		if whole := end == "def"; whole && string(b) != "abcdef" || !whole && !os.IsNotExist(err) {
			t.Errorf("cut behind %q: the file is %q, %v", end, b, err)
		}
	}
}

// A standby's directory still counts as empty if the standby was killed while writing its first state file.
func TestStampsIgnoreAnUnfinishedStateFile(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "."+StandbyFile+".123456", `{"standby":`)
	if stamps, err := Stamps(dir); len(stamps) != 0 || err != nil {
		t.Errorf("Stamps = %v, %v; want none", stamps, err)
	}
}
