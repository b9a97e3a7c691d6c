package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"time"
)

const pageSum = 8 // the length of a page checksum in bytes: a truncated SHA-256

func sumOf(page []byte) []byte {
	sum := sha256.Sum256(page)
	return sum[:pageSum]
}

// pageSize returns the page size in a database's header, or the minimum page size if that is invalid.
func pageSize(header []byte) int64 { return int64(max(512, binary.BigEndian.Uint16(header[16:]))) }

// pageSums holds a checksum for each replicated page of a database. SQLite has no page checksums, so this is the
// only way to detect a page that changed without a commit.
type pageSums struct {
	page int64  // the page size in bytes
	sums []byte // pageSum bytes per page; zeros if unknown
	next int64  // the offset of the next page that the method scrub will verify
}

// at returns the checksum of the page at offset off, or nil if there is none.
func (p *pageSums) at(off int64) []byte {
	if i := off / p.page * pageSum; i+pageSum <= int64(len(p.sums)) {
		return p.sums[i : i+pageSum]
	}
	return nil
}

// set records the checksums of the pages at off, in a database that now has size bytes.
func (p *pageSums) set(pages []byte, off, size int64) {
	n := int(size / p.page * pageSum)
	p.sums = append(p.sums, make([]byte, max(0, n-len(p.sums)))...)[:n]
	for at := int64(0); at+p.page <= int64(len(pages)); at += p.page {
		copy(p.at(off+at), sumOf(pages[at:at+p.page]))
	}
}

// check reads the page at offset off into buf and verifies its checksum. It does nothing if the checksum is unknown.
func (p *pageSums) check(db io.ReaderAt, buf []byte, off int64) error {
	want := p.at(off)
	if want == nil || binary.BigEndian.Uint64(want) == 0 {
		return nil
	}
	if _, err := db.ReadAt(buf, off); err != nil {
		return fmt.Errorf("page %d cannot be read: %w", off/p.page+1, err)
	}
	if !bytes.Equal(sumOf(buf), want) {
		return fmt.Errorf("page %d has changed on disk", off/p.page+1)
	}
	return nil
}

// During replication, both the primary and the standby verify scrubBytes of each database per scrubInterval.
const (
	scrubBytes    = 1 << 20
	scrubInterval = time.Second
)

// scrub verifies the checksums of up to limit bytes of pages. It continues where the previous call stopped, and starts
// over after the last page.
func (p *pageSums) scrub(db io.ReaderAt, limit int64) error {
	if p.at(p.next) == nil {
		p.next = 0
	}
	buf := make([]byte, p.page)
	for end := p.next + limit; p.next < end; p.next += p.page {
		if err := p.check(db, buf, p.next); err != nil {
			return err
		}
	}
	return nil
}
