package planner

import "container/heap"

// jobHeap orders queued jobs by their keys.
type jobHeap struct {
	index   *index
	numbers []uint32
}

func (h *jobHeap) at(i int) entry { return h.index.entry(h.numbers[i]) }
func (h *jobHeap) first() entry   { return h.at(0) }
func (h *jobHeap) add(e entry)    { heap.Push(h, e.record) }
func (h *jobHeap) remove(e entry) { heap.Remove(h, int(e.pos)) }

func (h *jobHeap) Len() int           { return len(h.numbers) }
func (h *jobHeap) Less(i, j int) bool { return h.at(i).before(h.at(j)) }
func (h *jobHeap) Swap(i, j int) {
	h.numbers[i], h.numbers[j] = h.numbers[j], h.numbers[i]
	h.at(i).pos, h.at(j).pos = int32(i), int32(j)
}
func (h *jobHeap) Push(x any) {
	r := x.(*record)
	r.pos = int32(len(h.numbers))
	h.numbers = append(h.numbers, r.number)
}
func (h *jobHeap) Pop() any {
	last := h.at(len(h.numbers) - 1)
	last.pos, h.numbers = -1, h.numbers[:len(h.numbers)-1]
	return last.record
}
