package jobs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestNotesAreBounded(t *testing.T) {
	long := strings.Repeat("x", 2*MaxMessage)
	var many []string
	for i := range MaxNotes + 5 {
		many = append(many, fmt.Sprintf("note %d", i))
	}
	got := cutNotes(append([]string{long}, many...))
	if len(got) != MaxNotes || len(got[0]) > MaxMessage || got[1] != "note 0" || got[MaxNotes-1] != "7 more notes were omitted" {
		t.Errorf("kept %d notes, the first of %d bytes, the last %q", len(got), len(got[0]), got[len(got)-1])
	}
	if got := cutNotes(many[:MaxNotes]); !slices.Equal(got, many[:MaxNotes]) {
		t.Errorf("notes within the limit changed: %q", got)
	}
}
