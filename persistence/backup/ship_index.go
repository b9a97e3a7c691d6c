package backup

import (
	"encoding/binary"
	"errors"
	"maps"
	"os"
)

// walIndex is the header of SQLite's WAL index; see https://sqlite.org/walformat.html#the_wal_index_header.
// The zero value means unknown.
type walIndex struct {
	salt                 [8]byte
	frames, checkpointed int64
}

// readIndex reads the header of a -shm file, which may be nil.
func readIndex(shm *os.File) walIndex {
	var b [100]byte
	if _, err := shm.ReadAt(b[:], 0); err != nil || [48]byte(b[:]) != [48]byte(b[48:]) { // the two copies differ while a writer updates them
		return walIndex{}
	}
	frames := binary.NativeEndian.Uint32(b[16:])
	return walIndex{[8]byte(b[32:]), int64(frames), int64(min(frames, binary.NativeEndian.Uint32(b[96:])))}
}

func (t *tail) frameEnd(frames int64) int64 { return walHead + frames*(frameHead+t.page) }

// checkLog detects a damaged WAL. The snapshot's scan of the WAL stops at a damaged frame, whereas SQLite keeps
// committing after it. So the WAL is damaged if the scan found fewer frames than SQLite's WAL index listed. The caller
// must have read that index before the scan.
func (t *tail) checkLog(before walIndex) error {
	if before.frames == 0 {
		return nil
	}
	if before.salt != [8]byte(t.head[16:]) || t.end < t.frameEnd(before.frames) {
		if readIndex(t.shm).salt != before.salt { // the log was reset meanwhile
			return nil
		}
		return errors.New("its write-ahead log lacks a commit")
	}
	if before.checkpointed != t.index.checkpointed || before.salt != t.index.salt {
		// SQLite now reads these pages from the main file, so that is where they must be checked.
		maps.DeleteFunc(t.pages, func(_ uint32, place int64) bool { return place < t.frameEnd(before.checkpointed) })
	}
	t.index = before
	return nil
}
