package records

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// Every order of the rows gives the same sequence, in memory and on disk, although cases and steps share times.
func TestSorter(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var want []*Event
	for c := range 100 {
		at := time.Unix(int64(c), 0)
		for _, step := range []string{"received", "approved", "shipped", "paid"} {
			want = append(want, &Event{At: at, Case: fmt.Sprint(c), Step: step, Data: fmt.Append(nil, c, step)})
			at = at.Add(time.Duration(r.IntN(4)) * time.Second)
		}
	}
	slices.SortStableFunc(want, Compare)
	want = append(want, &Event{Wrong: "invalid"})
	for name, arrange := range map[string]func([]*Event){
		"oldest first": func([]*Event) {},
		"reversed":     slices.Reverse[[]*Event],
		"newest first": func(all []*Event) { slices.SortStableFunc(all, func(a, b *Event) int { return b.At.Compare(a.At) }) },
		"by case": func(all []*Event) {
			slices.SortStableFunc(all, func(a, b *Event) int { return strings.Compare(b.Case, a.Case) })
		},
		"shuffled": func(all []*Event) { r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] }) },
	} {
		for _, memory := range []int{MaxSorted, 10_000} {
			s, rows, n := Sorter{Memory: memory}, slices.Clone(want), 0
			arrange(rows)
			for i, e := range rows {
				e.Row = i
				if err := s.Add(e); err != nil {
					t.Fatal(err)
				}
			}
			for e, err := range s.Sorted() {
				if err != nil || string(e.Data) != string(want[n].Data) {
					t.Fatalf("%s in %d bytes: event %d is %+v (%v), want %s", name, memory, n, e, err, want[n].Data)
				}
				n++
			}
			if s.Close(); n != len(want) || (len(s.ends) > 0) != (memory < MaxSorted) {
				t.Errorf("%s in %d bytes: %d events from %d runs", name, memory, n, len(s.ends))
			}
		}
	}
}
