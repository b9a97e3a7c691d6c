package spool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func openAt(t *testing.T, path string) *Spool {
	t.Helper()
	s, err := Open(Config{Path: path, CompactAt: 4 << 10})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func tempSpool(t *testing.T) (*Spool, string) {
	path := filepath.Join(t.TempDir(), "spool.log")
	s := openAt(t, path)
	t.Cleanup(func() { s.Close() })
	return s, path
}

func start(id string) Start {
	return Start{JobID: entropy.JobID("j-" + id), AssignmentID: entropy.AssignmentID(id), BootID: "b"}
}

func exit(id string) Exit {
	return Exit{Completion: jobs.Completion{JobID: entropy.JobID("j-" + id), AssignmentID: entropy.AssignmentID(id), Outcome: jobs.OutcomeSucceeded}}
}

func mustRun(t *testing.T, s *Spool, ids ...string) {
	t.Helper()
	for _, id := range ids {
		if fresh, err := s.Start([]Start{start(id)}); err != nil || !fresh[0] {
			t.Fatalf("start %s: %v %v", id, fresh, err)
		}
		if err := s.Exit(exit(id)); err != nil {
			t.Fatal(err)
		}
	}
}

func exits(t *testing.T, s *Spool, after uint64, n int) []Exit {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), await.Within(10*time.Second))
	defer cancel()
	var out []Exit
	for len(out) < n {
		got, err := s.Exits(ctx, after, n)
		if err != nil {
			t.Fatalf("%d of %d exits: %v", len(out), n, err)
		}
		out = append(out, got...)
		after = got[len(got)-1].Completion.CompletionSeq
	}
	return out
}

// proves W-4: a repeated start is ignored, and a job's exit is kept until the control plane has given its verdict on
// it. A reopened spool keeps its ID and continues numbering completions where it left off.
func TestSpoolKeepsUndecidedAcrossReopen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "spool.log")
	s := openAt(t, path)
	mustRun(t, s, "a", "b")
	if _, err := s.Start([]Start{start("c")}); err != nil {
		t.Fatal(err)
	}
	if fresh, err := s.Start([]Start{start("a"), start("c"), start("d"), start("d")}); err != nil || fresh[0] || fresh[1] || !fresh[2] || fresh[3] {
		t.Fatalf("fresh %v, %v; want only the first d", fresh, err)
	}
	if err := s.Decide([]Decision{{"a", jobs.VerdictAccepted}, {"unknown", jobs.VerdictAccepted}}); err != nil {
		t.Fatal(err)
	}
	id := s.ID()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openAt(t, path)
	defer s.Close()
	if s.ID() != id {
		t.Fatalf("id changed from %s to %s", id, s.ID())
	}
	got := exits(t, s, 0, 1)
	if got[0].ID() != "b" || got[0].Completion.CompletionSeq != 2 || got[0].Completion.SpoolID != id {
		t.Fatalf("after reopen: %+v", got[0].Completion)
	}
	if starts, _ := s.Unfinished(); len(starts) != 2 {
		t.Fatalf("unfinished %v; want c and d", starts)
	}
	if err := s.Exit(exit("c")); err != nil {
		t.Fatal(err)
	}
	if got := exits(t, s, 2, 1); got[0].Completion.CompletionSeq != 3 {
		t.Fatalf("number %d after 2", got[0].Completion.CompletionSeq)
	}
	if s.Exit(exit("c")) == nil {
		t.Fatal("a second exit was taken")
	}
}

