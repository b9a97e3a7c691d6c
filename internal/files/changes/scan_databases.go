package changes

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// completeDatabases lists a database and all its logs as written, if the job has changed one of them; see [tree.LogSuffixes].
func (l *List) completeDatabases(root *os.Root, start *Start) {
	latest := l.changedDatabases(start)
	if len(latest) == 0 {
		return
	}
	listed := map[string]bool{}
	for i := range l.Entries {
		e := &l.Entries[i]
		modified, ok := latest[tree.DatabaseOf(e.Path)]
		if !ok || strings.HasSuffix(e.Path, tree.IndexSuffix) {
			continue
		}
		if listed[e.Path] = true; e.Kind == tree.File {
			e.SHA256 = ""
			if info := start.touch(root, e.Path, e.Modified, modified); info != nil {
				e.Modified = info.ModTime().UnixNano()
			}
		}
	}
	for database, modified := range latest {
		for _, name := range tree.WithLogs(database) {
			if old := start.Entries[name]; listed[name] || old == nil || old.Kind != tree.File {
				continue
			}
			if info := start.touch(root, name, 0, modified); info != nil {
				_ = l.addFile(root, name, fs.FileInfoToDirEntry(info), tree.Entry{}, start) // without it, a fetch compares with the project's version
			}
		}
	}
}

// changedDatabases returns the time of the last write to each database that has a log, or had one at the start.
func (l *List) changedDatabases(start *Start) map[string]int64 {
	latest := map[string]int64{}
	for _, e := range l.Entries {
		if e.Kind != tree.File || e.Size == 0 || strings.HasSuffix(e.Path, tree.IndexSuffix) {
			continue
		}
		if database := tree.DatabaseOf(e.Path); database != e.Path || anyLog(database, func(log string) bool { return start.Entries[log] != nil }) {
			latest[database] = max(latest[database], e.Modified)
		}
	}
	return latest
}

// anyLog reports whether matches is true for one of the paths that a database's logs can have.
func anyLog(database string, matches func(log string) bool) bool {
	return slices.ContainsFunc(tree.LogSuffixes, func(suffix string) bool { return matches(database + suffix) })
}

// touch advances a file's modification time, or returns nil. With its old time, the file would pass for a version that the
// job's rivals have replaced. In an overlay, touch also copies it to the job's own layer.
func (s *Start) touch(root *os.Root, name string, from, to int64) fs.FileInfo {
	if s.Live || from >= to || root.Chtimes(name, time.Time{}, time.Unix(0, to)) != nil {
		return nil
	}
	info, _ := root.Lstat(name)
	return info
}
