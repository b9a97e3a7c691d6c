package spool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// ErrClosed is returned by calls on a closed spool.
var ErrClosed = errors.New("the spool is closed")

// Config configures a [Spool].
type Config struct {
	Path string // path of the file, whose directory must exist; required
	// CompactAt is the minimum file size for compaction, in bytes; 0 means 8 MiB. The file is compacted only when less
	// than half of it is still needed.
	CompactAt int64
	Logger    *slog.Logger // nil discards the log
}

// Spool is an open spool. It is safe for concurrent use. The caller must hold a lock that keeps other processes
// from opening the same file.
type Spool struct {
	conf Config
	id   string
	disk disk

	mu            sync.Mutex
	f             file
	size          int64 // file size, up to the last complete record
	reserved      int64 // end of the preallocated space; see reserve
	cannotReserve bool  // the file system does not support preallocation
	written       uint64
	durable       uint64    // Invariant: durable <= written; both count records
	syncBegan     time.Time // start of the fsync in progress; zero if there is none
	nextSeq       uint64
	entries       map[entropy.AssignmentID]*entry
	ended         []*entry      // entries with an exit, sorted by completion number
	live          int64         // total size of the entries' records, in bytes
	buf           []byte        // buffer that the next append reuses
	changed       chan struct{} // closed and replaced when durable rises or the spool fails
	exited        chan struct{} // closed and dropped when an exit is written or the spool fails; nil while nobody waits
	readers       int           // number of blocked Exits calls
	failed        error         // while set, nothing can be made durable; see repair

	dirty  chan struct{} // signaled when there may be unsynced records
	wanted chan struct{} // signaled when a caller may be waiting for an fsync
	done   chan struct{}
}

// entry holds the records of one assignment that has no verdict yet.
type entry struct {
	start   *Start
	process *Process
	exit    *Exit
	mark    uint64 // the value of Spool.written after its newest record
	bytes   int64
}

// maxBuffer is the largest buffer that is kept from one append for the next, in bytes.
const maxBuffer = 1 << 20

// ID returns the random id that the spool was made with.
func (s *Spool) ID() string { return s.id }

// Start records the starts of assignments, and reports for each whether it is new. A known assignment is not
// recorded again, and the caller must not start it again. The records become durable shortly afterwards; see Sync.
func (s *Spool) Start(starts []Start) (fresh []bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fresh = make([]bool, len(starts))
	var todo []record
	seen := map[entropy.AssignmentID]bool{}
	for i := range starts {
		id := starts[i].AssignmentID
		if fresh[i] = s.entries[id] == nil && !seen[id]; fresh[i] {
			seen[id] = true
			todo = append(todo, record{Start: &starts[i]})
		}
	}
	return fresh, s.append(todo)
}

// Process records the leader process of a running assignment.
func (s *Spool) Process(p Process) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.entries[p.AssignmentID]; e == nil || e.exit != nil {
		return fmt.Errorf("assignment %s is not running", p.AssignmentID)
	}
	return s.append([]record{{Process: &p}})
}

// Exit records the result of a started assignment, with the next completion number. [Spool.Exits] returns it once it
// is durable. A second exit of the same assignment is an error.
func (s *Spool) Exit(x Exit) error { return s.exit(x, false) }

// ExitAll records the exits of several assignments in one write. On error, none is written, although after a disk error
// they are kept in memory until the spool is repaired.
func (s *Spool) ExitAll(xs []Exit) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	rs := make([]record, len(xs))
	for i := range xs {
		x := &xs[i]
		if e := s.entries[x.ID()]; e == nil || e.exit != nil {
			return fmt.Errorf("assignment %s is not in the spool in a state that allows this outcome", x.ID())
		}
		x.Completion.SpoolID, x.Completion.CompletionSeq = s.id, s.nextSeq+uint64(i)
		rs[i] = record{Exit: x}
	}
	return s.appendExits(rs)
}

