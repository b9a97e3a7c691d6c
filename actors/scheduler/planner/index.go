package planner

import (
	"hash/maphash"

	"github.com/entropy-fabric/entropy"
)

// index maps job IDs to the entries of queued jobs. It is a hash table with linear probing, which takes 16 MiB
// for a million jobs where a map takes 65. It grows without rehashing the IDs, and has no pointers for the
// garbage collector to scan. The zero index is empty.
type index struct {
	slots  []slot // invariant: the length is 0 or a power of two, and at least a quarter is free
	pages  []page
	groups []*group // the entries' groups, by group.index
	free   []uint32 // numbers of removed entries
	n      int
}

type page struct {
	records *[pageEntries]record
	extras  *[pageEntries]extras // nil until a record on this page needs extras
}

type slot struct {
	hash   uint32
	number uint32 // 1-based entry number, or 0 if the slot is free
}

const pageEntries = 512

var indexSeed = maphash.MakeSeed()

func hashID(id entropy.JobID) uint32 { return uint32(maphash.String(indexSeed, string(id))) }

func (x *index) entry(number uint32) entry {
	p, i := x.pages[(number-1)/pageEntries], (number-1)%pageEntries
	e := entry{record: &p.records[i], extras: noExtras, group: x.groups[p.records[i].groupIndex]}
	if p.extras != nil {
		e.extras = &p.extras[i]
	}
	return e
}

// own returns the entry with its own extras instead of the shared noExtras, so that the caller may modify them.
func (x *index) own(e entry) entry {
	if p := &x.pages[(e.number-1)/pageEntries]; p.extras == nil {
		p.extras = new([pageEntries]extras)
	}
	return x.entry(e.number)
}

// find returns the slot of a job, or the free slot at which probing for it ends.
func (x *index) find(id entropy.JobID) uint32 {
	hash, mask := hashID(id), uint32(len(x.slots)-1)
	for i := hash & mask; ; i = (i + 1) & mask {
		if s := x.slots[i]; s.number == 0 || s.hash == hash && x.entry(s.number).is(id) {
			return i
		}
	}
}

// get returns the entry of a job, or the zero entry if it is absent.
func (x *index) get(id entropy.JobID) entry {
	if x.n == 0 {
		return entry{}
	}
	if s := x.slots[x.find(id)]; s.number != 0 {
		return x.entry(s.number)
	}
	return entry{}
}

// registerGroup registers a group, so that entries can refer to it by index.
func (x *index) registerGroup(g *group) {
	for len(x.groups) <= g.index {
		x.groups = append(x.groups, nil)
	}
	x.groups[g.index] = g
}

// add returns a new entry for a job, which must not be in the index. It may reuse a removed entry's memory.
func (x *index) add(id entropy.JobID, g *group) entry {
	if x.n++; 4*x.n > 3*len(x.slots) {
		old := x.slots
		x.slots = make([]slot, max(8, 2*len(old)))
		for _, s := range old {
			if s.number != 0 {
				x.place(s)
			}
		}
	}
	number := uint32(x.n)
	if last := len(x.free) - 1; last >= 0 {
		number, x.free = x.free[last], x.free[:last]
	} else if x.n > pageEntries*len(x.pages) {
		x.pages = append(x.pages, page{records: new([pageEntries]record)})
	}
	x.place(slot{hashID(id), number})
	x.registerGroup(g)
	e := x.entry(number)
	*e.record, e.group = record{number: number, groupIndex: int32(g.index)}, g
	if e.extras != noExtras {
		*e.extras = extras{}
	}
	if !e.uuid.parse(id) {
		e = x.own(e)
		e.name = id
	}
	return e
}

func (x *index) place(s slot) {
	mask := uint32(len(x.slots) - 1)
	i := s.hash & mask
	for x.slots[i].number != 0 {
		i = (i + 1) & mask
	}
	x.slots[i] = s
}

// remove deletes a job, which must be in the index. It shifts back the slots that the gap would make unreachable
// (Knuth, TAOCP 6.4, algorithm R). A large index releases its memory when it becomes empty.
func (x *index) remove(id entropy.JobID) {
	gap, mask := x.find(id), uint32(len(x.slots)-1)
	x.free = append(x.free, x.slots[gap].number)
	for i := (gap + 1) & mask; x.slots[i].number != 0; i = (i + 1) & mask {
		if (i-x.slots[i].hash)&mask >= (i-gap)&mask {
			x.slots[gap], gap = x.slots[i], i
		}
	}
	x.slots[gap] = slot{}
	if x.n--; x.n == 0 && len(x.pages) > 1 {
		*x = index{}
	}
}

// all yields the entries, in no order.
func (x *index) all(yield func(entry) bool) {
	for _, s := range x.slots {
		if s.number != 0 && !yield(x.entry(s.number)) {
			return
		}
	}
}
