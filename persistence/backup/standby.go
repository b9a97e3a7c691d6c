package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

// The files of a standby beside those that it has a copy of. Their names begin with "standby.".
const (
	StandbyFile = "standby.json" // what it has; see State
	standbyLog  = "standby.log"  // changes that are whole, before they are in the databases
	anewSuffix  = ".anew"        // of a file that is being sent whole
	aheadSuffix = ".ahead"       // of one that is being sent over several rounds
)

// State is what a standby has.
type State struct {
	Whole bool `json:"whole"` // it has had everything once
	Commit
}

// Check says why the standby in a directory cannot take over; nil when it can.
func (s *State) Check(dir string) error {
	if s.Whole {
		return checkDatabases(dir)
	}
	return entropy.Errorf(entropy.CodeConflict, "the standby in %s has never completed a full copy", dir).
		WithHint("let entropy standby run until it reports its position, or restore a backup")
}

// ReadState returns what the standby in a directory has; nil when there is none.
func ReadState(dir string) (*State, error) {
	s := new(State)
	found, err := atomicfile.ReadJSON(filepath.Join(dir, StandbyFile), s)
	if !found {
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	return s, err
}

// Stamps returns the plain files of a standby, so that they are not sent again.
func Stamps(dir string) (all []Stamp, err error) {
	err = datadir.Walk(dir, func(rel string, e fs.DirEntry, err error) error {
		own := strings.HasPrefix(rel, "standby.") || rel == persistence.LockFile
		if own && e.IsDir() {
			return fs.SkipDir
		}
		if err != nil || own || !e.Type().IsRegular() || strings.HasSuffix(rel, ".db") || unfinished(rel) {
			return err
		}
		if atomicfile.IsTemp(rel, StandbyFile) { // left by a crash, and no sign that the directory is in use
			return nil
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // a temporary file
			return nil
		}
		if err == nil {
			all = append(all, Stamp{rel, info.Size(), info.ModTime().UnixNano()})
		}
		return err
	})
	return all, err
}

// unfinished reports whether a standby must discard a file. Earlier releases sent rollback journals.
func unfinished(name string) bool {
	return strings.HasSuffix(name, anewSuffix) || strings.HasSuffix(name, aheadSuffix) || strings.HasSuffix(name, ".db"+rollbackSuffix)
}

// writeState replaces the state file. A power cut leaves the old one or the new one.
func writeState(dir string, s State) error {
	s.Note = ""
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return directory(dir).fault(atomicfile.Write(filepath.Join(dir, StandbyFile), append(b, '\n'), 0o600))
}

// Demote makes a standby of a data directory that nobody has open, and whose journal is at a
// position; "" if it has no copy yet. It undoes [Settle].
func Demote(ctx context.Context, dir, position string) error {
	if err := eachFile(dir, ".db-wal", func(rel string) error {
		path := filepath.Join(dir, strings.TrimSuffix(rel, "-wal"))
		_, err := os.Stat(path)
		if err == nil {
			err = checkpoint(ctx, path, "TRUNCATE")
		}
		if rejected(err) && ctx.Err() == nil { // SQLite must never apply this log to the repaired database
			if err = os.Rename(path+"-wal", path+".unapplied-wal"); errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
		if err != nil {
			return fmt.Errorf("checkpoint %s: %w", path, err)
		}
		if _, err := os.Stat(path + "-wal"); err == nil { // the last connection removes it
			return fmt.Errorf("%s is still open in another program", path)
		}
		return persistence.SyncDir(filepath.Dir(path))
	}); err != nil {
		return err
	}
	if err := listDatabases(dir, make(map[string]bool), nil); err != nil {
		return err
	}
	return writeState(dir, State{Whole: position != "", Commit: Commit{Position: position}})
}

// rejected reports whether a database is missing, or so damaged that SQLite rejects it.
func rejected(err error) bool {
	e, ok := errors.AsType[sqlite3.Error](err)
	return errors.Is(err, fs.ErrNotExist) || ok && e.Code != sqlite3.ErrFull && e.Code != sqlite3.ErrBusy && e.SystemErrno == 0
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
	if state, err = Recover(dir); err != nil {
		return nil, fmt.Errorf("write the last changes of the standby: %w", err)
	}
	for _, name := range []string{standbyDatabases, standbyLog, StandbyFile} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return state, persistence.SyncDir(dir)
}
