package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"
)

// inventory describes the expected contents of a standby's directory.
type inventory struct {
	pages   map[string]*pageSums
	sizes   map[string]int64 // the sizes of the files that Checks.Guarded selects
	found   chan damage      // damage found in the background by Checks.scrubFiles
	audited time.Time
}

func (s *Receiver) takeInventory() {
	s.inventory = inventory{pages: make(map[string]*pageSums), sizes: make(map[string]int64), found: make(chan damage)}
	for _, f := range s.Have {
		if s.Checks.guards(f.File) {
			s.inventory.sizes[f.File] = f.Size
		}
	}
}

// track adds a record to the inventory and returns a reader for its payload.
func (s *Receiver) track(r record, in io.Reader) (io.Reader, error) {
	v := &s.inventory
	switch {
	case s.Checks == nil:
	case r.Gone:
		delete(v.pages, r.File)
		delete(v.sizes, r.File)
	case r.Pages || r.Anew:
		content := make([]byte, r.Len)
		if _, err := io.ReadFull(in, content); err != nil {
			return nil, err
		}
		if r.Off == 0 && r.Len >= 512 && (r.Anew || v.pages[r.File] == nil) { // a stream starts each database with its first page
			v.pages[r.File] = &pageSums{page: pageSize(content), sums: s.Pages[r.File]}
		}
		if sums := v.pages[r.File]; sums != nil {
			sums.set(content, r.Off, r.Size)
		}
		return bytes.NewReader(content), nil
	case r.Off+r.Len < r.Size:
		delete(v.sizes, r.File)
	case s.Checks.guards(r.File):
		v.sizes[r.File] = r.Size
	}
	return in, nil
}

// auditFiles is the number of randomly chosen files that one audit checks.
const auditFiles = 1000

// audit compares a part of the directory with the inventory. The redo log must have been applied.
func (s *Receiver) audit(ctx context.Context) error {
	v := &s.inventory
	if time.Since(v.audited) < scrubInterval {
		return nil
	}
	v.audited = time.Now()
	select {
	case d := <-v.found:
		// Verify again, in case the file was replaced. If it is not in the inventory, the primary has no better copy.
		if _, counted := v.sizes[d.rel]; counted && s.Checks.verifyFile(ctx, s.Dir, d.rel) != nil {
			return s.Checks.report(d.rel, d.why)
		}
	default:
	}
	if err := s.scrubPages(scrubBytes); err != nil {
		return err
	}
	n := 0
	for rel, size := range v.sizes {
		switch info, err := os.Stat(filepath.Join(s.Dir, rel)); {
		case err != nil:
			return s.Checks.report(rel, err)
		case info.Size() != size:
			return s.Checks.report(rel, errors.New("its size has changed"))
		}
		if n++; n == auditFiles {
			break
		}
	}
	return nil
}

func (s *Receiver) scrubPages(limit int64) error {
	for rel, sums := range s.inventory.pages {
		f, err := os.Open(filepath.Join(s.Dir, rel))
		if err == nil {
			err = errors.Join(sums.scrub(f, limit), f.Close())
		}
		if err != nil {
			return s.Checks.report(rel, err)
		}
	}
	return nil
}

// lastScrubBytes is the number of bytes checked in each database when a stream ends.
const lastScrubBytes = 16 << 20

// lastScrub verifies database pages once more when the replication stream ends, because the standby may be about to
// take over.
func (s *Receiver) lastScrub() error {
	if s.Checks == nil || !s.betweenRounds { // in the middle of a round, the inventory is ahead of the files
		return nil
	}
	if _, err := redo(s.Dir); err != nil {
		return err
	}
	for _, sums := range s.inventory.pages {
		sums.next = 0
	}
	return s.scrubPages(lastScrubBytes)
}
