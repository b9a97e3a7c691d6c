package records

import (
	"crypto/sha256"
	"encoding/binary"
)

// Equals counts how many times each record of a file has already occurred, so that an import can treat identical lines
// as separate events. It identifies records by an 8-byte hash and uses at most 128 MiB. Beyond maxKnown distinct
// records, different records share counters. A count may then be too high, but the same record never gets the same
// count twice.
type Equals struct {
	slots []slot
	n     int
}

type slot struct {
	hash  uint64
	count uint32
}

const maxKnown = 1 << 22

// Next returns how many equal items came before this one.
func (e *Equals) Next(item []byte) int {
	if 2*e.n >= len(e.slots) && e.n < maxKnown {
		old := e.slots
		e.slots = make([]slot, max(1024, 2*len(old)))
		for _, s := range old {
			if s.count > 0 {
				*e.find(s.hash) = s
			}
		}
	}
	sum := sha256.Sum256(item)
	s := e.find(binary.LittleEndian.Uint64(sum[:]))
	if s.count == 0 {
		s.hash = binary.LittleEndian.Uint64(sum[:])
		e.n++
	}
	s.count++
	return int(s.count) - 1
}

// find returns the slot for hash, or a free slot. If the table is full, it returns another hash's slot.
func (e *Equals) find(hash uint64) *slot {
	mask := uint64(len(e.slots) - 1)
	for i := range uint64(64) {
		if s := &e.slots[(hash+i)&mask]; s.count == 0 && e.n < maxKnown || s.hash == hash && s.count > 0 {
			return s
		}
	}
	return &e.slots[hash&mask]
}
