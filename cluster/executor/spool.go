package executor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/files/filelock"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// record is the spool's entry for a started attempt.
type record struct {
	Order  actions.ActionOrder `json:"order"`
	Event  entropy.Event       `json:"event"`            // the order's envelope, without its attrs
	Result *entropy.Event      `json:"result,omitempty"` // the final report; nil if the attempt has not ended
}

// spool stores started attempts in an append-only file (see spool_file.go) until their results are acknowledged. A
// record is durable when put returns. Writes use group commit: the first caller flushes for all that are waiting.
// Without a directory, the spool is in memory only.
//
// It is safe for concurrent use.
type spool struct {
	dir       string
	lock      filelock.File
	compactAt int64 // from this size, the file is compacted when less than half of it is live
	ahead     int   // number of zero bytes to preallocate when the file runs out of space

	mu      sync.Mutex
	records map[actions.AttemptID]*kept
	live    int64  // bytes of the file that belong to current records
	next    *group // the batch for the next flush

	// writing guards the file and the fields that describe it.
	writing sync.Mutex
	file    *os.File
	size    int64 // offset of the end of the data; the rest of the file is preallocated zeros
	room    int64
	broken  bool // a write or sync failed, so the file's contents are unknown
	closed  bool

	sync func(*os.File) error // fdatasync; replaced in tests
}

// kept holds a spooled record and the size of its lines in the file.
type kept struct {
	*record
	bytes int64
}

// group is a batch of lines that one flush writes.
type group struct {
	lines   []byte
	durable bool     // at least one line requires a sync
	apply   []func() // in-memory updates, in line order; called with mu held
	done    bool
	err     error
}

// compactAt is the file size from which the spool may be compacted. It is large enough that compaction is rare, and
// small enough that the file loads quickly.
const compactAt = 1 << 20

// preallocSize is how many zero bytes are added when the spool file is full, so that it rarely has to grow. A sync that
// does not grow the file costs a third as much as one that does.
const preallocSize = 256 << 10

// openSpool loads the spool in dir, creating the directory if necessary.
func openSpool(dir string) (*spool, error) { return openSpoolWith(dir, preallocSize, system.SyncData) }

func openSpoolWith(dir string, ahead int, sync func(*os.File) error) (*spool, error) {
	s := &spool{dir: dir, compactAt: compactAt, ahead: ahead, records: map[actions.AttemptID]*kept{}, next: new(group),
		sync: sync}
	if dir == "" {
		return s, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	var err error
	if s.lock.File, err = os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	if err := unix.Flock(int(s.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		s.lock.Close()
		return nil, entropy.Errorf(entropy.CodeConflict, "the spool %s is in use by another process: %v", dir, err).
			WithHint("give each executor a spool directory of its own")
	}
	if err := s.load(); err != nil {
		s.lock.Close()
		return nil, fmt.Errorf("open spool %s: %w", dir, err)
	}
	return s, nil
}

func (s *spool) close() {
	if s.lock.File == nil {
		return
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.file != nil {
		s.file.Close()
	}
	s.closed = true
	s.lock.Close()
}

// all returns the current records.
func (s *spool) all() []*record {
	s.mu.Lock()
	defer s.mu.Unlock()
	var rs []*record
	for _, k := range s.records {
		rs = append(rs, k.record)
	}
	return rs
}

func (s *spool) has(id actions.AttemptID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records[id] != nil
}

// put durably stores r, replacing any record of the same attempt. After an error, memory is unchanged, but part of the
// record may be on disk.
func (s *spool) put(r *record) error {
	id := r.Order.AttemptID
	l := line{Put: r}
	if r.Result != nil && s.has(id) { // the order is already spooled, and may be large
		l = line{End: &ending{id, r.Result}}
	}
	return s.commit(&l, true, func(n int64) { s.remember(r, n, l.End != nil) })
}

// remember stores r in memory, and notes that its line takes n bytes in the file. If "added" is true, that line extends
// the attempt's earlier record, so the two sizes are summed. The caller holds mu.
func (s *spool) remember(r *record, n int64, added bool) {
	old := s.records[r.Order.AttemptID]
	if old != nil && added {
		n += old.bytes
	}
	s.drop(r.Order.AttemptID)
	s.records[r.Order.AttemptID] = &kept{r, n}
	s.live += n
}

// drop forgets an attempt. The caller holds mu.
func (s *spool) drop(id actions.AttemptID) {
	if k := s.records[id]; k != nil {
		s.live -= k.bytes
		delete(s.records, id)
	}
}

// forget removes an attempt whose result was acknowledged. The removal is not synced. If a crash undoes it, the result
// is reported again and the control plane ignores the duplicate.
func (s *spool) forget(id actions.AttemptID) error {
	if !s.has(id) {
		return nil
	}
	s.mu.Lock()
	s.drop(id) // even if the write below fails
	s.mu.Unlock()
	return s.commit(&line{Forget: id}, false, func(int64) {})
}

// commit writes a line, batched with those of concurrent callers, and then calls apply. If durable is set, it returns
// only after the line is synced.
func (s *spool) commit(l *line, durable bool, apply func(n int64)) error {
	if s.dir == "" {
		s.mu.Lock()
		defer s.mu.Unlock()
		apply(0)
		return nil
	}
	b, err := l.encode()
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	s.mu.Lock()
	g := s.next
	g.lines = append(g.lines, b...)
	g.durable = g.durable || durable
	g.apply = append(g.apply, func() { apply(int64(len(b))) })
	s.mu.Unlock()

	s.writing.Lock()
	defer s.writing.Unlock()
	if !g.done { // no other caller has flushed g, so it is still s.next
		s.mu.Lock()
		s.next = new(group)
		s.mu.Unlock()
		if g.err = s.flush(g); g.err != nil {
			g.err = fmt.Errorf("spool: %w", g.err)
		}
		g.done, g.lines, g.apply = true, nil, nil
	}
	return g.err
}

// flush writes a group. After an earlier failure, it first rewrites the file, whose contents can no longer be trusted.
// The caller holds s.writing.
func (s *spool) flush(g *group) error {
	if s.closed {
		return errors.New("it is closed")
	}
	if s.broken {
		if err := s.rewrite(); err != nil {
			return err
		}
	}
	b := g.lines
	if s.size+int64(len(b)) > s.room {
		b = append(b, make([]byte, s.ahead)...)
	}
	_, err := s.file.WriteAt(b, s.size)
	if err == nil && g.durable {
		err = s.sync(s.file)
	}
	if err != nil {
		s.broken = true
		return diskError(err, s.dir)
	}
	s.room = max(s.room, s.size+int64(len(b)))
	s.size += int64(len(g.lines))
	s.mu.Lock()
	for _, apply := range g.apply {
		apply()
	}
	live := s.live
	s.mu.Unlock()
	if s.size >= s.compactAt && live < s.size/2 {
		if err := s.rewrite(); err != nil {
			s.broken = true // this group is already durable; the next flush retries the rewrite
		}
	}
	return nil
}

func diskError(err error, dir string) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return entropy.Errorf(entropy.CodeDiskFull, "the executor's disk is full: %v", err).WithHint("free space on the file system of %s", dir)
	}
	return err
}
