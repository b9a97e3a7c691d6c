package snapshot

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// These limits keep the layout of an ignored data set from being shipped.
const (
	maxListed         = 20_000 // entries below one ignored directory
	maxSubdirectories = 200    // of one directory
)

// checkpointName matches the directories from which a training program would try to resume, even if they are empty.
var checkpointName = lazyregexp.New(`^(checkpoint|ckpt|(global_)?step|epoch|iter)?[-_=]?\d+$`)

// addLayout handles an excluded entry for [Options.Here]. A directory that Git's rules exclude keeps its layout, without
// files, because a program may save its results there without creating it.
func (w *walker) addLayout(local, name string, d fs.DirEntry) {
	if !w.gitIgnored[name] || !w.options.Here || !d.IsDir() {
		return
	}
	if dir, _, _ := strings.Cut(name, "/"); w.belongsToTool(dir) {
		return
	}
	top := name
	for w.overruled[path.Dir(top)] {
		top = path.Dir(top)
	}
	if !w.belongsToTool(top) {
		w.addSkeleton(local, name, d, new(maxListed))
	}
}

// addSkeleton adds a directory and its subdirectories.
func (w *walker) addSkeleton(local, name string, d fs.DirEntry, budget *int) {
	if !d.IsDir() || ofTool(local) || !jobs.LocalPath(name) || len(w.manifest.Entries) == w.options.maxEntries() {
		return
	}
	info, err := d.Info()
	var entries []fs.DirEntry
	unread := *budget <= 0
	if err == nil && !unread {
		entries, err = os.ReadDir(local)
	}
	if *budget -= len(entries); err != nil || (unread || len(entries) > 0) && checkpointName().MatchString(d.Name()) {
		return
	}
	w.add(tree.Entry{Kind: tree.Dir, Path: name, Modified: info.ModTime().UnixNano()}, source{})
	if dirs := slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() }); len(dirs) <= maxSubdirectories {
		for _, e := range dirs {
			w.addSkeleton(filepath.Join(local, e.Name()), name+"/"+e.Name(), e, budget)
		}
	}
}

// belongsToTool caches ofTool for a path in the snapshot, because each ignored file below it asks.
func (w *walker) belongsToTool(name string) bool {
	if w.lastTool.name != name {
		w.lastTool.name, w.lastTool.is = name, ofTool(filepath.Join(w.Dir, name))
	}
	return w.lastTool.is
}

// ofTool reports whether a directory belongs to a tool, which would take an empty one for a broken one.
func ofTool(dir string) bool {
	name := filepath.Base(dir)
	return strings.HasPrefix(name, ".") || strings.HasSuffix(name, "-info") || strings.HasSuffix(name, ".files") ||
		name == "__pycache__" || name == "node_modules" || IsEnvironment(dir)
}
