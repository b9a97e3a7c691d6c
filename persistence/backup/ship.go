package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/backup/internal/dirwatch"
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
	Ahead   bool    `json:"ahead,omitempty"`   // a piece of a large file that spans several rounds
	Gone    bool    `json:"gone,omitempty"`
	Commit  *Commit `json:"commit,omitempty"`
	CRC     uint32  `json:"crc,omitempty"` // in the standby's log: of the bytes since the previous commit
}

// Commit says what a standby has.
type Commit struct {
	Position string    `json:"position"` // at least all up to there
	At       time.Time `json:"at"`       // by the clock of the control plane
	// FilesAt equals At. Earlier releases sent files later than the journal that names them.
	FilesAt time.Time `json:"files_at,omitzero"`
	// Note is the argument of [Ship.Round]. It is not stored.
	Note string `json:"note,omitempty"`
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
	Journal  string            // the name of the journal in it
	Without  []string          // as in [Config]
	Have     []Stamp           // what the standby has already
	Pages    map[string][]byte // of the standby's databases, from [PageSums]; those it lacks are sent whole
	Position func() string     // of the journal, now
	Every    time.Duration     // between two rounds of To; 0 means half a second
	Note     string            // for the commits of To
	LogLimit int64             // of a write-ahead log, in bytes, after which it is reset; 0 means 32 MiB
	// Files is ignored.
	//
	// Deprecated: Every round includes the files that its journal names.
	Files time.Duration
	Now   func() time.Time // nil means time.Now
	Flush func() error     // sends what was written; nil if the writer has no buffer

	Checks  *Checks // nil: only pages that change on disk during the stream are noticed
	Suspect bool    // damage was seen earlier, so every database that differs is verified
	Replace bool    // the standby may have the end of another history, so the first round may shorten its logs

	w       *bufio.Writer
	have    map[string]Stamp  // the plain files that the standby has now
	tails   map[string]*tail  // by path
	watcher *dirwatch.Watcher // nil: each round lists the directory
	resumed bool              // the first round is over: a power cut may have damaged the output that the standby had before
	scanned bool              // the directory was listed once
	changed map[string]bool   // files to look at; true: written, whatever their stamp says
	walk    time.Duration     // how long the last listing took, if there is no watcher

	guard      guard
	background sync.WaitGroup
	pace       pace

	mu     sync.Mutex
	ahead  []*transfer
	closed bool
}

// To writes the whole data directory, and then each change, until ctx ends or w fails. Who
// works on the directory never waits for it.
func (s *Ship) To(ctx context.Context, w io.Writer) (err error) {
	s.Open(w)
	defer func() { err = errors.Join(err, s.Close()) }()
	for {
		if err := s.Round(ctx, s.Note); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, max(s.Every, 9*s.walk)); err != nil {
			return err
		}
	}
}

// Open prepares for a caller that paces the rounds itself. It must call Close.
func (s *Ship) Open(w io.Writer) {
	s.Every = cmp.Or(s.Every, time.Second/2)
	if s.LogLimit == 0 {
		s.LogLimit = 32 << 20
	}
	if s.Now == nil {
		s.Now = time.Now
	}
	s.w, s.have, s.tails, s.changed = bufio.NewWriterSize(w, 1<<16), make(map[string]Stamp), make(map[string]*tail), make(map[string]bool)
	for _, h := range s.Have {
		if !s.withoutParents(h.File) {
			s.have[h.File] = h
		}
	}
	s.startGuard()
}

// Close releases the databases, and the callers of Ahead.
func (s *Ship) Close() (err error) {
	if s.guard.stop != nil {
		s.guard.stop()
		s.background.Wait()
	}
	for _, t := range s.tails {
		err = errors.Join(err, t.close())
	}
	if s.watcher != nil {
		err = errors.Join(err, s.watcher.Close())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.ahead {
		t.end()
	}
	s.ahead, s.closed = nil, true
	return err
}

// Round sends every change made before the call, and a commit. It reads in the order of a
// backup: the ledger, the journal, and then the files that the journal may name.
func (s *Ship) Round(ctx context.Context, note string) error {
	now := s.Now().UTC()
	commit := Commit{Position: s.Position(), At: now, FilesAt: now, Note: note}
	gone, err := s.removed() // first: the journal of this round no longer names them
	if err != nil {
		return err
	}
	conf := &Config{Dir: s.Dir, Journal: s.Journal, Without: s.Without}
	databases, err := conf.mainFiles()
	for _, rel := range databases {
		if err == nil {
			err = s.database(ctx, rel)
		}
	}
	if err == nil {
		gone, err = s.confirmRemovals(ctx, gone)
	}
	if err == nil {
		err = s.files(ctx, conf, gone)
	}
	if err == nil {
		err = s.sendAhead()
	}
	if err == nil {
		err = s.audit()
	}
	if err != nil {
		return err
	}
	s.resumed = true
	if err := s.write(record{Commit: &commit}, nil); err != nil {
		return err
	}
	return s.flush()
}

func (s *Ship) flush() error {
	if err := s.w.Flush(); err != nil || s.Flush == nil {
		return err
	}
	return s.Flush()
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
