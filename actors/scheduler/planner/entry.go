package planner

import (
	"bytes"
	"encoding/hex"
	"time"

	"github.com/entropy-fabric/entropy"
)

// entry is one queued job. There may be millions, so most take 64 bytes in all.
type entry struct {
	uuid       uuid // its ID, unless it has a name
	key        int64
	at         int64 // since when it waits, Unix nanoseconds
	level      int32 // its priority now
	pos        int32 // in the heap of its group, or in its lane's
	group      *group
	runTimeout time.Duration
	*extras    // shared by all that have none: call own before a change
}

// extras is what few entries have.
type extras struct {
	name entropy.JobID // an ID that is no UUID in lower case
	lane *lane         // of its concurrency key; nil: it has none

	// Of a job on several hosts.
	since float64 // in the queue, by the planner's seconds
	had   int     // how many members its last attempt had
}

var noExtras = new(extras)

// reset makes e the new entry of a job.
func (e *entry) reset(id entropy.JobID) {
	*e = entry{extras: noExtras}
	if !e.uuid.parse(id) {
		e.own().name = id
	}
}

// own returns the entry's extras for a change.
func (e *entry) own() *extras {
	if e.extras == noExtras {
		e.extras = new(extras)
	}
	return e.extras
}

func (e *entry) id() entropy.JobID {
	if e.name != "" {
		return e.name
	}
	text := e.uuid.text()
	return entropy.JobID(text[:])
}

// is reports whether the entry is that of a job.
func (e *entry) is(id entropy.JobID) bool {
	if e.name != "" {
		return e.name == id
	}
	text := e.uuid.text()
	return string(text[:]) == string(id)
}

func (e *entry) before(o *entry) bool {
	switch {
	case e.key != o.key:
		return e.key < o.key
	case e.name == "" && o.name == "":
		return bytes.Compare(e.uuid[:], o.uuid[:]) < 0 // the order of their texts
	}
	return e.id() < o.id()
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
