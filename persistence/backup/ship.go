package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/backup/internal/dirwatch"
)

// The replication stream is a sequence of records. Each is a line of JSON followed by Len bytes of payload. The
// records between two commits form one round.

// record is the JSON header of a record in the replication stream.
type record struct {
	File    string  `json:"file,omitempty"` // slash-separated, relative to the data directory
	Off     int64   `json:"off,omitempty"`  // the payload's offset in the file
	Len     int64   `json:"len,omitempty"`
	Size    int64   `json:"size,omitempty"` // the file's new total size
	Mode    uint32  `json:"mode,omitempty"`
	Changed int64   `json:"changed,omitempty"` // the modification time of a plain file, in ns
	Anew    bool    `json:"anew,omitempty"`    // part of a full copy of a database
	Pages   bool    `json:"pages,omitempty"`   // a changed page of a database
	Ahead   bool    `json:"ahead,omitempty"`   // a piece of a large file that spans several rounds
	Gone    bool    `json:"gone,omitempty"`
	Commit  *Commit `json:"commit,omitempty"`
	CRC     uint32  `json:"crc,omitempty"` // in the standby's log only: covers the payloads since the previous commit
}

// Commit ends a replication round and describes how current the standby's copy is.
type Commit struct {
	Position string    `json:"position"` // the copied journal reaches at least this position
	At       time.Time `json:"at"`       // by the clock of the control plane
	// Note is the argument of [Ship.Round]. It is not stored.
	Note string `json:"note,omitempty"`
}

// Stamp identifies a version of a plain file by its size and modification time.
type Stamp struct {
	File    string `json:"file"`
	Size    int64  `json:"size"`
	Changed int64  `json:"changed"`
}

// Ship replicates a data directory to a standby in rounds. A [Receiver] reads the stream.
type Ship struct {
	Dir      string
	Journal  string            // the journal's file name in Dir
	Without  []string          // as in [Config]
	Have     []Stamp           // the plain files that the standby already has
	Pages    map[string][]byte // the standby's [PageSums]; a database without an entry is sent in full
	Position func() string     // returns the journal's current position
	Every    time.Duration     // the interval between the rounds that [Ship.To] sends; 0 means half a second
	Note     string            // attached to each commit that To sends
	LogLimit int64             // the size in bytes at which a write-ahead log is reset; 0 means 32 MiB
	Now      func() time.Time  // nil means time.Now
	Flush    func() error      // flushes the writer; nil if it is unbuffered

	Checks  *Checks // if nil, the only damage detected is a page that changes on disk during the stream
	Suspect bool    // damage was seen earlier, so every database that differs is verified
	Replace bool    // the standby's history may have diverged, so the first round may shorten its job logs
	Staged  bool    // send results while they are uploaded; the caller must pass each to [Ship.Ahead] when it is complete

	w              *bufio.Writer
	have           map[string]Stamp  // the plain files that the standby has now
	tails          map[string]*tail  // the replication state of each database, by path
	watcher        *dirwatch.Watcher // if nil, each round lists the directory
	firstRoundDone bool              // until this is set, changed job logs are resent in full, in case a power cut damaged them
	scanned        bool              // the directory was listed once
	changed        map[string]bool   // files to examine; true means known to be written, even if size and mtime are unchanged
	walk           time.Duration     // how long the last listing took, if there is no watcher

	guard       guard
	background  sync.WaitGroup
	pace        pace
	staged      stagedFiles
	stagedBytes atomic.Int64
	backlog     atomic.Bool // the last round used its whole budget for large files

	mu     sync.Mutex
	ahead  []*transfer
	closed bool
}

// To writes the whole data directory to w, followed by each change, until ctx is done or w fails. It never blocks
// the directory's writers.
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

// Open prepares s for a caller that calls [Ship.Round] itself. The caller must call Close.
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

// Close releases the database snapshots and unblocks the callers waiting on [Ship.Ahead].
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
	for _, f := range s.staged.files {
		s.unfollow(f)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.ahead {
		t.end()
	}
	s.ahead, s.closed = nil, true
	return err
}

// Round sends every change made before the call, followed by a commit. It reads in the same order as a backup: the
// ledger, the journal, and then the files that the journal may reference.
func (s *Ship) Round(ctx context.Context, note string) error {
	now := s.Now().UTC()
	commit := Commit{Position: s.Position(), At: now, Note: note}
	gone, err := s.removed() // list deletions before reading the journal, so that the journal sent no longer references those files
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
		err = s.sendFiles(ctx, conf, gone)
	}
	if err == nil {
		err = s.sendLarge()
	}
	if err == nil {
		err = s.audit()
	}
	if err != nil {
		return err
	}
	s.firstRoundDone = true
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
