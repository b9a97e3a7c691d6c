// Package lru adapts simplelru to the analyzer, which counts evictions and must tell them from removals.
//
// It is pure: eviction and iteration depend only on the order of the calls, so
// replaying the same events rebuilds the same state.
package lru

import (
	"iter"
	"slices"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Map holds a limited number of values, ordered by their last use. Put and Get count as a use. A Map is not safe for
// concurrent use.
type Map[K comparable, V any] struct {
	*simplelru.LRU[K, V]

	limit   int
	evicted uint64
	onEvict func(V)
}

// New returns an empty map for at most limit values; limit must be positive.
// If onEvict is not nil, it is called with each value that is dropped to make room.
func New[K comparable, V any](limit int, onEvict func(V)) *Map[K, V] {
	values, err := simplelru.NewLRU[K, V](limit, nil) // it would also call back for a removal
	if err != nil {
		panic(err)
	}
	return &Map[K, V]{LRU: values, limit: limit, onEvict: onEvict}
}

// Put sets the value of a key and makes it the newest. If the key is new and the
// map is full, Put first evicts the oldest value.
func (m *Map[K, V]) Put(k K, v V) {
	if m.Len() == m.limit && !m.Contains(k) {
		_, oldest, _ := m.RemoveOldest()
		if m.evicted++; m.onEvict != nil {
			m.onEvict(oldest)
		}
	}
	m.Add(k, v)
}

// Evicted returns how many values have been dropped to make room.
func (m *Map[K, V]) Evicted() uint64 { return m.evicted }

// NewestFirst iterates from the most recently used entry to the least.
func (m *Map[K, V]) NewestFirst() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		values := m.Values()
		for i, k := range slices.Backward(m.Keys()) {
			if !yield(k, values[i]) {
				return
			}
		}
	}
}
