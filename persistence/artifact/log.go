package artifact

import (
	"errors"
	"hash/fnv"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// streams lists a job's output streams. The fixed set keeps "<assignment>.<stream>" unambiguous.
var streams = []string{"stdout", "stderr"}

const (
	logChunk    = 1 << 20 // ReadLog's default limit, in bytes
	maxLogChunk = 8 << 20
)

// logLocks serializes the appends to one log; two logs rarely share a lock.
type logLocks [64]sync.Mutex

func (l *logLocks) of(a entropy.AssignmentID, stream string) *sync.Mutex {
	return &l[shard(string(a)+"."+stream)%uint32(len(l))]
}

// files returns the on-disk log for one stream of an assignment.
func (s *Store) files(a entropy.AssignmentID, stream string) longlog.Log {
	return longlog.Log{Name: s.logPath(a, stream), Limit: s.conf.MaxLog}
}

// AppendLog writes p to an assignment's log at offset and returns the log's new size. It skips bytes that are
// already stored, and writes nothing if offset is past the end. A log longer than Config.MaxLog keeps its beginning
// and its end.
//
// The data is durable only after [Store.Publish]. Until then the worker keeps a copy, and after a power loss the
// returned size tells it where to resume.
func (s *Store) AppendLog(a entropy.AssignmentID, stream string, offset int64, p []byte) (stored int64, err error) {
	return s.writeLog(a, stream, offset, len(p), func(l longlog.Log, size int64) (int64, error) {
		if offset > size {
			return size, nil
		}
		end := offset + int64(len(p))
		if err := s.admitOutput(end-size, end); err != nil {
			return size, err
		}
		return s.appendLog(l, size, p[size-offset:])
	})
}

// SkipLog records that the output before offset is no longer available, so that appending can continue there.
func (s *Store) SkipLog(a entropy.AssignmentID, stream string, offset int64) error {
	_, err := s.writeLog(a, stream, offset, 0, func(l longlog.Log, size int64) (int64, error) {
		if _, err := l.Skip(size, offset); err != nil {
			return size, s.fault("append log", err)
		}
		return offset, nil
	})
	return err
}

// writeLog calls f with a log and its size under the log's lock, unless the log already has the n bytes at offset.
// It returns the log's new size.
func (s *Store) writeLog(a entropy.AssignmentID, stream string, offset int64, n int, f func(longlog.Log, int64) (int64, error)) (int64, error) {
	if err := checkLog(a, stream); err != nil {
		return 0, err
	}
	if offset < 0 {
		return 0, entropy.Errorf(entropy.CodeInvalid, "log offset %d is negative", offset)
	}
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	lock := s.logs.of(a, stream)
	lock.Lock()
	defer lock.Unlock()
	l := s.files(a, stream)
	size, err := l.Size()
	packed := err == nil && size == 0
	if packed {
		size, err = s.packed.size(a, stream)
	}
	if err != nil {
		return 0, s.fault("append log", err)
	}
	if offset <= size-int64(n) {
		return size, nil
	}
	if packed && size > 0 {
		if err := s.unpack(a, stream); err != nil {
			return 0, s.fault("append log", err)
		}
	}
	return f(l, size)
}

func (s *Store) appendLog(l longlog.Log, size int64, p []byte) (int64, error) {
	for len(p) > 0 {
		f, at, room, err := l.Writer(size)
		if err != nil {
			return size, s.fault("append log", err)
		}
		n := min(room, int64(len(p)))
		if _, err = s.disk.write(f, p[:n], at); err != nil {
			err = errors.Join(s.fault("append log", err), f.Truncate(at))
		}
		f.Close()
		if err != nil {
			return size, err
		}
		size, p = size+n, p[n:]
	}
	return size, nil
}

// ReadLog returns up to limit bytes of an assignment's output, starting at offset, and the offset for the next
// call. Omitted output is replaced by a marker line, and the next offset skips over it. A negative offset counts
// from the end. A limit of 0 means 1 MiB, and the maximum is 8 MiB. A log that does not exist yet reads as empty.
func (s *Store) ReadLog(a entropy.AssignmentID, stream string, offset int64, limit int) (data []byte, next int64, err error) {
	if err := checkLog(a, stream); err != nil {
		return nil, 0, err
	}
	l := s.files(a, stream)
	size, err := l.Size()
	if err != nil {
		return nil, 0, s.fault("read log", err)
	}
	var whole []byte
	if size == 0 {
		if whole, _, err = s.packed.read(a, stream); err != nil || len(whole) == 0 && s.checkVolume() != nil {
			return nil, 0, s.fault("read log", err)
		}
		size = int64(len(whole))
	}
	if offset < 0 {
		offset = max(0, size+offset)
	}
	if limit <= 0 {
		limit = logChunk
	}
	if offset >= size {
		return nil, offset, nil // the reader may be ahead of a log that a power loss truncated
	}
	if whole != nil {
		data = whole[offset:min(size, offset+int64(limit))]
		return data, offset + int64(len(data)), nil
	}
	data = make([]byte, min(int64(limit), maxLogChunk, size-offset))
	n, from, err := l.ReadAt(data, offset)
	if err != nil {
		return nil, 0, s.fault("read log", err)
	}
	if from == offset {
		return data[:n], from + int64(n), nil
	}
	marker := longlog.Marker(from - offset)
	n = min(n, max(1, limit-len(marker)))
	return append([]byte(marker), data[:n]...), from + int64(n), nil
}

// LogSize returns the number of bytes of an assignment's output received so far, or 0 if the log does not exist.
func (s *Store) LogSize(a entropy.AssignmentID, stream string) int64 {
	if checkLog(a, stream) != nil {
		return 0
	}
	size, err := s.files(a, stream).Size()
	if err != nil {
		return 0
	}
	if size == 0 {
		size, _ = s.packed.size(a, stream) // an unreadable log counts as empty
	}
	return size
}

// LogBytes is like [Store.LogSize], but does not count the gaps in the output.
func (s *Store) LogBytes(a entropy.AssignmentID, stream string) int64 {
	size := s.LogSize(a, stream)
	if size > min(s.conf.MaxLog, longlog.ShortLimit)/2 { // a shorter log has no gaps
		size, _, _ = s.files(a, stream).Room() // an unreadable log counts as empty
	}
	return size
}

func checkLog(a entropy.AssignmentID, stream string) error {
	if !slices.Contains(streams, stream) {
		return entropy.Errorf(entropy.CodeInvalid, "stream %.80q is not stdout or stderr", stream)
	}
	return core.ValidateID("assignment id", string(a))
}

func (s *Store) logPath(a entropy.AssignmentID, stream string) string {
	d := shard(string(a)) % uint32(len(digits))
	return s.path(logDir, digits[d:d+1], string(a)+"."+stream)
}

// splitLogName splits a log's file name into assignment and stream. The assignment ID may contain dots.
func splitLogName(name string) (a entropy.AssignmentID, stream string) {
	dot := strings.LastIndexByte(name, '.')
	return entropy.AssignmentID(name[:max(dot, 0)]), name[dot+1:]
}

func shard(name string) uint32 {
	h := fnv.New32a()
	h.Write([]byte(name))
	return h.Sum32()
}
