package planner

import (
	"hash/maphash"

	"github.com/entropy-fabric/entropy"
)

// index finds queued jobs by their IDs. It is a hash table with linear probing. For a million
// jobs it takes 24 MiB where a map takes 65, and it grows without reading an ID again, which
// is a second of a start. The zero index is empty.
type index struct {
	entries []*entry // nil: free. Invariant: the length is 0 or a power of two, and a quarter is free
	hashes  []uint32 // of the entries
	n       int
}

var indexSeed = maphash.MakeSeed()

func hashID(id entropy.JobID) uint32 { return uint32(maphash.String(indexSeed, string(id))) }

// slot returns the place of a job, or the free place at which the search for it ends.
func (x *index) slot(id entropy.JobID) uint32 {
	hash, mask := hashID(id), uint32(len(x.entries)-1)
	i := hash & mask
	for x.entries[i] != nil && (x.hashes[i] != hash || x.entries[i].id != id) {
		i = (i + 1) & mask
	}
	return i
}

// get returns the entry of a job, or nil.
func (x *index) get(id entropy.JobID) *entry {
	if x.n == 0 {
		return nil
	}
	return x.entries[x.slot(id)]
}

// add adds the entry of a job that is not there.
func (x *index) add(e *entry) {
	if x.n++; 4*x.n > 3*len(x.entries) {
		old, size := *x, max(8, 2*len(x.entries))
		x.entries, x.hashes = make([]*entry, size), make([]uint32, size)
		for i, e := range old.entries {
			if e != nil {
				x.place(e, old.hashes[i])
			}
		}
	}
	x.place(e, hashID(e.id))
}

func (x *index) place(e *entry, hash uint32) {
	mask := uint32(len(x.entries) - 1)
	i := hash & mask
	for x.entries[i] != nil {
		i = (i + 1) & mask
	}
	x.entries[i], x.hashes[i] = e, hash
}

// remove removes a job that is there. It moves up the entries that the gap would hide
// (Knuth, TAOCP 6.4, algorithm R).
func (x *index) remove(id entropy.JobID) {
	gap, mask := x.slot(id), uint32(len(x.entries)-1)
	for i := (gap + 1) & mask; x.entries[i] != nil; i = (i + 1) & mask {
		if (i-x.hashes[i])&mask >= (i-gap)&mask {
			x.entries[gap], x.hashes[gap] = x.entries[i], x.hashes[i]
			gap = i
		}
	}
	x.entries[gap] = nil
	x.n--
}

// all yields the entries, in no order.
func (x *index) all(yield func(*entry) bool) {
	for _, e := range x.entries {
		if e != nil && !yield(e) {
			return
		}
	}
}
