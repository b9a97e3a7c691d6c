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

// The standby's own files, whose names begin with "standby.", and the suffixes of its temporary files.
const (
	StandbyFile    = "standby.json" // holds the State
	standbyLog     = "standby.log"  // the redo log of pages not yet applied to the databases
	fullCopySuffix = ".anew"        // a file that is being received in full
	aheadSuffix    = ".ahead"       // a file that is being received over several rounds
)

// State is a standby's replication progress.
type State struct {
	Whole bool `json:"whole"` // the initial full copy is complete
	Commit
}

// Check returns an error if the standby in dir cannot take over.
func (s *State) Check(dir string) error {
	if err := datadir.CheckVolume(dir); err != nil {
		return err
	}
	if s.Whole {
		return checkDatabases(dir)
	}
	return entropy.Errorf(entropy.CodeConflict, "the standby in %s has never completed a full copy", dir).
		WithHint("let entropy standby run until it reports its position, or restore a backup")
}

// ReadState returns the state of the standby in dir, or nil if dir is not a standby's directory.
func ReadState(dir string) (*State, error) {
	s := new(State)
	found, err := atomicfile.ReadJSON(filepath.Join(dir, StandbyFile), s)
	if !found {
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	return s, err
}

// Stamps returns the size and modification time of each of a standby's files other than databases, so that the primary
// does not send those files again.
func Stamps(dir string) (all []Stamp, err error) {
	err = datadir.Walk(dir, func(rel string, e fs.DirEntry, err error) error {
		own := strings.HasPrefix(rel, "standby.") || rel == persistence.LockFile
		if own && e.IsDir() {
			return fs.SkipDir
		}
		if err != nil || own || !e.Type().IsRegular() || strings.HasSuffix(rel, ".db") || unfinished(rel) {
			return err
		}
		if atomicfile.IsTemp(rel, StandbyFile) { // a temporary file left by a crash does not mean that the directory is in use
			return nil
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // a temporary file was removed meanwhile
			return nil
		}
		if err == nil {
			all = append(all, Stamp{rel, info.Size(), info.ModTime().UnixNano()})
		}
		return err
	})
	return all, err
}

// unfinished reports whether a standby must discard a file: a partly received one, or a rollback journal sent by an
// earlier release.
func unfinished(name string) bool {
	return strings.HasSuffix(name, fullCopySuffix) || strings.HasSuffix(name, aheadSuffix) || strings.HasSuffix(name, ".db"+rollbackSuffix)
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

// Demote converts a data directory, which must not be in use, to a standby's copy. The position is that of its
// journal, or "" if it has no data yet. Demote is the inverse of [Settle].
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
		if _, err := os.Stat(path + "-wal"); err == nil { // SQLite removes the WAL when the last connection closes
			return fmt.Errorf("%s is still open in another program", path)
		}
		return persistence.SyncDir(filepath.Dir(path))
	}); err != nil {
		return err
	}
	if err := listDatabases(dir, make(map[string]bool), nil); err != nil {
		return err
	}
	return writeState(dir, State{Whole: position != "", Position: position})
}

// rejected reports whether a database is missing, or so damaged that SQLite rejects it.
func rejected(err error) bool {
	e, ok := errors.AsType[sqlite3.Error](err)
	return errors.Is(err, fs.ErrNotExist) || ok && e.Code != sqlite3.ErrFull && e.Code != sqlite3.ErrBusy && e.SystemErrno == 0
}

// Settle converts a standby's copy to a regular data directory and returns its final state, or nil if dir is not a
// standby's directory. The standby must have stopped receiving.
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
	keepUnfinished(dir)
	for _, name := range []string{standbyDatabases, standbyLog, StandbyFile} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return state, persistence.SyncDir(dir)
}
