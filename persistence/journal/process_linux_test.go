package journal

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	ledger "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// TestMain lets the test binary act as the child process that is killed, loses power or gets disk errors.
// JOURNAL_TEST_CHILD selects its role.
func TestMain(m *testing.M) {
	parts := map[string]func() error{"load": childLoad, "eio": childEIO, "ledger": childLedger, "ledger-eio": childLedgerEIO, "backfill": childBackfill}
	if part := parts[os.Getenv("JOURNAL_TEST_CHILD")]; part != nil {
		if err := part(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(leftovers.Run(m))
}

// child returns a command that runs the test binary in the given role, with additional KEY=VALUE environment variables.
func child(t *testing.T, part string, env ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(append(os.Environ(), "JOURNAL_TEST_CHILD="+part), env...)
	cmd.Stderr = os.Stderr
	return cmd
}

// shim compiles the library that records the child's disk operations or makes them fail. It returns the environment
// variable that preloads the library.
func shim(t *testing.T) string {
	t.Helper()
	lib := filepath.Join(t.TempDir(), "shim.so")
	cc := strings.Fields(os.Getenv("CC"))
	if len(cc) == 0 {
		cc = []string{"cc"}
	}
	out, err := exec.Command(cc[0], append(cc[1:], "-shared", "-fPIC", "-O1", "-o", lib, "testdata/shim.c", "-ldl", "-lpthread")...).CombinedOutput()
	if err != nil {
		t.Fatalf("compile the shim: %v: %s", err, out)
	}
	return "LD_PRELOAD=" + lib
}

// childLoad runs producers that take jobs through their lifecycles. They report each acknowledgment as a line with the
// job's ID and event count or, if the shim is recording, as a record in its log.
func childLoad() error {
	cfg := Config{Path: os.Getenv("JOURNAL_TEST_PATH"), unsafe: os.Getenv("JOURNAL_TEST_UNSAFE") != "", checkpointPages: 48}
	j, err := Open(context.Background(), cfg)
	if err != nil {
		return err
	}
	ack, err := acknowledger()
	if err != nil {
		return err
	}
	var jobs int
	if _, err := fmt.Sscan(os.Getenv("JOURNAL_TEST_JOBS"), &jobs); err != nil {
		return err
	}
	var wg sync.WaitGroup
	errs := make(chan error, 8)
	for p := range cap(errs) {
		wg.Go(func() { errs <- produce(j, os.Getenv("JOURNAL_TEST_PREFIX"), p, jobs, ack) })
	}
	wg.Wait()
	for range cap(errs) {
		if err := <-errs; err != nil {
			return err
		}
	}
	return nil // skip Close, so that the parent sees the files as after a crash
}

// childLedger records events in a ledger from several goroutines.
func childLedger() error {
	l, err := ledger.Open(context.Background(), os.Getenv("JOURNAL_TEST_PATH"))
	if err != nil {
		return err
	}
	ack, err := acknowledger()
	if err != nil {
		return err
	}
	errs := make(chan error, 4)
	for p := range cap(errs) {
		go func() {
			c, err := connect(os.Getenv("JOURNAL_TEST_PATH"), modeWrite, synchronous)
			for i := 0; i < 40 && err == nil; i++ {
				if i%5 == p { // do this often, to keep the disk images small
					if err = c.run("PRAGMA wal_checkpoint(PASSIVE)"); err != nil {
						break
					}
				}
				e := entropy.Event{ID: fmt.Sprintf("e-%d-%d", p, i), EntityID: fmt.Sprint("disk:", p), Type: "disk.read", TS: epoch0.Add(time.Duration(i) * time.Second)}
				body := strings.Repeat("x", 50*i)
				_, _, err = l.Record(context.Background(), epoch0, []analysis.Observation{{Event: e, Body: []byte(`{"id":"` + e.ID + body + `"}`), Origin: "test"}}, nil)
				if err == nil {
					err = ack(e.ID, 1)
				}
			}
			errs <- err
		}()
	}
	for range cap(errs) {
		err = errors.Join(err, <-errs)
	}
	return err // skip Close, so that the parent sees the files as after a crash
}

func acknowledger() (func(id string, events int) error, error) {
	path := os.Getenv("ENTROPY_SHIM_LOG")
	if path == "" {
		return func(id string, events int) error { _, err := fmt.Printf("%s %d\n", id, events); return err }, nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	return func(id string, events int) error {
		b := binary.LittleEndian.AppendUint64([]byte{'A', 0}, uint64(events))
		b = binary.LittleEndian.AppendUint32(b, uint32(len(id)))
		_, err := f.Write(append(b, id...))
		return err
	}, err
}

func produce(j *Journal, prefix string, p, jobs int, ack func(string, int) error) error {
	t := new(fatalTB)
	for i := range jobs {
		k := newTracker(fmt.Sprintf("%s-%d-%d", prefix, p, i))
		steps := []func() core.Change{
			func() core.Change { return k.submit(t, spec()) },
			func() core.Change { return k.assign(t, name("w%d", p), uint64(i+1)) },
			func() core.Change { return k.ack(t) },
			func() core.Change { return k.succeed(t) },
		}
		for n, step := range steps {
			if _, err := j.Append(context.Background(), step()); err != nil {
				return err
			}
			if err := ack(string(k.job.ID), n+1); err != nil {
				return err
			}
		}
	}
	return nil
}

// fatalTB lets a child process use the helpers of kit_test.go outside a test.
type fatalTB struct{ testing.TB }

func (*fatalTB) Helper()                           {}
func (*fatalTB) Fatal(args ...any)                 { panic(fmt.Sprint(args...)) }
func (*fatalTB) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// checkAcked fails the test for each job whose acknowledged events are missing from the journal.
func checkAcked(t *testing.T, path string, acked map[string]int) {
	t.Helper()
	if lost := lostOf(t, path, acked); len(lost) > 0 {
		t.Fatalf("%d of %d acknowledged jobs have lost events: %v", len(lost), len(acked), lost[:min(len(lost), 5)])
	}
}

// lostOf opens the journal, as the control plane does at startup, and returns the jobs that have fewer events than
// were acknowledged.
func lostOf(t *testing.T, path string, acked map[string]int) (lost []string) {
	t.Helper()
	j := open(t, Config{Path: path})
	versions := map[string]int{}
	for i, e := range allEvents(t, j, maxEvents) {
		if e.Seq != uint64(i+1) {
			t.Fatalf("seq %d where %d belongs", e.Seq, i+1)
		}
		_, id := entropy.SplitEntity(e.EntityID)
		versions[id] = int(e.Version)
	}
	for id, n := range acked {
		if versions[id] < n {
			lost = append(lost, id)
		}
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	return lost
}

// proves P-1, P-2: nothing acknowledged is lost when the writer of one journal is repeatedly killed with SIGKILL under load.
func TestKillNineLosesNothingAcknowledged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "journal.db")
	record, err := os.Create(filepath.Join(dir, "acked"))
	if err != nil {
		t.Fatal(err)
	}
	defer record.Close() //nolint:errcheck // the test reads it no more
	acked := map[string]int{}
	for round := range 6 {
		cmd := child(t, "load", "JOURNAL_TEST_PATH="+path, "JOURNAL_TEST_JOBS=1000000", name("JOURNAL_TEST_PREFIX=r%d", round))
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		enough := 30 + 41*round
		killed := make(chan struct{})
		hung := time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }) // turns a hang into a failure below
		n := follow(t, out, record, acked, func(n int) {
			if n == enough {
				_ = cmd.Process.Kill()
				close(killed)
			}
		})
		hung.Stop()
		select {
		case <-killed:
		default:
			t.Fatalf("round %d: the process ended after %d acknowledgments", round, n)
		}
		_ = cmd.Wait() // it was killed
		checkAcked(t, path, acked)
		verifiedFile(t, path)
	}
}

