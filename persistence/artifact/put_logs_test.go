package artifact

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves W-7: a complete log reads the same from a file as from the database, even if pieces of it arrive before and
// after PutLogs.
func TestPutLogs(t *testing.T) {
	t.Parallel()
	s := reopen(t, Config{Dir: filepath.Join(t.TempDir(), "store")}, realDisk())
	defer s.Close()
	outputs := map[entropy.AssignmentID]*jobs.Attachment{
		"line": {Stdout: []byte("a\xff\n"), Stderr: []byte("b")}, "repetitive": {Stdout: bytes.Repeat([]byte("line\n"), 5000)},
		"random": {Stderr: noise(1, 5000)}, "large": {Stdout: noise(2, packBelow)}, "early": {Stdout: noise(3, 100)}, "late": {Stdout: noise(4, 100)},
	}
	sendPiece := func(a entropy.AssignmentID) {
		if _, err := s.AppendLog(a, "stdout", 0, outputs[a].Stdout[:40]); err != nil {
			t.Fatal(err)
		}
	}
	sendPiece("early")
	for range 2 {
		if err := s.PutLogs(outputs); err != nil {
			t.Fatal(err)
		}
		sendPiece("late")
		for a, output := range outputs {
			for i, want := range [][]byte{output.Stdout, output.Stderr} {
				if got, _, err := s.ReadLog(a, streams[i], 0, 0); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s of %s has %d bytes, want %d: %v", streams[i], a, len(got), len(want), err)
				}
			}
		}
	}
	if files, _ := filepath.Glob(s.path(logDir, "*", "*")); len(files) != 2 {
		t.Errorf("the files are %q, want those of large and early", files)
	}
	if checked, bad, err := s.VerifyLogs(t.Context()); checked != 5 || len(bad) > 0 || err != nil {
		t.Errorf("%d logs have a checksum, %q are damaged: %v", checked, bad, err)
	}
	if err := s.PutLogs(map[entropy.AssignmentID]*jobs.Attachment{"../a": {Stdout: []byte("x")}}); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("an invalid assignment: %v", err)
	}
}

// proves W-7: neither a late piece nor a truncated file replaces flushed output.
func TestFlushedOutputStays(t *testing.T) {
	t.Parallel()
	s := newStore(t)
	if err := s.PutLogs(map[entropy.AssignmentID]*jobs.Attachment{"a": {Stdout: []byte("whole")}}); err != nil {
		t.Fatal(err)
	}
	path := s.logPath("a", "stdout")
	if n, err := s.AppendLog("a", "stdout", 1, []byte("hole")); n != 5 || err != nil || s.SkipLog("a", "stdout", 3) != nil || exists(path) {
		t.Fatalf("after a late piece: %d bytes, has a file: %t, %v", n, exists(path), err)
	}
	for _, left := range []string{"", "wh"} {
		if err := os.WriteFile(path, []byte(left), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := s.PackLogs(t.Context(), time.Now().Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
		if got := readAll(t, s, "stdout", 100); string(got) != "whole" {
			t.Errorf("after packing the file %q, the output is %q", left, got)
		}
	}
	if n, err := s.AppendLog("a", "stdout", 3, []byte("lesale")); n != 9 || err != nil || string(readAll(t, s, "stdout", 100)) != "wholesale" {
		t.Errorf("after a piece that adds to it: %d bytes, %v", n, err)
	}
}
