//go:build unix

package replica

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// withJournal returns a data directory that has only a journal. Its store reports the given files as lost, or fails.
func withJournal(t *testing.T, lost []string, failure error) (Dir, *journal.Journal) {
	t.Helper()
	d := Dir{Path: t.TempDir(), LostInStore: func(_ context.Context, _, _ string, gone []string) ([]string, error) {
		return slices.DeleteFunc(slices.Clone(gone), func(rel string) bool { return !slices.Contains(lost, rel) }), failure
	}}
	j, err := journal.Open(t.Context(), journal.Config{Path: d.join(journalFile), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.Close() })
	return d, j
}

// proves P-7: a directory lacks another copy's output if a job still needs it, but not if it was pruned. If that is
// unknown, the comparison fails, so that the other copy is not overwritten.
func TestLacksOutput(t *testing.T) {
	t.Parallel()
	h, unknown := failover.History{Output: "a1"}, errors.New("unknown")
	for name, c := range map[string]struct {
		lost []string
		err  error
		want string
	}{
		"needed":  {lost: []string{"store/log/0/a1.stdout"}, want: outputFile},
		"pruned":  {},
		"unknown": {err: unknown},
	} {
		d, _ := withJournal(t, c.lost, c.err)
		if got, err := d.Lacks(t.Context(), h); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: it lacks %q, %v; want %q, %v", name, got, err, c.want, c.err)
		}
	}
}

// proves P-7: output counts as lacking if the journal takes too long to tell whether it is needed.
func TestLacksOutputAfterATimeout(t *testing.T) {
	t.Parallel()
	d, _ := withJournal(t, nil, nil)
	d.LostInStore = func(ctx context.Context, _, _ string, _ []string) ([]string, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	synctest.Test(t, func(t *testing.T) {
		if got, err := d.Lacks(t.Context(), failover.History{Output: "a1"}); got != outputFile || err != nil {
			t.Errorf("it lacks %q, %v", got, err)
		}
	})
}

// proves P-7: a secret's missing file counts as lost, so that a standby keeps its copy, unless the secret was replaced or removed.
func TestOnlyCurrentSecretsAreLost(t *testing.T) {
	t.Parallel()
	d, j := withJournal(t, []string{"store/blob/needed"}, nil)
	for name, files := range map[string][]string{"changed": {"replaced", "current"}, "unset": {"removed", ""}, "intact": {"present"}} {
		s := &auth.Secret{Tenant: "lab", Name: name}
		for _, file := range files {
			ch, err := s.Set(file, "admin:t", time.Now())
			if err == nil {
				_, err = j.Append(t.Context(), ch)
			}
			if err != nil {
				t.Fatal(err)
			}
			s = ch.State.(*auth.Secret)
		}
	}
	gone := []string{"secrets/current", "secrets/removed", "secrets/replaced", "store/blob/needed", "store/blob/pruned"}
	lost, err := d.Checks(nil).Lost(t.Context(), gone)
	if slices.Sort(lost); err != nil || !slices.Equal(lost, []string{"secrets/current", "store/blob/needed"}) {
		t.Errorf("lost are %q, %v", lost, err)
	}
	d.Path = t.TempDir()
	if lost, err := d.Checks(nil).Lost(t.Context(), gone); err == nil {
		t.Errorf("without a journal, lost are %q", lost)
	}
}
