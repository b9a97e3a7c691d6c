package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
)

// compare sends the pages that differ from the standby's, or all pages if the standby has no copy. A difference could
// be local damage, which must not overwrite a good copy. So in the first round the database must pass verification,
// unless commits in the write-ahead log account for every difference and s.Suspect is false.
func (s *Ship) compare(ctx context.Context, t *tail, path, rel string) error {
	theirs := &pageSums{sums: s.Pages[rel]}
	delete(s.Pages, rel)
	var differ []int64
	if err := s.keepAlive(ctx, func(ctx context.Context) error {
		err := t.open(ctx, path)
		if err == nil {
			theirs.page = t.page
			differ = t.differences(theirs)
			if s.Checks != nil && !s.firstRoundDone && len(differ) > 0 && (s.Suspect || !t.explains(differ, theirs)) {
				err = s.Checks.Verify(ctx, rel)
			}
		}
		if err != nil && ctx.Err() == nil {
			return s.Checks.report(rel, err)
		}
		return err
	}); err != nil {
		return err
	}
	if len(differ) == 0 || differ[0] != 0 { // always send the first page, whose record also sets the file size
		differ = append([]int64{0}, differ...)
	}
	whole, buf := theirs.sums == nil, make([]byte, 0, databasePiece)
	for i, off := range differ {
		buf = buf[:int64(len(buf))+t.page]
		if err := t.sums.check(t, buf[int64(len(buf))-t.page:], off); err != nil {
			return s.Checks.report(rel, err)
		}
		if whole && len(buf) < cap(buf) && i < len(differ)-1 {
			continue
		}
		r := record{File: rel, Mode: 0o600, Anew: whole, Pages: !whole, Size: t.size, Off: off + t.page - int64(len(buf)), Len: int64(len(buf))}
		if err := errors.Join(s.write(r, buf), ctx.Err()); err != nil {
			return err
		}
		buf = buf[:0]
	}
	return nil
}

// open takes a snapshot of a database and computes its page checksums.
func (t *tail) open(ctx context.Context, path string) (err error) {
	if t.database, err = openDatabase(ctx, path); err != nil {
		return err
	}
	t.shm, _ = keep(sidecar(path, "-shm")) // a database that is not in WAL mode has no -shm file
	if index := readIndex(t.shm); index.frames > 0 {
		if _, err := t.advance(ctx, path); err != nil {
			return err
		}
		if err := t.checkLog(index); err != nil {
			return err
		}
	}
	t.sums = &pageSums{page: t.page}
	if t.size%t.page != 0 {
		return errors.New("it ends within a page")
	}
	buf := make([]byte, databasePiece)
	for off := int64(0); off < t.size; off += int64(len(buf)) {
		n, err := t.ReadAt(buf, off)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		t.sums.set(buf[:n], off, t.size)
	}
	return nil
}

// differences returns the offsets of the pages that the standby lacks.
func (t *tail) differences(theirs *pageSums) (differ []int64) {
	for off := int64(0); off < t.size; off += t.page {
		if !bytes.Equal(t.sums.at(off), theirs.at(off)) {
			differ = append(differ, off)
		}
	}
	return differ
}

// explains reports whether ordinary commits account for all the pages at the offsets in differ. For each page, the
// write-ahead log must hold the current version, and the standby's version must be in the main file or earlier in the
// log. The log has checksums, so such differences are not damage.
func (t *tail) explains(differ []int64, theirs *pageSums) bool {
	frame := make([]byte, frameHead+t.page)
	open := make(map[int64]bool)
	for _, off := range differ {
		if _, logged := t.pages[uint32(off/t.page)+1]; !logged || theirs.sums == nil {
			return false
		}
		if theirs.check(t.main, frame[frameHead:], off) != nil {
			open[off] = true
		}
	}
	for at := int64(walHead); at < t.end && len(open) > 0; at += int64(len(frame)) {
		if _, err := t.wal.ReadAt(frame, at); err != nil {
			return false
		}
		if off := int64(binary.BigEndian.Uint32(frame)-1) * t.page; open[off] && bytes.Equal(sumOf(frame[frameHead:]), theirs.at(off)) {
			delete(open, off)
		}
	}
	return len(open) == 0
}
