package backup

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// replica is a test fixture: a data directory whose journal holds a counter, and a standby that replicates it.
type replica struct {
	*testing.T
	dir, copied string
	db          *sql.DB
	ship        *Ship
	stream      bytes.Buffer
	n           int
}

func (r *replica) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func newReplica(t *testing.T) *replica {
	r := &replica{T: t, dir: t.TempDir(), copied: t.TempDir()}
	var err error
	r.db, err = sql.Open("sqlite3", "file:"+r.dir+"/journal.db?_journal_mode=WAL&_synchronous=OFF")
	r.must(err)
	_, err = r.db.Exec("CREATE TABLE event(n INTEGER PRIMARY KEY, body BLOB)")
	r.must(err)
	r.connect()
	t.Cleanup(func() { r.ship.Close(); r.db.Close() })
	return r
}

// connect starts a replication stream that resumes from the standby's current contents.
func (r *replica) connect() {
	if r.ship != nil {
		r.must(r.ship.Close())
	}
	pages, err := PageSums(r.copied)
	r.must(err)
	have, err := Stamps(r.copied)
	r.must(err)
	r.ship = &Ship{Dir: r.dir, Journal: "journal.db", Without: []string{"own"}, Have: have, Pages: pages, LogLimit: 200_000, Position: func() string { return fmt.Sprint(r.n) }}
	r.ship.Open(&r.stream)
}

func (r *replica) commit() {
	r.n++
	_, err := r.db.Exec("INSERT INTO event VALUES (?, randomblob(5000))", r.n)
	r.must(err)
}

// round sends and stores one round, and returns its size.
func (r *replica) round() int {
	r.must(r.ship.Round(r.Context(), ""))
	size := r.stream.Len()
	if err := (&Receiver{Dir: r.copied, Stored: func(Commit) error { return nil }}).From(r.Context(), &r.stream); !errors.Is(err, io.EOF) {
		r.Fatal(err)
	}
	return size
}

// has checks the content of a file on the standby. If want is "", the file must not exist.
func (r *replica) has(name, want string) {
	r.Helper()
	if got, _ := os.ReadFile(filepath.Join(r.copied, name)); string(got) != want {
		r.Errorf("%s is %.40q, want %.40q", name, got, want)
	}
}

// newest returns the last commit in a standby's journal, which must be intact.
func (r *replica) newest(dir string) (n int) {
	r.Helper()
	db, err := sql.Open("sqlite3", "file:"+dir+"/journal.db?immutable=1")
	r.must(err)
	defer db.Close()
	var verdict string
	r.must(db.QueryRow("SELECT (SELECT * FROM pragma_integrity_check), coalesce(max(n), 0) FROM event").Scan(&verdict, &n))
	if verdict != "ok" {
		r.Fatal(verdict)
	}
	return n
}

// proves P-7: a replication round includes every file that was written before it, and removes those that are gone.
func TestRoundHasItsFiles(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	r := newReplica(t)
	r.must(errors.Join(os.Symlink(t.TempDir(), r.dir+"/store"), os.Symlink(".", r.dir+"/loop"), r.ship.Close())) // the store is on another disk
	write(t, r.copied, "own/note", "the standby's")
	r.ship = nil
	r.connect()
	r.round()
	for i := range 50 {
		name := fmt.Sprintf("store/checkpoint/job%d/part", i)
		write(t, r.dir, name, "content")
		write(t, r.dir, "secrets/word", fmt.Sprint(i%10)) // changes neither the size nor, often, the mtime
		write(t, r.dir, "store/log/0/a.stdout", strings.Repeat("line\n", i+1))
		r.commit()
		r.round()
		r.has(name, "content")
		r.has("secrets/word", fmt.Sprint(i%10))
		r.has("store/log/0/a.stdout", strings.Repeat("line\n", i+1))
	}
	r.must(errors.Join(os.Remove(r.dir+"/secrets/word"), os.Rename(r.dir+"/store/checkpoint/job1", r.dir+"/own"), os.Rename(r.dir+"/store/checkpoint/job2", r.dir+"/store/checkpoint/moved")))
	r.round()
	write(t, r.dir, "store/checkpoint/moved/later", "more")
	r.round()
	for name, want := range map[string]string{"secrets/word": "", "store/checkpoint/job1/part": "", "store/checkpoint/job2/part": "", "own/part": "",
		"store/checkpoint/moved/part": "content", "store/checkpoint/moved/later": "more", "own/note": "the standby's"} {
		r.has(name, want)
	}
}

