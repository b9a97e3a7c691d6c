// Package lru is a map of bounded size that evicts its least recently used entry.
//
// It is pure: eviction and iteration depend only on the order of the calls, so
// replaying the same events rebuilds the same state.
package lru

import "iter"

// Map holds a limited number of values, ordered by their last use. [Map.Put],
// [Map.Get] and [Map.Touch] count as a use. A Map is not safe for concurrent use.
type Map[K comparable, V any] struct {
	limit   int
	items   map[K]*Entry[K, V]
	ring    Entry[K, V] // sentinel: ring.older is the newest entry, ring.newer the oldest
	evicted uint64
	onEvict func(V)
}

// Entry is a handle with which [Map.Touch] finds a value without a lookup. It is
// valid until its key is evicted, removed or put again.
type Entry[K comparable, V any] struct {
	key          K
	value        V
	newer, older *Entry[K, V]
}

// New returns an empty map for at most limit values; limit must be positive.
// If onEvict is not nil, it is called with each value that is dropped to make room.
func New[K comparable, V any](limit int, onEvict func(V)) *Map[K, V] {
	m := &Map[K, V]{limit: limit, items: make(map[K]*Entry[K, V]), onEvict: onEvict}
	m.ring.newer, m.ring.older = &m.ring, &m.ring
	return m
}

// Get returns the value of a key and makes it the newest.
func (m *Map[K, V]) Get(k K) (v V, ok bool) {
	if e := m.ring.older; e != &m.ring && e.key == k {
		return e.value, true
	}
	e, ok := m.items[k]
	if !ok {
		return v, false
	}
	m.Touch(e)
	return e.value, true
}

// Peek returns the value of a key without changing the order.
func (m *Map[K, V]) Peek(k K) (v V, ok bool) {
	e, ok := m.items[k]
	if !ok {
		return v, false
	}
	return e.value, true
}

// Put sets the value of a key and makes it the newest. If the key is new and the
// map is full, Put first evicts the oldest value.
func (m *Map[K, V]) Put(k K, v V) *Entry[K, V] {
	m.Remove(k)
	if m.Len() >= m.limit {
		oldest := m.ring.newer
		m.Remove(oldest.key)
		m.evicted++
		if m.onEvict != nil {
			m.onEvict(oldest.value)
		}
	}
	e := &Entry[K, V]{key: k, value: v}
	m.items[k] = e
	m.link(e)
	return e
}

// Touch makes an entry the newest.
func (m *Map[K, V]) Touch(e *Entry[K, V]) {
	e.unlink()
	m.link(e)
}

// Remove deletes a key, if present. This does not count as an eviction.
func (m *Map[K, V]) Remove(k K) {
	if e, ok := m.items[k]; ok {
		e.unlink()
		delete(m.items, k)
	}
}

// Len returns the number of values.
func (m *Map[K, V]) Len() int { return len(m.items) }

// Evicted returns how many values have been dropped to make room.
func (m *Map[K, V]) Evicted() uint64 { return m.evicted }

// NewestFirst iterates from the most recently used entry to the least.
// The loop must not change the map or its order.
func (m *Map[K, V]) NewestFirst() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for e := m.ring.older; e != &m.ring && yield(e.key, e.value); {
			e = e.older
		}
	}
}

// OldestFirst is like [Map.NewestFirst], in the opposite order.
func (m *Map[K, V]) OldestFirst() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for e := m.ring.newer; e != &m.ring && yield(e.key, e.value); {
			e = e.newer
		}
	}
}

func (m *Map[K, V]) link(e *Entry[K, V]) {
	e.newer, e.older = &m.ring, m.ring.older
	e.older.newer, m.ring.older = e, e
}

func (e *Entry[K, V]) unlink() { e.newer.older, e.older.newer = e.older, e.newer }
