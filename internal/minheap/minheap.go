// Package minheap is a typed priority queue on top of container/heap.
package minheap

import "container/heap"

// Item is an element of a heap. Before reports whether it leaves the heap before another.
type Item[T any] interface{ Before(T) bool }

// Heap holds its least item at index 0. The zero value is an empty heap.
type Heap[T Item[T]] []T

// Push adds an item.
func (h *Heap[T]) Push(item T) { heap.Push((*items[T])(h), item) }

// Pop removes and returns the least item. The heap must not be empty.
func (h *Heap[T]) Pop() T { return heap.Pop((*items[T])(h)).(T) }

// Init restores the order after the slice was changed directly.
func (h *Heap[T]) Init() { heap.Init((*items[T])(h)) }

// items implements [heap.Interface].
type items[T Item[T]] []T

func (s items[T]) Len() int           { return len(s) }
func (s items[T]) Less(i, j int) bool { return s[i].Before(s[j]) }
func (s items[T]) Swap(i, j int)      { s[i], s[j] = s[j], s[i] }
func (s *items[T]) Push(x any)        { *s = append(*s, x.(T)) }
func (s *items[T]) Pop() any {
	n := len(*s) - 1
	last := (*s)[n]
	clear((*s)[n:]) // let the garbage collector free the item
	*s = (*s)[:n]
	return last
}
