package backup

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/atomicfile"
	"github.com/entropy-fabric/entropy/persistence"
)

// The files of a standby beside those that it has a copy of. Their names begin with "standby.".
const (
	StandbyFile = "standby.json" // what it has; see State
	standbyLog  = "standby.log"  // changes that are whole, before they are in the databases
	anewSuffix  = ".anew"        // of a file that is being sent whole
)

// State is what a standby has.
type State struct {
	Whole bool `json:"whole"` // it has had everything once
	Commit
}

// Check says why the standby in a directory cannot take over; nil when it can.
func (s *State) Check(dir string) error {
	if s.Whole {
		return nil
	}
	return entropy.Errorf(entropy.CodeConflict, "the standby in %s has never completed a full copy", dir).WithHint("let entropy standby run until it reports its position, or restore a backup")
}

// ReadState returns what the standby in a directory has; nil when there is none.
func ReadState(dir string) (*State, error) {
	b, err := os.ReadFile(filepath.Join(dir, StandbyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	s := new(State)
	if err == nil {
		err = json.Unmarshal(b, s)
	}
	return s, err
}

// Stamps returns the plain files of a standby, so that they are not sent again.
func Stamps(dir string) (all []Stamp, err error) {
	err = filepath.WalkDir(dir+string(filepath.Separator), func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || strings.HasSuffix(name, ".db") || strings.HasSuffix(name, anewSuffix) {
			return err
		}
		rel, err := filepath.Rel(dir, name)
		if err != nil || strings.HasPrefix(rel, "standby.") || rel == persistence.LockFile {
			return err
		}
		if atomicfile.IsTemp(rel, StandbyFile) { // left by a crash, and no sign that the directory is in use
			return nil
		}
		info, err := e.Info()
		if err == nil {
			all = append(all, Stamp{filepath.ToSlash(rel), info.Size(), info.ModTime().UnixNano()})
		}
		return err
	})
	return all, err
}

// Receive keeps a copy of a data directory up to date with what is read from r, until it
// ends. Told is called with each commit that is on disk. Stopped at any moment, the
// directory is that of one commit.
func Receive(ctx context.Context, dir string, r io.Reader, told func(Commit)) (err error) {
	state, err := ReadState(dir)
	if err != nil {
		return err
	}
	s := &standby{dir: dir}
	if state != nil {
		s.state = *state
	}
	if err := s.redo(); err != nil {
		return err
	}
	if s.log, err = os.OpenFile(s.path(standbyLog), os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600); err != nil {
		return directory(dir).fault(err)
	}
	defer func() { err = errors.Join(err, s.log.Close()) }()
	if err := s.note(); err != nil {
		return err
	}
	in := bufio.NewReaderSize(r, 1<<20)
	for ctx.Err() == nil {
		rec, err := readRecord(in)
		if err != nil {
			return err
		}
		if rec.Commit == nil {
			if err := s.take(rec, in); err != nil {
				return directory(dir).fault(err)
			}
			continue
		}
		if err := s.commit(*rec.Commit); err != nil {
			return directory(dir).fault(err)
		}
		told(*rec.Commit)
	}
	return ctx.Err()
}

func readRecord(in *bufio.Reader) (r record, err error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return r, err
	}
	if err = json.Unmarshal(line, &r); err == nil && (r.File != "" && !filepath.IsLocal(filepath.FromSlash(r.File)) || r.Len < 0 || r.Len > filePiece || r.Off < 0) {
		err = errors.New("a file path or byte range is out of bounds")
	}
	if err != nil {
		return r, entropy.Errorf(entropy.CodeInvalid, "invalid data from the control plane: %v", err)
	}
	return r, nil
}

// standby is a copy that is kept up to date.
type standby struct {
	dir     string
	state   State
	log     *os.File
	dirty   bool     // the log has something
	anew    []string // databases that are being sent whole
	partial string   // the plain file that is being sent whole
	written bool     // files have come since the last commit
}

func (s *standby) path(name string) string { return filepath.Join(s.dir, filepath.FromSlash(name)) }

