package records

import (
	"bufio"
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"
)

// MaxSorted is the memory, in bytes, for sorting events by time. More events are sorted in a temporary file.
const MaxSorted = 128 << 20

// Event is a record with the fields that decide its place in time order.
type Event struct {
	Record

	File  string
	Row   int // position among the file's records
	Equal int // number of identical records before it
	ID    string
	At    time.Time
	Case  string // its case, or else its entity; "" if unknown
	Step  string
}

// Events is a sequence of events. An error ends it.
type Events = iter.Seq2[*Event, error]

// Compare orders events by time, and then by case. Invalid records come last.
func Compare(a, b *Event) int {
	if c := cmp.Or(cmp.Compare(min(1, len(a.Wrong)), min(1, len(b.Wrong))), a.At.Compare(b.At)); c != 0 {
		return c
	}
	return cmp.Compare(a.Case, b.Case)
}

// Sorter sorts the events of one file. The caller must close it.
type Sorter struct {
	Memory int // bytes to hold before a sorted run is written to disk

	held  []*Event
	size  int
	spill *Temp
	ends  []int64 // where each run ends in spill
}

// Add takes the file's next event.
func (s *Sorter) Add(e *Event) error {
	const overhead = 256
	if s.held, s.size = append(s.held, e), s.size+cap(e.Data)+overhead; s.size < s.Memory {
		return nil
	}
	return tempError(s.writeRun())
}

func (s *Sorter) sortHeld() {
	slices.SortFunc(s.held, func(a, b *Event) int { return cmp.Or(Compare(a, b), a.Row-b.Row) })
}

func (s *Sorter) writeRun() (err error) {
	if s.spill == nil {
		if s.spill, err = newTemp(); err != nil {
			return err
		}
	}
	s.sortHeld()
	w := bufio.NewWriterSize(s.spill, 64<<10)
	encoder := gob.NewEncoder(w)
	for _, e := range s.held {
		if err := encoder.Encode(e); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	end, err := s.spill.Seek(0, io.SeekCurrent)
	s.held, s.size, s.ends = nil, 0, append(s.ends, end)
	return err
}

func (s *Sorter) readRun(start, end int64) Events {
	return func(yield func(*Event, error) bool) {
		decoder := gob.NewDecoder(io.NewSectionReader(s.spill, start, end-start))
		for {
			e := new(Event)
			if err := decoder.Decode(e); errors.Is(err, io.EOF) {
				return
			} else if err != nil {
				yield(nil, fmt.Errorf("read the sorted events from a temporary file: %w", err))
				return
			}
			if !yield(e, nil) {
				return
			}
		}
	}
}

// Sorted returns the events in the order of [Compare]. For the simultaneous steps of a case, see orderTies.
func (s *Sorter) Sorted() Events {
	var runs []Events
	var start int64
	for _, end := range s.ends {
		runs, start = append(runs, s.readRun(start, end)), end
	}
	s.sortHeld()
	return orderTies(Merge(append(runs, func(yield func(*Event, error) bool) { yieldAll(yield, s.held) })))
}

func yieldAll(yield func(*Event, error) bool, events []*Event) bool {
	for _, e := range events {
		if !yield(e, nil) {
			return false
		}
	}
	return true
}

// Close removes the temporary file, if there is one.
func (s *Sorter) Close() {
	if s.spill != nil {
		s.spill.Close()
	}
}

// Merge merges one or more sorted sequences. Of equal events, those of an earlier sequence come first.
func Merge(all []Events) Events {
	if len(all) == 1 {
		return all[0]
	}
	return func(yield func(*Event, error) bool) {
		next, stop := iter.Pull2(Merge(all[len(all)/2:]))
		defer stop()
		right, rightErr, more := next()
		for left, err := range Merge(all[:len(all)/2]) {
			for ; more && err == nil && rightErr == nil && Compare(right, left) < 0; right, rightErr, more = next() {
				if !yield(right, nil) {
					return
				}
			}
			if err = cmp.Or(err, rightErr); !yield(left, err) || err != nil {
				return
			}
		}
		for more && yield(right, rightErr) {
			right, rightErr, more = next()
		}
	}
}
