package artifact

import (
	"errors"
	"hash/fnv"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/longlog"
)

// streams are the outputs of a job. A closed set keeps "<assignment>.<stream>"
// unambiguous.
var streams = []string{"stdout", "stderr"}

const (
	logChunk    = 1 << 20 // what ReadLog returns when no limit is given, in bytes
	maxLogChunk = 8 << 20
)

// logLocks serializes the appends to one log; two logs rarely share a lock.
type logLocks [64]sync.Mutex

func (l *logLocks) of(a entropy.AssignmentID, stream string) *sync.Mutex {
	return &l[shard(string(a)+"."+stream)%uint32(len(l))]
}

// files returns where an assignment's output is kept: its beginning and its end.
func (s *Store) files(a entropy.AssignmentID, stream string) longlog.Log {
	return longlog.Log{Name: s.logPath(a, stream), Limit: s.conf.MaxLog}
}

// AppendLog stores a piece of an assignment's output at an offset and returns the
// size of what it has of the output so far. What overlaps is skipped; beyond a gap
// nothing is stored. The bytes are durable only after [Store.Publish]: until then the
// worker has them, and a smaller size after a power loss tells it where to go on. Of
// an output that is longer than Config.MaxLog the beginning and the end are kept.
func (s *Store) AppendLog(a entropy.AssignmentID, stream string, offset int64, p []byte) (stored int64, err error) {
	return s.writeLog(a, stream, offset, len(p), func(l longlog.Log, size int64) (int64, error) {
		if offset > size {
			return size, nil
		}
		return s.appendLog(l, size, p[size-offset:])
	})
}

// SkipLog notes that the output up to an offset does not exist any more, so that the
// piece that begins there can be stored.
func (s *Store) SkipLog(a entropy.AssignmentID, stream string, offset int64) error {
	_, err := s.writeLog(a, stream, offset, 0, func(l longlog.Log, size int64) (int64, error) {
		if _, err := l.Skip(size, offset); err != nil {
			return size, s.fault("append log", err)
		}
		return offset, nil
	})
	return err
}

// writeLog calls f with a log and its size while nobody else writes to it, unless the log has the
// n bytes at offset already. It returns the log's size after that.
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

// ReadLog returns up to limit bytes of an assignment's output from offset on, and the
// offset to go on from. Where output is left out, a line says so, and the offset is
// further on by what is missing. A negative offset counts from the end. A limit of 0
// means 1 MiB; at most 8 MiB are returned at once. A log that does not exist yet is
// empty.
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
		if whole, _, err = s.packed.read(a, stream); err != nil {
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
		return nil, offset, nil // it may be ahead of a log that lost its tail to a power loss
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

// LogSize returns how many bytes an assignment's output has so far, as far as it was
// sent here; 0 for a log that does not exist.
func (s *Store) LogSize(a entropy.AssignmentID, stream string) int64 {
	if checkLog(a, stream) != nil {
		return 0
	}
	size, err := s.files(a, stream).Size()
	if err != nil {
		return 0
	}
	if size == 0 {
		size, _ = s.packed.size(a, stream) // what cannot be read has no size
	}
	return size
}

func checkLog(a entropy.AssignmentID, stream string) error {
	if !slices.Contains(streams, stream) {
		return entropy.Errorf(entropy.CodeInvalid, "stream %.80q is not stdout or stderr", stream)
	}
	return entropy.ValidateID("assignment id", string(a))
}

func (s *Store) logPath(a entropy.AssignmentID, stream string) string {
	d := shard(string(a)) % uint32(len(digits))
	return s.path(logDir, digits[d:d+1], string(a)+"."+stream)
}

// splitLogName returns whose output a file has. The ID of an assignment may have dots.
func splitLogName(name string) (a entropy.AssignmentID, stream string) {
	dot := strings.LastIndexByte(name, '.')
	return entropy.AssignmentID(name[:max(dot, 0)]), name[dot+1:]
}

func shard(name string) uint32 {
	h := fnv.New32a()
	h.Write([]byte(name))
	return h.Sum32()
}
