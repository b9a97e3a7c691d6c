package backup

import (
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// standbyDatabases names the file that lists the databases a standby needs in order to take over. Without the list, a
// lost database would go unnoticed, because the control plane would create an empty one. Earlier releases write no
// list.
const standbyDatabases = "standby.databases"

// listDatabases adds the databases in dir to the set known, removes the deleted paths from it, and writes the result
// to the standbyDatabases file.
func listDatabases(dir string, known map[string]bool, gone []string) error {
	if err := eachFile(dir, ".db", func(rel string) error { known[rel] = true; return nil }); err != nil {
		return err
	}
	maps.DeleteFunc(known, func(rel string, _ bool) bool { return slices.Contains(gone, filepath.Join(dir, rel)) })
	return atomicfile.WriteJSON(filepath.Join(dir, standbyDatabases), slices.Sorted(maps.Keys(known)), 0o600)
}

// checkDatabases returns an error if a standby has lost a listed database.
func checkDatabases(dir string) error {
	var names []string
	list := filepath.Join(dir, standbyDatabases)
	_, err := atomicfile.ReadJSON(list, &names)
	for i := 0; i < len(names) && err == nil; i++ {
		_, err = os.Stat(filepath.Join(dir, names[i]))
	}
	if err != nil {
		return entropy.Errorf(entropy.CodeConflict, "the standby's copy is incomplete: %v", err).
			WithHint("let the standby follow its control plane again, or restore a backup; to promote it without that data, remove %s", list)
	}
	return nil
}
