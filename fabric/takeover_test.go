package fabric

import (
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/plane"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

func TestOnlyAForcedTakeoverSkipsMessageNumbers(t *testing.T) {
	for cause, skips := range map[string]bool{"": true, "the primary did not answer": false} {
		dir := t.TempDir()
		jump := func() uint64 {
			j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(dir, JournalFile)})
			if err != nil {
				t.Fatal(err)
			}
			defer j.Close()
			return j.NumberJump()
		}
		before := jump()
		if _, err := takeOver(t.Context(), dir, plane.Record{Role: failover.Alone, Cause: cause}); err != nil {
			t.Fatal(err)
		}
		if after := jump(); (after > before) != skips {
			t.Errorf("cause %q: the jump is %d", cause, after)
		}
	}
}
