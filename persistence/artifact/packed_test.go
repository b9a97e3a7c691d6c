package artifact

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

// proves P-4 (small logs share a file): packing does not change how a log reads, at any offset or after a restart. A
// packed log can still be appended to and removed.
func TestPackedOutput(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, err := Open(Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	texts := map[entropy.AssignmentID]string{"empty": "", "short": "hello\n", "long": strings.Repeat("a line like the others\n", 2000), "large": strings.Repeat("x", packBelow)}
	for id, text := range texts {
		if _, err := s.AppendLog(id, "stdout", 0, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := s.PackLogs(t.Context(), time.Now().Add(-time.Hour)); err != nil || n != 0 {
		t.Errorf("%d logs that are new were packed, %v", n, err)
	}
	if n, err := s.PackLogs(t.Context(), time.Now().Add(time.Hour)); err != nil || n < 2 {
		t.Errorf("%d logs were packed, %v", n, err)
	}
	files, err := filepath.Glob(filepath.Join(dir, logDir, "*", "*"))
	if err != nil || len(files) != 1 {
		t.Errorf("there are the files %v, %v; want the large one", files, err)
	}
	for range 2 {
		for id, text := range texts {
			got, next, err := s.ReadLog(id, "stdout", 0, 0)
			if err != nil || string(got) != text || next != int64(len(text)) || s.LogSize(id, "stdout") != int64(len(text)) {
				t.Errorf("%s has %d bytes, %v; want %d", id, len(got), err, len(text))
			}
			if tail, _, err := s.ReadLog(id, "stdout", -3, 0); err != nil || string(tail) != text[max(0, len(text)-3):] {
				t.Errorf("%s ends with %q, %v", id, tail, err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if s, err = Open(Config{Dir: dir}); err != nil {
			t.Fatal(err)
		}
	}
	defer s.Close()
	if _, err := s.AppendLog("short", "stdout", 6, []byte("world\n")); err != nil {
		t.Fatal(err)
	}
	if got, _, err := s.ReadLog("short", "stdout", 0, 0); err != nil || string(got) != "hello\nworld\n" {
		t.Errorf("what was added makes %q, %v", got, err)
	}
	for id, want := range map[entropy.AssignmentID]bool{"short": true, "long": true, "none": false} {
		if bytes, there, err := s.WeighLog(id); err != nil || there != want || there && (bytes <= 0 || bytes > int64(len(texts["long"]))) {
			t.Errorf("%s weighs %d bytes, there: %t, %v", id, bytes, there, err)
		}
	}
	if err := s.RemoveLogs([]entropy.AssignmentID{"short", "long", "none"}); err != nil {
		t.Error(err)
	}
	for _, id := range []entropy.AssignmentID{"short", "long"} {
		if got, _, err := s.ReadLog(id, "stdout", 0, 0); err != nil || len(got) != 0 {
			t.Errorf("%s still has %q, %v", id, got, err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, PackedFile)); err != nil {
		t.Error(err)
	}
}

// PackLogs reports an unreadable log and leaves it in place. It still packs and checksums all the others.
func TestPackPassesOverUnreadable(t *testing.T) {
	t.Parallel()
	s, err := Open(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const logs = 40
	for i := range logs {
		if err := os.WriteFile(s.logPath(entropy.AssignmentID(fmt.Sprint("a", i)), "stdout"), make([]byte, i), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	bad := s.logPath("a1", "stdout")
	if err := os.MkdirAll(fmt.Sprintf("%s.end/%020d/x", bad, 1), 0o700); err != nil { // reading a directory as a file fails even for root
		t.Fatal(err)
	}
	if n, err := s.PackLogs(t.Context(), time.Now().Add(time.Hour)); n != logs-1 || err == nil || !strings.Contains(err.Error(), bad) || !exists(bad) {
		t.Errorf("%d logs were packed, %v", n, err)
	}
	if n, damaged, err := s.VerifyLogs(t.Context()); n != logs-2 || len(damaged) > 0 || err != nil { // the empty log has no checksum
		t.Errorf("of %d logs %v are damaged, %v", n, damaged, err)
	}
}

// Appends that are acknowledged during packing are not lost.
func TestPackWhileAdding(t *testing.T) {
	t.Parallel()
	s, err := Open(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	const logs, lines = 8, 200
	var adding sync.WaitGroup
	for i := range logs {
		adding.Go(func() {
			id, at := entropy.AssignmentID(fmt.Sprint("log-", i)), int64(0)
			for n := range lines {
				next, err := s.AppendLog(id, "stdout", at, fmt.Appendln(nil, n))
				if err != nil {
					t.Error(err)
					return
				}
				at = next
			}
		})
	}
	added := make(chan struct{})
	go func() { adding.Wait(); close(added) }()
	for more := true; more; {
		select {
		case <-added:
			more = false
		default:
		}
		if _, err := s.PackLogs(t.Context(), time.Now().Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	var want []byte
	for n := range lines {
		want = fmt.Appendln(want, n)
	}
	for i := range logs {
		id := entropy.AssignmentID(fmt.Sprint("log-", i))
		if got, _, err := s.ReadLog(id, "stdout", 0, 0); err != nil || string(got) != string(want) {
			t.Errorf("%s has %d bytes, %v; want %d", id, len(got), err, len(want))
		}
	}
}