// Amend replaces the exit of an assignment that has no verdict yet. The replacement gets a new completion number.
// It does nothing if the verdict has arrived meanwhile.
func (s *Spool) Amend(x Exit) error { return s.exit(x, true) }

func (s *Spool) exit(x Exit, amend bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[x.ID()]
	if e == nil && amend {
		return nil
	}
	if e == nil || amend != (e.exit != nil) {
		return fmt.Errorf("assignment %s is not in the spool in a state that allows this outcome", x.ID())
	}
	x.Completion.SpoolID, x.Completion.CompletionSeq = s.id, s.nextSeq
	return s.appendExits([]record{{Exit: &x}})
}

// Decide removes assignments that have received a final verdict. It ignores unknown ones.
func (s *Spool) Decide(ds []Decision) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	todo := make([]record, 0, len(ds))
	for i := range ds {
		if s.entries[ds[i].AssignmentID] != nil {
			todo = append(todo, record{Decided: &ds[i]})
		}
	}
	return s.append(todo)
}

// append writes records and applies them. The caller holds mu. On an error
// nothing was recorded.
func (s *Spool) append(rs []record) error {
	if s.failed != nil {
		return s.failed
	}
	if len(rs) == 0 {
		return nil
	}
	var err error
	b, sizes := s.buf[:0], make([]int, len(rs))
	for i := range rs {
		n := len(b)
		if b, err = appendRecord(b, &rs[i]); err != nil {
			return err
		}
		sizes[i] = len(b) - n
	}
	if cap(b) <= maxBuffer {
		s.buf = b
	}
	if _, err := s.f.WriteAt(b, s.size); err != nil {
		return s.undo(err)
	}
	s.size += int64(len(b))
	s.reserve()
	for i := range rs {
		s.written++
		s.apply(&rs[i], int64(sizes[i]))
	}
	retry.Wake(s.dirty)
	if rs[0].Exit != nil {
		s.announceExit()
	}
	if s.readers > 0 && rs[0].Exit != nil {
		retry.Wake(s.wanted)
	}
	return nil
}

// undo truncates the remains of a failed write, so that later records stay readable.
func (s *Spool) undo(cause error) error {
	s.reserved = 0 // truncation frees the preallocated space
	if err := s.f.Truncate(s.size); err != nil {
		s.fail(fmt.Errorf("cut spool after a failed write: %w", err))
	}
	if errors.Is(cause, unix.ENOSPC) || errors.Is(cause, unix.EDQUOT) {
		return entropy.Errorf(entropy.CodeDiskFull, "the worker's disk is full: %v", cause).
			WithHint("free space on the file system of %s", s.conf.Path)
	}
	s.fail(fmt.Errorf("write spool: %w", cause))
	return s.failed
}

// fail makes later calls return err, until the spool is repaired. The caller holds mu.
func (s *Spool) fail(err error) {
	if s.failed == nil || errors.Is(err, ErrClosed) {
		s.failed = err
		s.announceExit()
		s.broadcast()
	}
}

func (s *Spool) broadcast() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// apply updates the in-memory state for a record that was written.
func (s *Spool) apply(r *record, size int64) {
	switch {
	case r.Start != nil:
		e := &entry{start: r.Start}
		s.entries[r.Start.AssignmentID] = e
		s.grow(e, size)
	case r.Process != nil:
		if e := s.entries[r.Process.AssignmentID]; e != nil {
			e.process = r.Process
			s.grow(e, size)
		}
	case r.Exit != nil:
		s.applyExit(r.Exit, size)
	case r.Decided != nil:
		if e := s.entries[r.Decided.AssignmentID]; e != nil {
			delete(s.entries, r.Decided.AssignmentID)
			s.live -= e.bytes
			s.dropEnded(e)
		}
	}
}

func (s *Spool) grow(e *entry, size int64) {
	e.mark = s.written
	e.bytes += size
	s.live += size
}