// proves H-11: completion numbers are never reused after compaction or reopening, even if all exits have been delivered
// and removed from the spool. A new spool has a different ID.
func TestCompactionKeepsNumbersRising(t *testing.T) {
	s, path := tempSpool(t)
	for i := range 200 {
		id := fmt.Sprint(i)
		mustRun(t, s, id)
		if err := s.Decide([]Decision{{entropy.AssignmentID(id), jobs.VerdictAccepted}}); err != nil {
			t.Fatal(err)
		}
		if err := s.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if fi, err := os.Stat(path); err != nil || fi.Size() > 16<<10 {
		t.Fatalf("the file has %d bytes after 200 decided runs (%v)", fi.Size(), err)
	}
	s2 := openAt(t, path)
	defer s2.Close()
	mustRun(t, s2, "next")
	if got := exits(t, s2, 0, 1); got[0].Completion.CompletionSeq != 201 {
		t.Fatalf("number %d, want 201", got[0].Completion.CompletionSeq)
	}
	if other, _ := tempSpool(t); other.ID() == s2.ID() {
		t.Fatal("two spools have one id")
	}
}

// proves W-4 (torn tail): wherever a crash truncates the file, and whatever garbage follows, the earlier records are
// read and the spool remains usable.
func TestTornTail(t *testing.T) {
	testenv.Integration(t)
	s, path := tempSpool(t)
	s.conf.CompactAt = 1 << 30
	mustRun(t, s, "a", "b", "c")
	if err := s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var ends []int // end offsets of the exit records
	at := len(headerLine)
	first := 0
	for at < len(whole) {
		r, n, err := readRecord(whole[at:])
		if err != nil {
			t.Fatal(err)
		}
		at += n
		if r.Header != nil {
			first = at
		}
		if r.Exit != nil {
			ends = append(ends, at)
		}
	}
	tails := [][]byte{nil, make([]byte, 100), []byte("garbage that is no record at all")}
	for cut := first; cut <= len(whole); cut++ {
		want := 0
		for _, e := range ends {
			if e <= cut {
				want++
			}
		}
		p := filepath.Join(t.TempDir(), "spool.log")
		if err := os.WriteFile(p, append(bytes.Clone(whole[:cut]), tails[cut%3]...), 0o600); err != nil {
			t.Fatal(err)
		}
		s := openAt(t, p)
		if _, got := s.Counts(); got != want {
			t.Fatalf("cut at %d: %d exits, want %d", cut, got, want)
		}
		mustRun(t, s, "new")
		if got := exits(t, s, 0, want+1); got[want].ID() != "new" {
			t.Fatalf("cut at %d: %v", cut, got)
		}
		s.Close()
	}
}

// proves W-4: a flipped bit is detected anywhere in the file. The rest of the file is saved for inspection instead of
// being parsed.
func TestFlippedBitIsNoticed(t *testing.T) {
	s, path := tempSpool(t)
	mustRun(t, s, "a", "b")
	if err := s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(3, 4))
	for range 200 {
		i, bit := rng.IntN(len(whole)), byte(1)<<rng.IntN(8)
		b := bytes.Clone(whole)
		b[i] ^= bit
		dir := t.TempDir()
		p := filepath.Join(dir, "spool.log")
		if err := os.WriteFile(p, b, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := Open(Config{Path: p})
		if err != nil {
			continue // the bit is in the header, so Open refuses the file
		}
		if _, n := s.Counts(); n == 2 {
			t.Fatalf("bit %x of byte %d was not noticed", bit, i)
		}
		if kept, _ := filepath.Glob(p + ".damaged-*"); len(kept) != 1 {
			t.Fatalf("the damaged end was not kept: %v", kept)
		}
		s.Close()
	}
}

// proves H-3 (worker's side): after a failed fsync nothing more is reported.
func TestFailedFsyncStopsReporting(t *testing.T) {
	m := newMemory(nil)
	s, err := open(Config{Path: spoolName}, m)
	if err != nil {
		t.Fatal(err)
	}
	m.broken = true
	mustStart := func() error { _, err := s.Start([]Start{start("a")}); return err }
	if err := mustStart(); err != nil {
		t.Fatal(err)
	}
	if err := s.Sync(t.Context()); err == nil {
		t.Fatal("Sync succeeded without an fsync")
	}
	if _, err := s.Held(t.Context()); err == nil {
		t.Fatal("Held answered without an fsync")
	}
	if err := s.Exit(exit("a")); err == nil {
		t.Fatal("an exit was taken after the disk failed")
	}
	if s.Close() == nil {
		t.Fatal("Close succeeded")
	}
}

// proves W-7: an exit that is amended after a failed upload is reported again, exactly once.
func TestAmendReplacesExit(t *testing.T) {
	s, _ := tempSpool(t)
	mustRun(t, s, "a", "b")
	x := exit("a")
	x.Completion.Outcome, x.Completion.Reason = jobs.OutcomeFailed, entropy.ReasonArtifact
	if err := s.Amend(x); err != nil {
		t.Fatal(err)
	}
	if err := s.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := exits(t, s, 0, 2)
	if got[0].ID() != "b" || got[1].ID() != "a" || got[1].Completion.Reason != entropy.ReasonArtifact || got[1].Completion.CompletionSeq != 3 {
		t.Fatalf("after amend: %+v", got)
	}
}

func BenchmarkStartExitDecide(b *testing.B) {
	s, err := Open(Config{Path: filepath.Join(b.TempDir(), "spool.log")})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	for i := range b.N {
		id := fmt.Sprint(i)
		s.Start([]Start{start(id)})
		s.Exit(exit(id))
		s.Decide([]Decision{{entropy.AssignmentID(id), jobs.VerdictAccepted}})
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "jobs/s")
}

// proves H-3 (worker's side): a write to a full disk reports that cause and leaves no partial record. The spool works
// normally once there is space.
func TestFullDisk(t *testing.T) {
	dir := leftovers.SmallDisk(t, "64k")
	s, err := Open(Config{Path: dir + "/spool.log"})
	if err != nil {
		t.Fatal(err)
	}
	mustRun(t, s, "a")
	filler, err := os.Create(dir + "/filler")
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = filler.Write(make([]byte, 4096))
	}
	n := 0
	for err = nil; err == nil; n++ {
		_, err = s.Start([]Start{start(fmt.Sprint("b", n))})
	}
	if entropy.ErrorCode(err) != entropy.CodeDiskFull {
		t.Fatalf("start %d on a full disk: %v", n, err)
	}
	if err := filler.Truncate(0); err != nil {
		t.Fatal(err)
	}
	mustRun(t, s, "c")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openAt(t, dir+"/spool.log")
	defer s.Close()
	if running, ended := s.Counts(); running != n-1 || ended != 2 {
		t.Fatalf("%d running and %d ended after reopen, want %d and 2", running, ended, n-1)
	}
}

