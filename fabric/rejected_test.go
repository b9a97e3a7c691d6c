package fabric_test

import (
	"errors"
	"testing"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/job"
)

// A rejected send needs attention. A rejected ask does not, because its caller gets the error.
func TestAttentionToRejectedSends(t *testing.T) {
	picky := job.DefineActor[int, int]("picky")
	l := newAgingLab(t, picky.Handle(func(*job.Turn, *int, int) (any, error) { return nil, job.Permanent(errors.New("no")) }))
	check := func(sends int, want string) (found service.Concern) {
		t.Helper()
		for range sends {
			l.must(picky.Named("ann").Send(l.ctx, l.client, 1))
		}
		for range 2 { // the second ask is handled only after the commit of the sends has returned
			if err := picky.Named("ann").Ask(l.ctx, l.client, 2, nil); !errors.Is(err, job.ErrRejected) {
				t.Fatalf("the ask returned %v", err)
			}
		}
		all, err := l.client.Attention(l.ctx)
		l.must(err)
		for _, c := range all.Concerns {
			if c.Kind == service.ConcernFailed {
				found = c
			}
		}
		if found.Title != want {
			t.Fatalf("the concern is %q, want %q", found.Title, want)
		}
		return found
	}
	check(0, "")
	c := check(2, "actors of kind picky rejected 2 messages, and no sender was told")
	l.must(l.client.Dismiss(l.ctx, service.Dismissal{Key: c.Key, At: *c.At}))
	check(0, "")
}
