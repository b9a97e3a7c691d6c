package snapshot

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// maxLayout is how many entries of an ignored directory are read to find its subdirectories.
const maxLayout = 1000

// addLayout handles an excluded entry for [Options.ShipKnown]. A directory that Git's rules exclude keeps its layout, without
// files, because a program may save its results there without creating it.
func (w *walker) addLayout(local, name string, d fs.DirEntry) {
	if _, ignored := w.gitIgnored[name]; !ignored || !w.options.ShipKnown {
		return
	}
	top := name
	for w.overruled[path.Dir(top)] {
		top = path.Dir(top)
	}
	if (top != name || isDir(local)) && !ofTool(filepath.Join(w.Dir, top)) && w.addSkeleton(local, name, d, top != name, new(maxLayout)) {
		w.lacking[top+"/"] = true
	}
}

// addSkeleton adds a directory and its subdirectories, and reports whether it has left out something that a job may need.
// It leaves out numbered subdirectories such as checkpoint-500, from which a program would try to resume.
func (w *walker) addSkeleton(local, name string, d fs.DirEntry, nested bool, budget *int) (lacks bool) {
	if strings.HasPrefix(d.Name(), ".") || d.Name() == "__pycache__" {
		return false
	}
	info, err := d.Info()
	if err != nil || !d.IsDir() || ofTool(local) || nested && strings.ContainsAny(d.Name(), "0123456789") ||
		!entropy.LocalPath(name) || len(w.manifest.Entries) == w.options.maxEntries() {
		return true
	}
	w.add(tree.Entry{Kind: tree.Dir, Path: name, Modified: info.ModTime().UnixNano()}, source{})
	dir, err := os.Open(local)
	if err != nil {
		return true
	}
	defer dir.Close()
	entries, _ := dir.ReadDir(*budget + 1) // an empty directory gives io.EOF
	if len(entries) > *budget {
		return true
	}
	*budget -= len(entries)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	for _, e := range entries {
		lacks = w.addSkeleton(filepath.Join(local, e.Name()), name+"/"+e.Name(), e, true, budget) || lacks
	}
	return lacks
}

// ofTool reports whether a directory belongs to a tool, which would take an empty one for a broken one.
func ofTool(dir string) bool {
	name := filepath.Base(dir)
	return strings.Contains(name, ".") || name == "__pycache__" || name == "node_modules" || isEnvironment(dir)
}