// A waiting caller triggers a flush at once. If no caller waits, records become durable after syncDelay.
func TestFlushOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := open(Config{Path: "spool"}, newMemory(nil))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		began := time.Now()
		go func() { synctest.Wait(); mustRun(t, s, "awaited") }()
		first, err1 := s.Exits(t.Context(), 0, 9)
		mustRun(t, s, "a", "b")
		more, err2 := s.Exits(t.Context(), 1, 9)
		if len(first) != 1 || len(more) != 2 || time.Since(began) != 0 {
			t.Errorf("%d and %d exits after %v: %v, %v", len(first), len(more), time.Since(began), err1, err2)
		}
		mustRun(t, s, "unasked")
		s.mu.Lock()
		defer s.mu.Unlock()
		if err := s.awaitChange(t.Context()); err != nil || s.durable != s.written || time.Since(began) != syncDelay {
			t.Errorf("%d of %d records are durable after %v: %v", s.durable, s.written, time.Since(began), err)
		}
	})
}

func TestAResultSurvivesADiskError(t *testing.T) {
	m := newMemory(nil)
	s, err := open(Config{Path: spoolName}, m)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	m.broken = true
	s.Start([]Start{start("a")})
	s.Sync(t.Context())
	s.Exit(exit("a"))
	if xs, err := s.Exits(t.Context(), 0, 1); err == nil {
		t.Fatalf("it reports %v, which is not durable", xs)
	}
	m.broken = false
	m.rename(spoolName, "moved")
	if _, err := s.Held(t.Context()); entropy.ErrorCode(err) != entropy.CodeUnavailable {
		t.Fatalf("it took over a path that is no longer its own: %v", err)
	}
	m.rename("moved", spoolName)
	if held, err := s.Held(t.Context()); err != nil || len(held) != 1 || !held[0].Spooled {
		t.Fatalf("after the repair: %v, %v", held, err)
	}
	exits(t, s, 0, 1)
	reopened, err := open(Config{Path: spoolName}, m)
	if err != nil {
		t.Fatal(err)
	}
	defer reopened.Close()
	exits(t, reopened, 0, 1)
}

// An fsync that was scheduled before a write failed must not mark the unwritten result as durable.
func TestAnUnwrittenResultIsNotDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := open(Config{Path: spoolName}, newMemory(nil))
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		s.Start([]Start{start("a")})
		s.mu.Lock()
		s.undo(os.ErrPermission)
		s.mu.Unlock()
		s.Exit(exit("a"))
		s.wanted <- struct{}{}
		synctest.Wait()
		if xs, err := s.Exits(t.Context(), 0, 1); err == nil {
			t.Fatalf("it reports %v", xs)
		}
	})
}

func TestEmptiedSpoolStartsAnew(t *testing.T) {
	p := filepath.Join(t.TempDir(), "spool.log")
	if err := os.WriteFile(p, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s := openAt(t, p)
	mustRun(t, s, "new")
	s.Close()
	if _, got := openAt(t, p).Counts(); got != 1 {
		t.Errorf("it has %d exits, want 1", got)
	}
}

// A cancel can cross the verdict on a result. Nothing is left to replace then.
func TestAmendAfterTheVerdict(t *testing.T) {
	s, _ := tempSpool(t)
	mustRun(t, s, "a")
	if err := errors.Join(s.Decide([]Decision{{"a", jobs.VerdictAccepted}}), s.Amend(exit("a"))); err != nil || len(s.entries) > 0 {
		t.Errorf("%d entries: %v", len(s.entries), err)
	}
}
