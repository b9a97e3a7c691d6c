package journal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// During a restore, the journal's path holds the text RestorePlaceholder, which no release can open as a database. The
// real journal has the same name with RestoreSuffix appended.
const (
	RestorePlaceholder = "entropy restore has not finished in this directory. Run it again.\n"
	RestoreSuffix      = ".restoring"
)

// CheckRestored returns an error if a restore of the journal at path has started and not finished.
func CheckRestored(path string) error {
	if !restoring(path) {
		return nil
	}
	dir := filepath.Dir(path)
	return entropy.Errorf(entropy.CodeConflict, "the restore into %s was interrupted, or is still running", dir).
		WithHint("to finish an interrupted restore, run it again: entropy restore LOCATION --data %s", shell.Words(dir))
}

func restoring(path string) bool {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) { // the user may have moved the placeholder away, as earlier releases advise
		_, err = os.Stat(path + RestoreSuffix)
		return err == nil
	}
	// Check the size first: closing a real journal would drop this process's SQLite locks on it.
	if err != nil || info.Size() != int64(len(RestorePlaceholder)) {
		return false
	}
	b, err := os.ReadFile(path)
	return err == nil && string(b) == RestorePlaceholder
}