// follow reads acknowledgments from the child process until it exits. It writes them durably to record before counting them.
func follow(t *testing.T, out io.Reader, record *os.File, acked map[string]int, each func(n int)) (n int) {
	t.Helper()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var id string
		var events int
		if _, err := fmt.Sscan(lines.Text(), &id, &events); err != nil {
			break // the last line was cut off
		}
		if _, err := fmt.Fprintln(record, lines.Text()); err != nil {
			t.Fatal(err)
		}
		if err := record.Sync(); err != nil {
			t.Fatal(err)
		}
		acked[id] = max(acked[id], events)
		n++
		each(n)
	}
	return n
}

// childEIO appends events, injects a disk error, and prints the journal's responses.
func childEIO() error {
	j, err := Open(context.Background(), Config{Path: os.Getenv("JOURNAL_TEST_PATH")})
	if err != nil {
		return err
	}
	t := new(fatalTB)
	if _, err := j.Append(context.Background(), newTracker("before").submit(t, spec())); err != nil {
		return err
	}
	if err := os.WriteFile(os.Getenv("ENTROPY_SHIM_FAIL"), nil, 0o600); err != nil {
		return err
	}
	_, during := j.Append(context.Background(), newTracker("during").submit(t, spec()))
	<-j.Fatal()
	_, after := j.Append(context.Background(), newTracker("after").submit(t, spec()))
	_, read := j.Job(context.Background(), "before")
	fmt.Println(entropy.ErrorCode(during), entropy.ErrorCode(after), j.Err() != nil, j.ReadOnly(), read, j.Seq(), j.Close())
	return nil
}

