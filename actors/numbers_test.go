package actors

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// storedNumbers is a journal whose last number is 998 and that has some numeric IDs.
type storedNumbers struct {
	JobNumbers
	ids []uint64
	err error
}

func (s *storedNumbers) LastNumber(context.Context) (uint64, error) { return 998, nil }

func (s *storedNumbers) NumericIDs(_ context.Context, first, last uint64) ([]uint64, error) {
	return slices.DeleteFunc(slices.Clone(s.ids), func(n uint64) bool { return n < first || n > last }), s.err
}

func TestNumbersSkipIDs(t *testing.T) {
	store := &storedNumbers{ids: []uint64{999, 1998, 1999, 2001}, err: errors.New("disk")}
	var n numbering
	if err := n.load(t.Context(), store); err != nil {
		t.Fatal(err)
	}
	if _, err := n.next(t.Context(), "a"); !errors.Is(err, store.err) {
		t.Fatalf("without the stored IDs: %v", err)
	}
	store.err = nil
	for _, id := range []entropy.JobID{"1001", "2500", "01002", "+1003", "1000"} {
		n.reserve(id)
	}
	if got, _ := n.next(t.Context(), "1000"); got != 1000 {
		t.Errorf("the job whose ID is the next number got %d", got)
	}
	var skipped []uint64
	for last := uint64(1000); last < 3000; {
		got, err := n.next(t.Context(), "a")
		if err != nil || got <= last {
			t.Fatalf("after %d: %d, %v", last, got, err)
		}
		for last++; last < got; last++ {
			skipped = append(skipped, last)
		}
	}
	if want := []uint64{1001, 1998, 1999, 2001, 2500}; !slices.Equal(skipped, want) || len(n.taken) != 0 {
		t.Errorf("skipped %v, want %v; still remembered: %v", skipped, want, n.taken)
	}
}
