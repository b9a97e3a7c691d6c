package grantqueue

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

func TestALateStartIsRemoved(t *testing.T) {
	s, err := spool.Open(spool.Config{Path: filepath.Join(t.TempDir(), "spool.log")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := Record(s, []spool.Start{{JobID: "a", AssignmentID: "a"}}, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := Record(s, []spool.Start{{JobID: "b", AssignmentID: "b"}}, boottime.Now()); !errors.Is(err, errLate) {
		t.Errorf("got %v, want %v", err, errLate)
	}
	if starts, _ := s.Unfinished(); len(starts) != 1 || starts[0].AssignmentID != "a" {
		t.Errorf("the spool holds %+v, want only a", starts)
	}
}
