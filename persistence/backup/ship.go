package backup

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A standby is sent records: a line of JSON each, followed by as many bytes as it says.
// What comes between two commits belongs together.

// record is such a line.
type record struct {
	File    string  `json:"file,omitempty"` // below the data directory, with slashes
	Off     int64   `json:"off,omitempty"`  // where the bytes go
	Len     int64   `json:"len,omitempty"`
	Size    int64   `json:"size,omitempty"` // of the file after that
	Mode    uint32  `json:"mode,omitempty"`
	Changed int64   `json:"changed,omitempty"` // the modification time of a plain file, in ns
	Anew    bool    `json:"anew,omitempty"`    // of a database: all of it follows
	Pages   bool    `json:"pages,omitempty"`   // of a database: some of it follows
	Gone    bool    `json:"gone,omitempty"`
	Commit  *Commit `json:"commit,omitempty"`
}

// Commit says what a standby has.
type Commit struct {
	Position string    `json:"position"` // at least all up to there
	At       time.Time `json:"at"`       // by the clock of the control plane
	// FilesAt is the same for the files that the journal names. It is before At where there
	// are too many to look through for each commit.
	FilesAt time.Time `json:"files_at,omitzero"`
}

// Stamp is how a plain file is known again.
type Stamp struct {
	File    string `json:"file"`
	Size    int64  `json:"size"`
	Changed int64  `json:"changed"`
}

// Ship says what a standby is sent, and when.
type Ship struct {
	Dir      string
	Journal  string           // the name of the journal in it
	Without  []string         // as in [Config]
	Have     []Stamp          // what the standby has already
	Position func() string    // of the journal, now
	Every    time.Duration    // between two looks at the databases; 0 means half a second
	LogLimit int64            // of a write-ahead log, in bytes, after which it may begin anew; 0 means 32 MiB
	Files    time.Duration    // between two looks at the files while the journal rests; 0 means 10 s
	Now      func() time.Time // nil means time.Now
	Flush    func() error     // sends what was written
	have     map[string]Stamp // what it has now
	tails    map[string]*tail // by path
	w        *bufio.Writer
	last     Commit
	lookedAt string    // the journal's position at the last look at the files
	mayLook  time.Time // from when the files may be looked at again
}

// To writes the whole data directory, and then each change, until ctx ends or w fails. Who
// works on the directory never waits for it.
func (s *Ship) To(ctx context.Context, w io.Writer) (err error) {
	if s.Every == 0 {
		s.Every = time.Second / 2
	}
	if s.Files == 0 {
		s.Files = 10 * time.Second
	}
	if s.LogLimit == 0 {
		s.LogLimit = 32 << 20
	}
	if s.Now == nil {
		s.Now = time.Now
	}
	s.w, s.have, s.tails = bufio.NewWriterSize(w, 1<<16), make(map[string]Stamp), make(map[string]*tail)
	for _, h := range s.Have {
		s.have[h.File] = h
	}
	defer func() {
		for _, d := range s.tails {
			err = errors.Join(err, d.close())
		}
	}()
	for {
		commit, err := s.round(ctx)
		if err != nil {
			return err
		}
		if err := errors.Join(s.write(record{Commit: &commit}, nil), s.w.Flush(), s.Flush()); err != nil {
			return err
		}
		t := time.NewTimer(s.Every)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return ctx.Err()
		}
	}
}

// round sends the changes of one commit, in the order of a backup: the ledger, the journal,
// and then the files that the journal names.
func (s *Ship) round(ctx context.Context) (Commit, error) {
	conf := &Config{Dir: s.Dir, Journal: s.Journal, Without: s.Without}
	databases, err := conf.mainFiles()
	if err != nil {
		return s.last, err
	}
	if t := s.tails[s.Journal]; t != nil && t.rests(s.Now()) {
		return s.last, nil // the ledger must not get ahead of the journal
	}
	s.last.Position, s.last.At = s.Position(), s.Now().UTC()
	for _, rel := range databases {
		if err := s.database(ctx, rel); err != nil {
			return s.last, err
		}
	}
	due := s.mayLook
	if s.Position() == s.lookedAt {
		s.last.FilesAt, due = s.last.At, due.Add(s.Files)
	}
	if time.Now().Before(due) {
		return s.last, nil
	}
	s.lookedAt, s.last.FilesAt = s.last.Position, s.last.At
	return s.last, s.others(ctx, conf)
}

func (s *Ship) write(r record, content []byte) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	_, err = s.w.Write(append(b, '\n'))
	if err == nil {
		_, err = s.w.Write(content)
	}
	return err
}

// others sends the changes of all but the main files. Looking for changes takes a tenth of
// the time at most; sending them does not count.
func (s *Ship) others(ctx context.Context, conf *Config) error {
	began := time.Now()
	files, err := conf.otherFiles()
	if err != nil {
		return err
	}
	gone := maps.Clone(s.have)
	files = slices.DeleteFunc(files, func(rel string) bool {
		delete(gone, rel)
		info, err := os.Stat(filepath.Join(s.Dir, rel))
		return err == nil && s.have[rel] == Stamp{rel, info.Size(), info.ModTime().UnixNano()}
	})
	s.mayLook = began.Add(10 * time.Since(began))
	for _, rel := range files {
		send := s.file
		if is, err := isDatabase(filepath.Join(s.Dir, rel)); err != nil {
			return err
		} else if is {
			send = s.database
		}
		if err := send(ctx, rel); err != nil {
			return err
		}
	}
	for name := range gone {
		delete(s.have, name)
		if err := s.write(record{File: name, Gone: true}, nil); err != nil {
			return err
		}
	}
	return nil
}

