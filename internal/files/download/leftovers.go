package download

import (
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// The names of a transfer's temporary files begin with its ID. While it runs, it holds the lock of a list of their
// directories. If it is killed, the next transfer into the same root finds that list, and removes the files.

const idLength = 32

// listSuffix follows the ID in the name of the list.
var listSuffix = strings.Repeat("0", 64-idLength)

func randomName() string { return tree.Sum([]byte(entropy.NewID())) }

// announce writes and locks the list of a transfer, and returns a function that removes it.
func (t *transfer) announce() (done func()) {
	dirs := map[string]bool{}
	for i := range t.files {
		dirs[t.files[i].Dir] = true
	}
	root, name := t.dirs.root, tree.PartName(t.dirs.id+listSuffix)
	list, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil { // the files' own directories may still be writable
		return func() {}
	}
	tryLock(list)
	_, _ = list.WriteString(strings.Join(slices.Collect(maps.Keys(dirs)), "\n")) // the download reports a full disk
	return func() {
		list.Close()
		_ = root.Remove(name) // the next transfer tries again
	}
}

// removeLeftovers removes the temporary files of the transfers that were killed. Errors only leave files behind.
func removeLeftovers(root *os.Root) {
	lists, _ := fs.Glob(root.FS(), tree.PartName("*"+listSuffix))
	for _, name := range lists {
		list, err := root.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			continue
		}
		killed := tree.IsPartName(name) && tryLock(list)
		dirs, _ := io.ReadAll(io.LimitReader(list, tree.MaxManifest))
		if list.Close(); !killed || len(dirs) == 0 { // an empty list may be about to be locked
			continue
		}
		for dir := range strings.SplitSeq(string(dirs), "\n") {
			entries, _ := fs.ReadDir(root.FS(), path.Clean(dir))
			for _, e := range entries {
				if tree.IsPartName(e.Name()) && strings.HasPrefix(e.Name(), strings.TrimSuffix(name, listSuffix)) && e.Name() != name {
					_ = root.Remove(path.Join(dir, e.Name()))
				}
			}
		}
		_ = root.Remove(name)
	}
}
