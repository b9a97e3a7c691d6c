package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/files/floor"
)

// Receiver applies a replication stream to the copy of a data directory in Dir. Whenever it is interrupted, the directory is
// consistent as of one commit. An error from a callback stops it.
type Receiver struct {
	Dir    string
	Accept func(Commit) error // called before a commit is stored; may be nil
	Stored func(Commit) error // called once a commit is durable
	// Lazy leaves commits in the standby's redo log for up to a second before it applies them to the databases, which
	// saves most fsyncs. [Recover] and [Settle] apply whatever is left in the log.
	Lazy bool
	// Checks, if set, makes the receiver audit its copy and stop when it finds damage. Have and Pages must then be those
	// that the [Ship] was given.
	Checks *Checks
	Have   []Stamp
	Pages  map[string][]byte

	room          *floor.Guard
	inventory     inventory
	betweenRounds bool // the last record was a commit
	state         State
	noted         time.Time // when the state file was last written
	log           *pageLog
	partial       string            // the plain file that is being sent whole
	whole         map[string]string // received files awaiting their rename: final path to temporary path
	newDatabases  map[string]string // the same for databases, which are renamed at commit
	grown         map[string]record // files that were appended to
	gone          []string
	databases     map[string]bool // see standbyDatabases; nil before the first commit
	waiting       int64           // the total size of the files awaiting their rename
}

// From reads and stores replication records until r ends or ctx is done.
func (s *Receiver) From(ctx context.Context, r io.Reader) (err error) {
	state, err := Recover(s.Dir)
	if err != nil {
		return err
	}
	if state != nil {
		s.state = *state
	}
	s.whole, s.newDatabases, s.grown = make(map[string]string), make(map[string]string), make(map[string]record)
	s.room = &floor.Guard{Measure: s.measure}
	if s.log, err = createLog(s.Dir); err != nil {
		return directory(s.Dir).fault(err)
	}
	defer func() {
		_ = s.flushFiles() // best effort: this only avoids sending the files again
		err = errors.Join(err, s.log.file.Close())
	}()
	if err := errors.Join(s.removeUnfinished(), writeState(s.Dir, s.state)); err != nil {
		return err
	}
	if s.takeInventory(); s.Checks != nil {
		scrubbing, stop := context.WithCancel(ctx)
		defer stop()
		go s.Checks.scrubFiles(scrubbing, s.Dir, s.inventory.found)
	}
	in := bufio.NewReaderSize(r, 1<<20)
	for ctx.Err() == nil {
		rec, err := readRecord(in)
		if err != nil {
			return cmp.Or(s.lastScrub(), err)
		}
		if s.betweenRounds = rec.Commit != nil; !s.betweenRounds {
			err = s.storeRecord(rec, in)
		} else {
			err = s.commit(ctx, *rec.Commit)
		}
		if err != nil {
			return directory(s.Dir).fault(err)
		}
	}
	return ctx.Err()
}

func readRecord(in *bufio.Reader) (r record, err error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return r, err
	}
	if err = json.Unmarshal(line, &r); err == nil &&
		(r.File != "" && !filepath.IsLocal(filepath.FromSlash(r.File)) || r.Len < 0 || r.Len > filePiece || r.Off < 0) {
		err = errors.New("a file path or byte range is out of bounds")
	}
	if err != nil {
		return r, entropy.Errorf(entropy.CodeInvalid, "invalid data from the control plane: %v", err)
	}
	return r, nil
}

func (s *Receiver) removeUnfinished() error {
	return datadir.Walk(s.Dir, func(rel string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && unfinished(rel) {
			return os.Remove(filepath.Join(s.Dir, rel))
		}
		return nil // skip unreadable directories
	})
}

// Received files are renamed before the commit once they reach these limits, so that an initial copy can resume.
const (
	maxWaitingFiles = 4096
	maxWaitingBytes = 256 << 20
)

// storeRecord stores one record. Except for appends, its data becomes visible only after it is flushed.
func (s *Receiver) storeRecord(r record, in io.Reader) (err error) {
	if err := s.admit(r); err != nil {
		return err
	}
	if in, err = s.track(r, in); err != nil {
		return err
	}
	path := filepath.Join(s.Dir, filepath.FromSlash(r.File))
	if r.Off == 0 && !r.Pages && !r.Ahead {
		s.partial = r.File
	}
	temp := path + fullCopySuffix
	switch {
	case r.Gone:
		s.gone = append(s.gone, path)
		return nil
	case r.Pages:
		return s.log.add(r, in)
	case r.Ahead:
		temp = path + aheadSuffix
	case s.partial != r.File:
		s.grown[path] = r
		return writePart(path, r, in)
	}
	if err := writePart(temp, r, in); err != nil || r.Off+r.Len < r.Size {
		return err
	}
	s.gone = slices.DeleteFunc(s.gone, func(gone string) bool { return gone == path }) // the file was recreated
	if s.partial = ""; r.Anew {
		s.newDatabases[path] = temp
		return nil
	}
	s.whole[path], s.waiting = temp, s.waiting+r.Size
	if err := setTime(temp, r); err != nil || len(s.whole) < maxWaitingFiles && s.waiting < maxWaitingBytes {
		return err
	}
	return s.flushFiles()
}