// take stores one record. Pages of databases wait in the log for their commit.
func (s *standby) take(r record, in io.Reader) error {
	switch {
	case r.Gone:
		if err := os.Remove(s.path(r.File)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	case r.Pages:
		b, err := json.Marshal(r)
		if err == nil {
			_, err = s.log.Write(append(b, '\n'))
		}
		if err == nil {
			_, err = io.CopyN(s.log, in, r.Len)
		}
		s.dirty = true
		return err
	}
	if r.Off == 0 {
		if s.partial = r.File; r.Anew {
			s.anew = append(s.anew, r.File)
		}
	}
	s.written = true
	path := s.path(r.File)
	if s.partial != r.File {
		return writePart(path, r, in) // output that has grown
	}
	// A file gets its name when it is whole, and a database with the commit.
	if err := writePart(path+anewSuffix, r, in); err != nil || r.Anew || r.Off+r.Len < r.Size {
		return err
	}
	s.partial = ""
	return os.Rename(path+anewSuffix, path)
}

// writePart writes a part of a file. The last part gives the file its size and its time.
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
	if err = errors.Join(err, f.Close()); err == nil && r.Changed > 0 && r.Off+r.Len == r.Size {
		at := time.Unix(0, r.Changed)
		err = os.Chtimes(path, at, at)
	}
	return err
}

// commit makes what came since the last one the standby's state.
func (s *standby) commit(c Commit) error {
	if s.written {
		if err := directory(s.dir).settle(context.Background()); err != nil {
			return err
		}
		for _, name := range s.anew {
			if err := os.Rename(s.path(name)+anewSuffix, s.path(name)); err != nil {
				return err
			}
			if err := persistence.SyncDir(filepath.Dir(s.path(name))); err != nil {
				return err
			}
		}
		s.anew, s.partial, s.written = nil, "", false
	}
	if s.dirty {
		b, err := json.Marshal(record{Commit: &c})
		if err != nil {
			return err
		}
		if _, err := s.log.Write(append(b, '\n')); err != nil {
			return err
		}
		if err := errors.Join(s.log.Sync(), s.redo()); err != nil {
			return err
		}
		if err := s.log.Truncate(0); err != nil {
			return err
		}
		if _, err := s.log.Seek(0, io.SeekStart); err != nil {
			return err
		}
		s.dirty = false
	}
	if s.state.Whole && c.Position == s.state.Position && c.FilesAt.Sub(s.state.FilesAt).Abs() < noteInterval {
		return nil
	}
	s.state = State{true, c}
	return s.note()
}

// noteInterval is how often a standby notes the time while nothing changes.
const noteInterval = 2 * time.Second

// note replaces the file with the state. A power cut leaves the old one or the new one.
func (s *standby) note() error {
	b, err := json.Marshal(s.state)
	if err != nil {
		return err
	}
	return directory(s.dir).fault(atomicfile.Write(s.path(StandbyFile), append(b, '\n'), 0o600))
}

// redo writes the pages of the log into the databases, if the log has a commit. Doing so
// twice does no harm.
func (s *standby) redo() error {
	f, err := os.Open(s.path(standbyLog))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it was only read
	whole := false
	if err := eachLogged(f, func(r record, _ io.Reader) error {
		whole = r.Commit != nil
		return nil
	}); err != nil || !whole {
		return err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	files := make(map[string]*os.File)
	err = eachLogged(f, func(r record, in io.Reader) error {
		if r.Commit != nil {
			return nil
		}
		to := files[r.File]
		if to == nil {
			var err error
			if to, err = os.OpenFile(s.path(r.File), os.O_WRONLY, 0); err != nil {
				return err
			}
			files[r.File] = to
		}
		if _, err := io.Copy(io.NewOffsetWriter(to, r.Off), in); err != nil {
			return err
		}
		return to.Truncate(r.Size)
	})
	for _, to := range files {
		err = errors.Join(err, to.Sync(), to.Close())
	}
	return err
}

// eachLogged calls f with the records of the log. One that was not written to its end ends
// it.
func eachLogged(log io.Reader, f func(record, io.Reader) error) error {
	in := bufio.NewReaderSize(log, 1<<20)
	for {
		r, err := readRecord(in)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		content := &io.LimitedReader{R: in, N: r.Len}
		if err := f(r, content); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, content); err != nil {
			return err
		}
		if content.N > 0 {
			return nil
		}
	}
}

// Settle makes a data directory of a standby, which is not being written any more, and
// returns what it has; nil when the directory is none.
func Settle(dir string) (*State, error) {
	state, err := ReadState(dir)
	if state == nil || err != nil {
		return nil, err
	}
	if err := state.Check(dir); err != nil {
		return nil, err
	}
	s := &standby{dir: dir}
	if err := s.redo(); err != nil {
		return nil, fmt.Errorf("write the last changes of the standby: %w", err)
	}
	for _, name := range []string{standbyLog, StandbyFile} {
		if err := os.Remove(s.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return state, persistence.SyncDir(dir)
}
