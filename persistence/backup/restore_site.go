package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/atomicfile"
	"github.com/entropy-fabric/entropy/persistence"
)

// During a restore the journal's file holds placeholder, which no release opens as a database.
// The last step renames the real journal over it.
const (
	journalFile   = "journal.db"
	stagedJournal = journalFile + ".restoring"
	placeholder   = "entropy restore has not finished in this directory. Run it again.\n"
	lostAndFound  = "lost+found" // at the top of every ext4 file system
)

// CheckRestored returns an error if a restore into dir has started and not finished.
func CheckRestored(dir string) error {
	if !unfinished(dir) {
		return nil
	}
	return entropy.Errorf(entropy.CodeConflict, "the restore into %s has not finished", dir).
		WithHint("run it again: entropy restore LOCATION --data %s", dir)
}

func unfinished(dir string) bool {
	path := filepath.Join(dir, journalFile)
	// Check the size first: closing a real journal would drop this process's SQLite locks on it.
	if info, err := os.Stat(path); err != nil || info.Size() != int64(len(placeholder)) {
		return false
	}
	b, err := os.ReadFile(path)
	return err == nil && string(b) == placeholder
}

// site is the locked directory that a restore writes into.
type site struct {
	lock *persistence.Dir
	made bool // by this restore
}

// openSite locks a directory, puts the placeholder in it and removes what an unfinished
// restore left there.
func openSite(dir string) (*site, error) {
	_, err := os.Stat(dir)
	s := &site{made: errors.Is(err, fs.ErrNotExist)}
	if err := checkVacant(dir); err != nil { // before the lock file is created among other files
		return nil, err
	}
	if s.lock, err = persistence.OpenDir(dir); err != nil {
		return nil, err
	}
	if err = checkVacant(dir); err == nil { // another restore may have finished meanwhile
		err = s.fault(s.clear())
	}
	if err == nil {
		err = s.fault(atomicfile.Write(s.lock.Join(journalFile), []byte(placeholder), 0o600))
	}
	if err != nil {
		return nil, errors.Join(err, s.lock.Close())
	}
	return s, nil
}

// checkVacant refuses a directory with files that a restore must not remove.
func checkVacant(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || unfinished(dir) {
		return nil
	}
	for _, e := range entries {
		if name := e.Name(); name != lostAndFound && name != persistence.LockFile && !atomicfile.IsTemp(name, journalFile) {
			return entropy.Errorf(entropy.CodeConflict, "%s is not empty", dir).WithHint("restore into a new directory, or move the old one aside; do not delete it yet")
		}
	}
	return err
}

// path returns where a file of the backup is written.
func (s *site) path(name string) string {
	if name = filepath.Clean(filepath.FromSlash(name)); name == journalFile {
		name = stagedJournal
	}
	return s.lock.Join(name)
}

// clear removes the restored files and keeps the placeholder.
func (s *site) clear() error {
	entries, err := os.ReadDir(s.lock.Path())
	for _, e := range entries {
		if name := e.Name(); name != lostAndFound && name != persistence.LockFile && name != journalFile {
			err = errors.Join(err, os.RemoveAll(s.lock.Join(name)))
		}
	}
	return err
}

// commit makes the files durable, and then lets a control plane start on them.
func (s *site) commit(ctx context.Context) error {
	// SQLite may have left these beside the journal.
	for _, suffix := range []string{"-wal", "-shm"} {
		if err := os.Rename(s.lock.Join(stagedJournal+suffix), s.lock.Join(journalFile+suffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return s.fault(err)
		}
	}
	if err := directory(s.lock.Path()).settle(ctx); err != nil {
		return err
	}
	err := os.Rename(s.lock.Join(stagedJournal), s.lock.Join(journalFile))
	if errors.Is(err, fs.ErrNotExist) { // the journal has another name: see Config.Journal
		err = os.Remove(s.lock.Join(journalFile))
	}
	if err != nil {
		return s.fault(err)
	}
	return atomicfile.SyncDir(s.lock.Path())
}

// close unlocks the directory. Unless keep is set, it first removes what the restore wrote.
func (s *site) close(keep bool) (err error) {
	if !keep {
		if err = s.clear(); err == nil { // the placeholder goes last
			err = errors.Join(os.Remove(s.lock.Join(journalFile)), os.Remove(s.lock.Join(persistence.LockFile)))
		}
		if err == nil && s.made {
			err = os.Remove(s.lock.Path())
		}
	}
	return errors.Join(err, s.lock.Close())
}

func (s *site) fault(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space to restore into %s", s.lock.Path()).WithHint("free space there, or choose another directory")
	}
	return err
}