// writePart writes one piece of a file, and truncates the file to its size after the last piece.
func writePart(path string, r record, in io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, fs.FileMode(r.Mode).Perm()|0o200)
	if err != nil {
		return err
	}
	_, err = io.CopyN(io.NewOffsetWriter(f, r.Off), in, r.Len)
	if err == nil && r.Off+r.Len == r.Size {
		err = f.Truncate(r.Size)
	}
	if err == nil && r.Ahead { // otherwise the last round would have to sync the whole file
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func setTime(path string, r record) error {
	if r.Changed == 0 {
		return nil
	}
	return os.Chtimes(path, time.Unix(0, r.Changed), time.Unix(0, r.Changed))
}

// flushFiles makes the plain files durable.
func (s *Receiver) flushFiles() error {
	if err := s.publish(s.whole, slices.Collect(maps.Keys(s.grown))); err != nil {
		return err
	}
	for path, r := range s.grown {
		if err := setTime(path, r); err != nil {
			return err
		}
	}
	clear(s.grown)
	s.waiting = 0
	return nil
}

// publish durably renames temporary files into place; temps maps each final path to its temporary path. It first syncs
// the temporary files and the additional paths listed in others.
func (s *Receiver) publish(temps map[string]string, others []string) error {
	if err := s.sync(slices.AppendSeq(others, maps.Values(temps))); err != nil {
		return err
	}
	dirs := make(map[string]bool)
	for path, temp := range temps {
		if err := os.Rename(temp, path); err != nil {
			return err
		}
		delete(temps, path)
		for dir := path; dir != filepath.Clean(s.Dir) && dir != filepath.Dir(dir); { // the parent directories may be new
			dir = filepath.Dir(dir)
			dirs[dir] = true
		}
	}
	return s.sync(slices.Collect(maps.Keys(dirs)))
}

// sync fsyncs the paths concurrently. If there are many, it syncs their file systems instead.
func (s *Receiver) sync(paths []string) error {
	if len(paths) > 64 {
		err := directory(s.Dir).settle(context.Background())
		for _, rel := range datadir.Folders {
			folder := filepath.Join(s.Dir, rel)
			if _, missing := os.Stat(folder); missing == nil && !sameDisk(folder, filepath.Dir(folder)) {
				err = cmp.Or(err, directory(folder).settle(context.Background()))
			}
		}
		return err
	}
	errs := make([]error, len(paths))
	var all sync.WaitGroup
	for i, path := range paths {
		all.Go(func() {
			f, err := os.Open(path)
			if errs[i] = err; err == nil {
				errs[i] = errors.Join(f.Sync(), f.Close())
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// noteInterval is how often an idle standby updates the time in its state file.
const noteInterval = 2 * time.Second

// lazyBytes limits the size of the redo log when Receiver.Lazy is set, and thus the pause needed to apply the log.
const lazyBytes = 8 << 20

// commit makes everything received since the previous commit durable: first files, then databases, then deletions.
func (s *Receiver) commit(ctx context.Context, c Commit) error {
	if s.Accept != nil {
		if err := s.Accept(c); err != nil {
			return err
		}
	}
	replaced := len(s.newDatabases) > 0 || slices.ContainsFunc(s.gone, func(path string) bool { return filepath.Ext(path) == ".db" })
	if err := s.flushFiles(); err != nil {
		return err
	}
	_ = datadir.NoteVolume(s.Dir) // the next commit tries again
	if err := datadir.CheckVolume(s.Dir); err != nil {
		return err
	}
	if err := s.log.commit(c); err != nil {
		return err
	}
	if !s.Lazy || !s.state.Whole || replaced {
		if err := s.apply(c); err != nil {
			return err
		}
	}
	if s.databases == nil || replaced {
		if err := s.noteDatabases(); err != nil {
			return err
		}
	}
	if err := s.deleteGone(); err != nil {
		return err
	}
	if err := s.Stored(c); err != nil {
		return err
	}
	if s.log.size > lazyBytes || time.Since(s.noted) > time.Second {
		if err := s.apply(c); err != nil {
			return err
		}
	}
	if s.log.size > 0 {
		return nil
	}
	return s.audit(ctx)
}

// apply replays the redo log into the databases and updates the state file.
func (s *Receiver) apply(c Commit) error {
	logged := s.log.size > 0
	if logged {
		switch last, err := redo(s.Dir); {
		case err != nil:
			return err
		case last == nil || !last.At.Equal(s.log.last):
			return s.Checks.report(standbyLog, errors.New("it lacks a commit"))
		}
	}
	if len(s.newDatabases) > 0 { // the old log must never be applied to a replaced database
		if err := errors.Join(s.log.reset(), s.publish(s.newDatabases, nil)); err != nil {
			return err
		}
	}
	if s.state.Whole && !logged && c.Position == s.state.Position && time.Since(s.noted) < noteInterval {
		return nil
	}
	s.state, s.noted = State{true, c}, time.Now()
	if err := writeState(s.Dir, s.state); err != nil {
		return err
	}
	return s.log.reset()
}

// noteDatabases updates the on-disk list of the databases that the standby needs in order to take over. A database that
// disappears locally during replication stays on the list, so that its loss is detected.
func (s *Receiver) noteDatabases() error {
	if s.databases == nil {
		s.databases = make(map[string]bool)
		for rel := range s.Pages {
			s.databases[rel] = true
		}
	}
	return listDatabases(s.Dir, s.databases, s.gone)
}

func (s *Receiver) deleteGone() error {
	dirs := make(map[string]bool)
	for _, path := range s.gone {
		if err := os.Remove(path); err == nil {
			dirs[filepath.Dir(path)] = true
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	s.gone = nil
	return s.sync(slices.Collect(maps.Keys(dirs)))
}
