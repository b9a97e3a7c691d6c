package workspace

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/longlog"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Log is a size-limited output file that keeps the beginning and the end of its output, and silently drops the middle.
// The file is created on the first write. It is safe for concurrent use.
type Log struct {
	files longlog.Log

	mu       sync.Mutex
	f        *os.File // the file for the next write; nil if none is open
	at, room int64    // the write offset in f, and the bytes that still fit
	size     int64
	checked  int64   // the size at the last call of limitToDisk
	pending  *[]byte // output that waits for disk space or a descriptor; it precedes any lost bytes
	lost     int64   // bytes lost since the last successful write
	failed   error   // the error that last caused output to be lost

	delay time.Duration // see Delay; 0 once the delay has ended
	timer *time.Timer   // ends the delay
}

// NewLog returns a log that will be at path and keep at most limit bytes.
func NewLog(path string, limit int64) *Log {
	return &Log{files: longlog.Log{Name: path, Limit: max(limit, 8)}, pending: new([]byte)}
}

// maxDelayed bounds the output that [Log.Delay] keeps in memory, in bytes.
const maxDelayed = 4 << 10

// Delay keeps the first few lines in memory for some time, so that a short job needs no file;
// see [Log.Take]. Call it before the first write.
func (l *Log) Delay(d time.Duration) *Log {
	l.delay = d
	return l
}

// Take removes and returns the log's whole output if [Log.Delay] is still holding it in memory. Otherwise it returns nil.
func (l *Log) Take() (output []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.delay > 0 {
		output, *l.pending = *l.pending, nil
	}
	return output
}

// Write implements [io.Writer]. It always returns len(p), nil.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.delay > 0 && int64(len(*l.pending)+len(p)) <= min(maxDelayed, l.files.Kept(0)) {
		if *l.pending = append(*l.pending, p...); l.timer == nil {
			l.timer = time.AfterFunc(l.delay, l.endDelay)
		}
	} else if err := l.flush(); err != nil {
		l.hold(p, err)
	} else if l.noteLost(); l.lost > 0 {
		l.lose(len(p), l.failed)
	} else if n, err := l.write(p); err != nil {
		l.hold(p[n:], err)
	}
	return len(p), nil
}

// maxPending bounds the output that a log holds in memory, in bytes.
const maxPending = 8 << 20

// hold buffers output that could not be written, if the error is transient.
func (l *Log) hold(p []byte, err error) {
	n := 0
	if l.lost == 0 && system.Shortage(err) {
		n = min(len(p), maxPending-len(*l.pending))
		*l.pending = append(*l.pending, p[:n]...)
	}
	if n < len(p) {
		l.lose(len(p)-n, err)
	}
}

// Flush writes the output that was buffered because the worker was out of disk space or descriptors. It returns an
// error if some remains buffered.
func (l *Log) Flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.flush()
}

func (l *Log) endDelay() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.delay > 0 {
		_ = l.flush() // the next write or flush tries again
	}
}

func (l *Log) flush() error {
	if l.delay > 0 && l.timer != nil {
		l.timer.Stop()
	}
	l.delay = 0
	n, err := l.write(*l.pending)
	if *l.pending = (*l.pending)[n:]; err == nil {
		*l.pending = nil
	}
	return err
}

// lose counts bytes that could not be written.
func (l *Log) lose(n int, err error) {
	l.lost += int64(n)
	l.failed = err
}

// noteLost writes a notice about lost output to the log, once writing works again.
func (l *Log) noteLost() {
	if l.lost == 0 {
		return
	}
	note := fmt.Appendf(nil, "\n[entropy: %d bytes of output could not be written: %v]\n", l.lost, l.failed)
	if _, err := l.write(note); err == nil {
		l.lost = 0
	}
}

// write appends p, and returns how many bytes it wrote or deliberately skipped.
func (l *Log) write(p []byte) (done int, err error) {
	l.limitToDisk()
	for len(p) > done {
		// Skip bytes that the rest of this write would push out of the log anyway.
		if kept := l.files.Kept(l.size + int64(len(p)-done)); kept > l.size && l.size >= l.files.Kept(0) {
			done += int(kept - l.size)
			l.size = kept
			l.close()
		}
		if l.room == 0 {
			l.close()
		}
		if l.f == nil {
			if l.f, l.at, l.room, err = l.files.Writer(l.size); err != nil {
				l.close()
				return done, err
			}
		}
		n, err := l.f.WriteAt(p[done:done+int(min(l.room, int64(len(p)-done)))], l.at)
		done += n
		l.at, l.room, l.size = l.at+int64(n), l.room-int64(n), l.size+int64(n)
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// limitToDisk ends the beginning of a long log once it is larger than the disk's free space. Jobs that print in an endless
// loop thus leave room for the others.
func (l *Log) limitToDisk() {
	const tail = longlog.ShortLimit / 2
	if l.size < l.checked+tail || l.size >= l.files.Kept(0) {
		return
	}
	l.checked = l.size
	if free, err := system.Free(l.files.Name); err == nil && free < l.size+longlog.ShortLimit {
		l.files.Limit = l.size + tail
		l.close()
	}
}

func (l *Log) close() {
	if l.f != nil {
		_ = l.f.Close() // all its bytes were handed to the kernel already
	}
	l.f, l.room = nil, 0
}

// Finish closes the file and returns how many bytes the output had. Output that still
// cannot be written is lost.
func (l *Log) Finish() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.flush(); err != nil {
		l.lose(len(*l.pending), err)
		*l.pending = nil
	}
	l.noteLost()
	l.close()
	return l.size
}

// Failed returns the write error that caused output to be lost, or nil. Truncation at the size limit is not an error.
func (l *Log) Failed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed
}

// LeftOut returns a note about how much of the named stream was dropped from the middle of the log, or nil if
// nothing was.
func (l *Log) LeftOut(name string) (notes []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.files.Kept(l.size) - l.files.Kept(0)
	if n == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s has %d bytes: %s, and omits %d bytes in between", name, l.size, reasons.OutputCut, n)}
}
