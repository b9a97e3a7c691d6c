package analyzer

import "iter"

// lru is a map of bounded size that forgets what was not touched longest.
type lru[K comparable, V any] struct {
	limit   int
	items   map[K]*entry[K, V]
	ring    entry[K, V] // closes the ring of entries: its older is the newest, its newer the oldest
	evicted uint64
	onEvict func(V)
}

type entry[K comparable, V any] struct {
	key          K
	value        V
	newer, older *entry[K, V]
}

func newLRU[K comparable, V any](limit int, onEvict func(V)) *lru[K, V] {
	l := &lru[K, V]{limit: limit, items: make(map[K]*entry[K, V]), onEvict: onEvict}
	l.ring.newer, l.ring.older = &l.ring, &l.ring
	return l
}

// get returns a value and makes it the newest.
func (l *lru[K, V]) get(k K) (v V, ok bool) {
	if e := l.ring.older; e != &l.ring && e.key == k {
		return e.value, true
	}
	e, ok := l.items[k]
	if !ok {
		return v, false
	}
	l.touch(e)
	return e.value, true
}

// touch makes an entry the newest.
func (l *lru[K, V]) touch(e *entry[K, V]) {
	e.unlink()
	l.link(e)
}

func (l *lru[K, V]) link(e *entry[K, V]) {
	e.newer, e.older = &l.ring, l.ring.older
	e.older.newer, l.ring.older = e, e
}

func (e *entry[K, V]) unlink() { e.newer.older, e.older.newer = e.older, e.newer }

// add adds a value under a key that is not there, and forgets the oldest when
// it is one too many.
func (l *lru[K, V]) add(k K, v V) *entry[K, V] {
	if l.len() >= l.limit {
		oldest := l.ring.newer
		l.remove(oldest.key)
		l.evicted++
		l.onEvict(oldest.value)
	}
	e := &entry[K, V]{key: k, value: v}
	l.items[k] = e
	l.link(e)
	return e
}

func (l *lru[K, V]) remove(k K) {
	if e, ok := l.items[k]; ok {
		e.unlink()
		delete(l.items, k)
	}
}

func (l *lru[K, V]) len() int { return len(l.items) }

// all yields the values, the newest first.
func (l *lru[K, V]) all() iter.Seq[V] {
	return func(yield func(V) bool) {
		for e := l.ring.older; e != &l.ring && yield(e.value); {
			e = e.older
		}
	}
}

// recent remembers keys in two generations: at least size of the newest, at
// most twice as many.
type recent struct {
	size     int
	now, old map[uint64]struct{}
}

// seen reports whether a key was seen before, and remembers it.
func (r *recent) seen(key string) bool {
	h := hash(key)
	if _, ok := r.now[h]; ok {
		return true
	}
	_, ok := r.old[h]
	if len(r.now) >= r.size {
		r.now, r.old = make(map[uint64]struct{}), r.now
	}
	if r.now == nil {
		r.now = make(map[uint64]struct{})
	}
	r.now[h] = struct{}{}
	return ok
}

// hash is FNV-1a of 64 bits.
func hash(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}