// proves H-3: after a commit that failed in fsync nothing is acknowledged.
func TestAFailedFsyncIsFatal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "journal.db")
	out, err := child(t, "eio", shim(t), "JOURNAL_TEST_PATH="+path, "ENTROPY_SHIM_FAIL="+filepath.Join(dir, "fail")).Output()
	if err != nil {
		t.Fatalf("child: %v: %s", err, out)
	}
	if got, want := string(out), "unknown unavailable true false <nil> 1 <nil>\n"; got != want {
		t.Errorf("child said %q, want %q", got, want)
	}
	checkAcked(t, path, map[string]int{"before": 1})
	verifiedFile(t, path)
}

// childLedgerEIO records one event each before, during and after a disk failure, and prints which were acknowledged.
func childLedgerEIO() error {
	l, err := ledger.Open(context.Background(), os.Getenv("JOURNAL_TEST_PATH"))
	if err != nil {
		return err
	}
	record := func(id string) {
		e := entropy.Event{ID: id, EntityID: "disk:1", Type: "disk.read", TS: epoch0}
		if _, _, err := l.Record(context.Background(), epoch0, []analysis.Observation{{Event: e, Body: []byte(`{"id":"` + id + `"}`), Origin: "test"}}, nil); err == nil {
			fmt.Println(id)
		}
	}
	fail := os.Getenv("ENTROPY_SHIM_FAIL")
	record("before")
	err = os.WriteFile(fail, nil, 0o600)
	record("during")
	err = errors.Join(err, os.Remove(fail))
	record("after")
	return err
}

// proves H-3: the ledger acknowledges nothing whose fsync failed, and goes on afterwards.
func TestAFailedFsyncOfTheLedger(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "journal.db") // the shim injects errors only for this file name
	out, err := child(t, "ledger-eio", shim(t), "JOURNAL_TEST_PATH="+path, "ENTROPY_SHIM_FAIL="+filepath.Join(dir, "fail")).Output()
	if err != nil || string(out) != "before\nafter\n" {
		t.Fatalf("it acknowledged %q, %v", out, err)
	}
	l, err := ledger.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if page, err := l.Events(t.Context(), entropy.LedgerFilter{Limit: 10}); err != nil || len(page.Entries) != 2 || !strings.Contains(string(page.Entries[1].Event), "after") {
		t.Errorf("it has %s, %v", asJSON(page.Entries), err)
	}
}
