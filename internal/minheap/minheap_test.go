package minheap

import (
	"slices"
	"testing"
)

type number int

func (n number) Before(o number) bool { return n < o }

func TestItemsLeaveInOrder(t *testing.T) {
	h := Heap[number]{5, 2, 9}
	h.Init()
	for _, n := range []number{7, 1, 5} {
		h.Push(n)
	}
	var got []number
	for len(h) > 0 {
		got = append(got, h.Pop())
	}
	if want := []number{1, 2, 5, 5, 7, 9}; !slices.Equal(got, want) {
		t.Errorf("popped %v, want %v", got, want)
	}
}