// proves P-7: each replication round stays small, even with a large file, a long write-ahead log or a new connection.
func TestRoundsStaySmall(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	r := newReplica(t)
	for range 150 {
		r.commit()
		if size := r.round(); size > 50_000 {
			t.Fatalf("commit %d took %d bytes", r.n, size)
		}
	}
	if info, err := os.Stat(r.dir + "/journal.db-wal"); err != nil || info.Size() > 2*r.ship.LogLimit {
		t.Errorf("the write-ahead log was not reset: %v, %v", info.Size(), err)
	}
	r.commit()
	r.connect()
	if size := r.round(); size > 50_000 || r.newest(r.copied) != r.n {
		t.Errorf("a new connection took %d bytes, to commit %d of %d", size, r.newest(r.copied), r.n)
	}

	large := strings.Repeat("0123456789", aheadBytes/4)
	write(t, r.dir, "own/upload", large)
	sent, err := r.ship.Ahead(r.dir+"/own/upload", "store/blob/large")
	r.must(err)
	for before := 0; r.ship.Busy(); before = r.stream.Len() {
		r.must(r.ship.Round(t.Context(), ""))
		if size := r.stream.Len() - before; size > aheadBytes+10_000 {
			t.Fatalf("a round has %d bytes", size)
		}
	}
	<-sent
	r.round()
	r.must(errors.Join(os.MkdirAll(r.dir+"/store/blob", 0o700), os.Rename(r.dir+"/own/upload", r.dir+"/store/blob/large")))
	if size := r.round(); size > 10_000 {
		t.Errorf("the file was sent again: %d bytes", size)
	}
	r.has("store/blob/large", large)

	// The large file is removed and uploaded again between two rounds.
	r.must(os.Remove(r.dir + "/store/blob/large"))
	write(t, r.dir, "own/upload", "again")
	_, err = r.ship.Ahead(r.dir+"/own/upload", "store/blob/large")
	r.must(err)
	r.round()
	r.has("store/blob/large", "again")
}

// proves P-7: files that are sent ahead take turns, and two with the same name are sent once.
func TestFilesSentAheadTakeTurns(t *testing.T) {
	t.Parallel()
	r := newReplica(t)
	r.round()
	large, small := strings.Repeat("0123456789", aheadBytes/2), strings.Repeat("x", 4*leastAhead)
	write(t, r.dir, "own/large", large)
	write(t, r.dir, "own/small", small)
	var sent []<-chan struct{}
	for _, name := range []string{"large", "large", "small"} {
		done, err := r.ship.Ahead(r.dir+"/own/"+name, "store/blob/"+name)
		r.must(err)
		sent = append(sent, done)
	}
	arrive := func(done <-chan struct{}, name string) { // the rounds stay in one stream, because a new one discards partial files
		for {
			select {
			case <-done:
				r.must(os.MkdirAll(r.dir+"/store/blob", 0o700))
				r.must(os.Rename(r.dir+"/own/"+name, r.dir+"/store/blob/"+name))
				return
			default:
				r.must(r.ship.Round(r.Context(), ""))
			}
		}
	}
	if arrive(sent[2], "small"); r.stream.Len() >= len(large) {
		t.Errorf("the small file arrived after %d bytes", r.stream.Len())
	}
	arrive(sent[1], "large")
	<-sent[0]
	if total := r.round(); total > len(large)*3/2 {
		t.Errorf("%d bytes were sent", total)
	}
	r.has("store/blob/large", large)
	r.has("store/blob/small", small)
}

// proves P-7: a power cut may tear the replication round that the standby is writing. The standby still has all the
// rounds that it confirmed, and an intact journal.
func TestTornStandbyLog(t *testing.T) {
	t.Parallel()
	r := newReplica(t)
	r.round()
	for range 3 {
		r.commit()
		r.must(r.ship.Round(t.Context(), ""))
	}
	// The second commit is confirmed, and the third is being written.
	var image string
	var flushed, written []byte
	receiver := &Receiver{Dir: r.copied, Lazy: true}
	receiver.Stored = func(c Commit) (err error) {
		receiver.noted = c.At.AddDate(1, 0, 0) // keep the commits in the log
		if c.Position == "2" {
			image = t.TempDir()
			flushed, err = os.ReadFile(filepath.Join(r.copied, standbyLog))
			return errors.Join(err, os.CopyFS(image, os.DirFS(r.copied)))
		}
		written, err = os.ReadFile(filepath.Join(r.copied, standbyLog))
		return err
	}
	if err := receiver.From(t.Context(), &r.stream); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	for at := len(flushed); at < len(written); at += 1021 {
		hole := bytes.Clone(written)
		clear(hole[at:min(len(hole), at+512)])
		for _, log := range [][]byte{written[:at], hole} {
			dir := t.TempDir()
			r.must(os.CopyFS(dir, os.DirFS(image)))
			r.must(os.WriteFile(filepath.Join(dir, standbyLog), log, 0o600))
			state, err := Settle(dir)
			r.must(err)
			if n := r.newest(dir); n < 2 || state.Position != fmt.Sprint(n) {
				t.Fatalf("damaged at %d: the journal has commit %d, and the state says %s", at, n, state.Position)
			}
		}
	}
}