// file sends what of a file the standby lacks: output only grows, others are sent whole.
func (s *Ship) file(ctx context.Context, rel string) error {
	f, err := os.Open(filepath.Join(s.Dir, rel))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it has gone meanwhile
	}
	if err != nil {
		return unreadable(err)
	}
	defer f.Close() //nolint:errcheck // it was only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	now := Stamp{filepath.ToSlash(rel), info.Size(), info.ModTime().UnixNano()}
	old, there := s.have[now.File]
	r := record{File: now.File, Size: now.Size, Mode: uint32(info.Mode().Perm()), Changed: now.Changed}
	if strings.HasPrefix(now.File, "store/log/") && there && old.Size < now.Size {
		r.Off = old.Size
	}
	buf := make([]byte, min(databasePiece, max(1, now.Size-r.Off)))
	for first := true; first || r.Off < now.Size; first = false {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := f.ReadAt(buf[:min(int64(len(buf)), now.Size-r.Off)], r.Off)
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read %s: %w", rel, err)
		}
		if n == 0 && r.Off < now.Size {
			return nil // it was cut meanwhile, and is sent at the next look
		}
		r.Len = int64(n)
		if err := s.write(r, buf[:n]); err != nil {
			return err
		}
		r.Off += int64(n)
	}
	s.have[now.File] = now
	return nil
}

// tail is a database that a standby has.
type tail struct {
	*database          // the moment that was sent; nil while its log may begin anew
	sums      []uint64 // of the pages, as they were sent
	again     time.Time
}

// rests reports whether the log of the database is given time to begin anew.
func (t *tail) rests(now time.Time) bool { return t.database == nil && now.Before(t.again) }

func (t *tail) close() error {
	if t.database == nil {
		return nil
	}
	return t.database.close()
}

// database sends all of a database, or what has changed in it since the last time.
func (s *Ship) database(ctx context.Context, rel string) error {
	path, name := filepath.Join(s.Dir, rel), filepath.ToSlash(rel)
	t := s.tails[rel]
	switch {
	case t == nil:
		t = new(tail)
		s.tails[rel] = t
		return s.compare(ctx, t, path, record{File: name, Mode: 0o600, Anew: true})
	case t.rests(s.Now()):
		return nil
	case t.database == nil:
		return s.compare(ctx, t, path, record{File: name, Pages: true})
	case !t.moved(path):
		return nil
	}
	if err := s.changes(ctx, t, path, name); err != nil || t.end < s.LogLimit {
		return err
	}
	// As long as somebody reads, the write-ahead log cannot begin anew, and grows.
	err := t.close()
	t.database, t.again = nil, s.Now().Add(4*s.Every)
	return err
}

// compare reads the whole database and sends the pages that are not as they were sent.
func (s *Ship) compare(ctx context.Context, t *tail, path string, r record) (err error) {
	if t.database, err = openDatabase(ctx, path); err != nil {
		return err
	}
	r.Size = t.size
	t.shorten()
	buf := make([]byte, databasePiece)
	for off := int64(0); off < t.size; off += int64(len(buf)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := t.ReadAt(buf, off)
		if err != nil {
			return err
		}
		for at := int64(0); at < int64(n); at += t.page {
			if t.note((off+at)/t.page, buf[at:at+t.page]) && r.Pages {
				r.Off, r.Len = off+at, t.page
				if err := s.write(r, buf[at:at+t.page]); err != nil {
					return err
				}
			}
		}
		if r.Anew {
			r.Off, r.Len = off, int64(n)
			if err := s.write(r, buf[:n]); err != nil {
				return err
			}
		}
	}
	return nil
}

// shorten forgets pages behind the end: the standby has them no more.
func (t *tail) shorten() { t.sums = t.sums[:min(int64(len(t.sums)), t.size/t.page)] }

// note remembers a page as it is sent, and reports whether it has changed.
func (t *tail) note(no int64, page []byte) bool {
	for int64(len(t.sums)) <= no {
		t.sums = append(t.sums, 0)
	}
	sum := maphash.Bytes(seed, page)
	changed := t.sums[no] != sum
	t.sums[no] = sum
	return changed
}

var seed = maphash.MakeSeed()

// changes sends the pages that were committed since the last time.
func (s *Ship) changes(ctx context.Context, t *tail, path, name string) error {
	before := t.database
	d, err := openAfter(ctx, path, before)
	if err != nil {
		return err
	}
	t.database, d.after = d, nil
	t.shorten()
	page := make([]byte, d.page)
	for _, no := range slices.Sorted(maps.Keys(d.pages)) {
		if _, err = d.wal.ReadAt(page, d.pages[no]); err != nil {
			break
		}
		t.note(int64(no-1), page)
		if err = s.write(record{File: name, Off: int64(no-1) * d.page, Len: d.page, Size: d.size, Pages: true}, page); err != nil {
			break
		}
	}
	if err == nil {
		var anew bool
		if anew, err = d.begunAnew(); anew {
			err = errors.New("the write-ahead log was reset while it was being read")
		}
	}
	return errors.Join(err, before.close())
}
