package planner

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"time"

	"github.com/entropy-fabric/entropy"
)

// record is what the index holds of every queued job. There may be millions, so it is small
// and has no pointer: the collector would follow each of them in every cycle.
type record struct {
	uuid       uuid // its ID, unless it has a name
	key        int64
	at         int64 // since when it waits, Unix nanoseconds
	runTimeout time.Duration
	level      int16 // its priority now
	grantable  bool
	pos        int32  // in the heap of its group, or in its lane's
	number     uint32 // in the index
	groupIndex int32
}

// entry refers to one queued job. Two entries are of the same job when their records are the
// same. The zero entry is of none.
type entry struct {
	_ [0]func() // forbids ==
	*record
	*extras // may be shared by all that have none: call index.own before a change
	group   *group
}

// extras is what few entries have.
type extras struct {
	name entropy.JobID // an ID that is no UUID in lower case
	lane *lane         // of its concurrency key; nil: it has none

	since float64 // of a retry or a job on several hosts: in the queue, by the planner's seconds
	work  string  // of a retry; see workOf
	had   int     // of a job on several hosts: how many members its last attempt had
}

var noExtras = new(extras)

func (e entry) exists() bool { return e.record != nil }

func (e entry) id() entropy.JobID {
	if e.name != "" {
		return e.name
	}
	text := e.uuid.text()
	return entropy.JobID(text[:])
}

// is reports whether the entry is that of a job.
func (e entry) is(id entropy.JobID) bool {
	if e.name != "" {
		return e.name == id
	}
	text := e.uuid.text()
	return string(text[:]) == string(id)
}

func (e entry) before(o entry) bool {
	switch {
	case e.key != o.key:
		return e.key < o.key
	case e.name == "" && o.name == "":
		return bytes.Compare(e.uuid[:], o.uuid[:]) < 0 // the order of their texts
	}
	return compareIDs(e.id(), o.id()) < 0
}

// compareIDs orders IDs as text, but the members of an array by index: a.9 comes before a.10.
func compareIDs(a, b entropy.JobID) int {
	x, y := withoutIndex(a), withoutIndex(b)
	if x != y {
		return cmp.Compare(x, y)
	}
	return cmp.Or(len(a)-len(b), cmp.Compare(a, b))
}

// withoutIndex removes a dot and the digits after it from the end of an ID.
func withoutIndex(id entropy.JobID) entropy.JobID {
	i := len(id) - 1
	for i > 0 && '0' <= id[i] && id[i] <= '9' {
		i--
	}
	if i > 0 && id[i] == '.' {
		return id[:i]
	}
	return id
}

type uuid [16]byte

// uuidParts are the ends of the five parts of a UUID, in bytes.
var uuidParts = [...]int{4, 6, 8, 10, 16}

func (u *uuid) text() (text [36]byte) {
	from := 0
	for i, to := range uuidParts {
		if i > 0 {
			text[2*from+i-1] = '-'
		}
		hex.Encode(text[2*from+i:], u[from:to])
		from = to
	}
	return text
}

// parse reads an ID, and reports whether text gives it back.
func (u *uuid) parse(id entropy.JobID) bool {
	var text [36]byte
	if len(id) != len(text) {
		return false
	}
	copy(text[:], id)
	from := 0
	for i, to := range uuidParts {
		if _, err := hex.Decode(u[from:to], text[2*from+i:2*to+i]); err != nil {
			return false
		}
		from = to
	}
	return u.text() == text
}
