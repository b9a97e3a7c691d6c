package changes

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"os"
)

// This file reads SQLite's write-ahead log, which https://sqlite.org/fileformat2.html#walformat describes.

const (
	walSuffix       = "-wal"
	walMagic        = 0x377f0682 // plus 1 if the checksums are big-endian
	walHeader       = 32         // bytes
	walFrameHeader  = 24
	sqliteMagic     = "SQLite format 3\x00"
	sqliteLockStart = 1 << 30 // every open connection locks some of these bytes of the database
	sqliteLockBytes = 512
)

var errNoWAL = errors.New("not a SQLite database with a write-ahead log")

// wal is the committed content of a database's log.
type wal struct {
	db, log  *os.File
	pageSize int64
	pages    int64           // the size of the database after the last commit
	offsets  map[int64]int64 // where the log has the last version of a page, by its index from 0
}

// readWAL reads a log up to its first invalid frame, as SQLite does after a crash.
func readWAL(db, log *os.File) (*wal, error) {
	r, head, magic := bufio.NewReader(log), make([]byte, walHeader), make([]byte, len(sqliteMagic))
	_, noHead := io.ReadFull(r, head)
	_, noMagic := db.ReadAt(magic, 0)
	info, err := db.Stat()
	number := func(b []byte) int64 { return int64(binary.BigEndian.Uint32(b)) }
	w := &wal{db: db, log: log, pageSize: number(head[8:]), offsets: map[int64]int64{}}
	sum := walSum{bigEndian: head[3]&1 == 1}
	if cmp.Or(err, noHead, noMagic) != nil || string(magic) != sqliteMagic || number(head)&^1 != walMagic ||
		w.pageSize < 512 || w.pageSize > 1<<16 || w.pageSize%512 != 0 || !sum.add(head[:24]).is(head[24:]) {
		return nil, errNoWAL
	}
	w.pages = info.Size() / w.pageSize
	frame, before := make([]byte, walFrameHeader+w.pageSize), w.pages
	var open [][2]int64 // the pages and offsets of a transaction that has not committed yet
	for at := int64(walHeader); ; at += int64(len(frame)) {
		if _, err := io.ReadFull(r, frame); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		} else if err != nil {
			return nil, err
		}
		if number(frame) == 0 || string(frame[8:16]) != string(head[16:24]) || !sum.add(frame[:8]).add(frame[walFrameHeader:]).is(frame[16:]) {
			break
		}
		if open = append(open, [2]int64{number(frame) - 1, at + walFrameHeader}); number(frame[4:]) > 0 {
			for _, page := range open {
				w.offsets[page[0]] = page[1]
			}
			w.pages, open = number(frame[4:]), open[:0]
		}
	}
	if w.pages > before+int64(len(w.offsets))+1 { // only the page with the lock bytes is never written
		return nil, errNoWAL
	}
	return w, nil
}

// walSum is the running checksum of a log.
type walSum struct {
	bigEndian bool
	a, b      uint32
}

func (s *walSum) add(data []byte) *walSum {
	word := binary.LittleEndian.Uint32
	if s.bigEndian {
		word = binary.BigEndian.Uint32
	}
	for ; len(data) > 0; data = data[8:] {
		s.a += word(data) + s.b
		s.b += word(data[4:]) + s.a
	}
	return s
}

func (s *walSum) is(stored []byte) bool {
	return s.a == binary.BigEndian.Uint32(stored) && s.b == binary.BigEndian.Uint32(stored[4:])
}

// hash returns the hash that the database has once the log is applied.
func (w *wal) hash() (string, error) {
	h, page := sha256.New(), make([]byte, w.pageSize)
	for i := range w.pages {
		from, at := w.db, i*w.pageSize
		if offset, ok := w.offsets[i]; ok {
			from, at = w.log, offset
		}
		n, err := from.ReadAt(page, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return "", err
		}
		clear(page[n:])
		h.Write(page)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// apply writes the log's pages to the database. If it is interrupted, the two files together still have the same content.
func (w *wal) apply() error {
	page := make([]byte, w.pageSize)
	for i, offset := range w.offsets {
		if i >= w.pages {
			continue
		}
		if _, err := w.log.ReadAt(page, offset); err != nil {
			return err
		}
		if _, err := w.db.WriteAt(page, i*w.pageSize); err != nil {
			return err
		}
	}
	return cmp.Or(w.db.Truncate(w.pages*w.pageSize), w.db.Sync())
}
