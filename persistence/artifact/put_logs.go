package artifact

import (
	"cmp"
	"hash/crc32"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// compressFrom is the size from which PutLogs compresses output, in bytes.
const compressFrom = 1 << 10

var quickEncoder = sync.OnceValue(func() *zstd.Encoder {
	z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(packBelow)) // the options are valid
	return z
})

// PutLogs stores the complete output of ended assignments and returns once it is durable. Small logs go directly
// into [PackedFile], in one transaction. PutLogs is idempotent.
func (s *Store) PutLogs(outputs map[entropy.AssignmentID]*jobs.Attachment) error {
	var all, rows []idleLog
	for a, output := range outputs {
		for i, data := range [][]byte{output.Stdout, output.Stderr} {
			if err := checkLog(a, streams[i]); err != nil {
				return err
			}
			if len(data) == 0 {
				continue
			}
			l := idleLog{logSum: logSum{a, streams[i], int64(len(data)), crc32.Checksum(data, castagnoli)}, data: data}
			l.small = l.size < packBelow && l.size <= s.files(a, l.stream).Kept(0) && !s.hasLogFile(l.logSum)
			if all = append(all, l); l.small {
				if err := s.admitOutput(l.size, l.size); err != nil {
					return err
				}
				rows = append(rows, compressed(l))
			}
		}
	}
	if err := s.putRows(rows); err != nil {
		return err
	}
	var writers sync.WaitGroup
	errs := make([]error, len(all))
	for i, l := range all {
		if !l.small || s.hasLogFile(l.logSum) { // a concurrent append may have created a file, which overrides the row
			writers.Go(func() { errs[i] = s.putLogFile(l) })
		}
	}
	writers.Wait()
	return cmp.Or(errs...)
}

func compressed(l idleLog) idleLog {
	if l.size >= compressFrom {
		if shorter := quickEncoder().EncodeAll(l.data, nil); len(shorter) < len(l.data) {
			l.data = shorter
		}
	}
	return l
}

func (s *Store) hasLogFile(l logSum) bool {
	lock := s.logs.of(l.assignment, l.stream)
	lock.Lock()
	defer lock.Unlock()
	return exists(s.logPath(l.assignment, l.stream))
}

func (s *Store) putRows(rows []idleLog) error {
	if len(rows) == 0 {
		return nil
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	db, err := s.packed.open(true)
	if err == nil {
		err = storeLogs(db, rows)
	}
	if err != nil {
		return s.fault("store output", err)
	}
	return nil
}

func (s *Store) putLogFile(l idleLog) error {
	if _, err := s.AppendLog(l.assignment, l.stream, 0, l.data); err != nil {
		return err
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	return s.sealLogs(l.assignment, nil)
}
