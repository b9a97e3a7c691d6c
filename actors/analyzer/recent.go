package analyzer

// recent is a set of recently seen keys, kept in two generations. It remembers between size and 2*size of the newest keys.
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

// hash is 64-bit FNV-1a.
func hash(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}