func (s *Spool) applyExit(x *Exit, size int64) {
	e := s.entries[x.ID()]
	if e == nil { // the start record was lost; reconstruct it from the exit
		e = &entry{start: &Start{JobID: x.Completion.JobID, AssignmentID: x.ID(), At: x.Completion.StartedAt}}
		s.entries[x.ID()] = e
	}
	if e.exit != nil {
		s.dropEnded(e)
	}
	e.exit, x.BootID, x.Owner = x, e.start.BootID, e.start.Owner
	s.grow(e, size)
	s.ended = append(s.ended, e)
	s.nextSeq = max(s.nextSeq, x.Completion.CompletionSeq+1)
}

// dropEnded removes e from s.ended. Verdicts mostly arrive in the order of the exits, so e is usually near the front.
func (s *Spool) dropEnded(e *entry) {
	if e.exit == nil {
		return
	}
	i, ok := slices.BinarySearchFunc(s.ended, e.exit.Completion.CompletionSeq, compareSeq)
	switch {
	case !ok:
	case i == 0:
		s.ended[0] = nil
		s.ended = s.ended[1:]
	default:
		s.ended = slices.Delete(s.ended, i, i+1)
	}
}

func compareSeq(e *entry, seq uint64) int {
	switch n := e.exit.Completion.CompletionSeq; {
	case n < seq:
		return -1
	case n > seq:
		return 1
	}
	return 0
}

// Exits returns the durable exits with a completion number greater than `after`, in order, up to the given limit. It
// blocks until there is one, or ctx ends, or the spool fails.
func (s *Spool) Exits(ctx context.Context, after uint64, limit int) ([]Exit, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers++
	defer func() { s.readers-- }()
	var err error
	if n := len(s.ended); n > 0 {
		err = s.awaitDurable(ctx, s.ended[n-1].mark) // so that one call returns all pending exits
	}
	for {
		if out := s.exitsAfter(after, limit); len(out) > 0 {
			return out, nil
		}
		if err = cmp.Or(s.failed, err); err != nil {
			return nil, err
		}
		err = s.awaitChange(ctx)
	}
}

func (s *Spool) exitsAfter(after uint64, limit int) []Exit {
	i, _ := slices.BinarySearchFunc(s.ended, after+1, compareSeq)
	out := make([]Exit, 0, max(0, min(limit, len(s.ended)-i)))
	for ; i < len(s.ended) && len(out) < limit && s.ended[i].mark <= s.durable; i++ {
		out = append(out, *s.ended[i].exit)
	}
	return out
}

// Held syncs the spool, and returns every started assignment that has no verdict. After a disk error it first tries to
// repair the file. It returns CodeUnavailable if it cannot, or if an fsync hangs.
//
// If ctx has a deadline, Held waits at most 250 ms for the fsync, so that a slow disk does not delay lease renewals.
// The list may then include records that are not durable yet.
func (s *Spool) Held(ctx context.Context) ([]entropy.Held, error) {
	if err := s.repair(); err != nil {
		return nil, entropy.Errorf(entropy.CodeUnavailable, "it cannot record jobs: %v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.syncUnlessSlow(ctx); err != nil {
		return nil, err
	}
	out := make([]entropy.Held, 0, len(s.entries))
	for id, e := range s.entries {
		out = append(out, entropy.Held{JobID: e.start.JobID, AssignmentID: id, Spooled: e.exit != nil, GPUs: e.start.GPUs})
	}
	return out, nil
}

// Unfinished returns the starts that have no exit, each with its process record or nil. Right after Open, these are
// the jobs that the previous process left behind.
func (s *Spool) Unfinished() (starts []Start, processes []*Process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		if e.exit == nil {
			starts, processes = append(starts, *e.start), append(processes, e.process)
		}
	}
	return starts, processes
}

// Counts returns how many assignments are running, and how many have ended and await a verdict.
func (s *Spool) Counts() (running, ended int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.entries) - len(s.ended), len(s.ended)
}

// Knows reports whether the spool has an entry for the assignment.
func (s *Spool) Knows(id entropy.AssignmentID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries[id] != nil
}
