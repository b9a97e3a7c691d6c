package changes

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// This file fetches a database together with its logs; see [tree.LogSuffixes].

// leftByReader reports whether a file is one that SQLite creates even for reading: an empty log, or the log's index.
func leftByReader(root *os.Root, name string) bool {
	database := tree.DatabaseOf(name)
	if name != database+tree.IndexSuffix && name != database+"-wal" {
		return false
	}
	log, noLog := root.Lstat(database + "-wal")
	_, noIndex := root.Lstat(database + tree.IndexSuffix)
	return cmp.Or(noLog, noIndex) == nil && (log.Size() == 0 || strings.HasSuffix(name, tree.IndexSuffix))
}

// database is the changes of a database and its logs.
type database struct {
	path    string
	main    *change // nil if only logs have changed
	changes []*change
}

// databases returns the databases among some changes that have logs, in the changes or here.
func (f *fetcher) databases(all []*change) map[string]*database {
	found := map[string]*database{}
	for _, c := range all {
		name := tree.DatabaseOf(c.Path)
		if c.Kind == tree.Dir || shipped.FolderOf(c.Path) != "" || name == c.Path && !f.mayHaveLogs(name) {
			continue
		}
		if found[name] == nil {
			found[name] = &database{path: name}
		}
		if found[name].changes = append(found[name].changes, c); name == c.Path {
			found[name].main = c
		}
	}
	return found
}

// mayHaveLogs reports whether the jobs have changed a log of a file, or one is here or was fetched.
func (f *fetcher) mayHaveLogs(name string) bool {
	dir := f.dir.root.Name()
	return anyLog(name, func(log string) bool { return f.left[log] != absent || f.dir.record.latest[log].version != absent }) ||
		exists(dir, name) && anyLog(name, func(log string) bool { return exists(dir, log) })
}

// pairDatabases decides for each database whether it arrives with its logs, or the local one stays with its own. It returns the
// changes that remain, of which some are now aside.
func (f *fetcher) pairDatabases(ctx context.Context, all []*change, undone func(*change) bool) []*change {
	dropped, found := map[*change]bool{}, f.databases(all)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		db := found[name]
		if db.main != nil && undone(db.main) {
			for _, c := range db.changes {
				dropped[c] = c != db.main
			}
			continue
		}
		if !f.localStays(ctx, db) {
			f.unwritable.failed(name, f.clearLogs(ctx, db))
			continue
		}
		for _, c := range db.changes {
			if dropped[c] = c.Kind == shipped.Gone && !c.Contested(); c.Kind != shipped.Gone {
				c.Entry = c.SetAside()
				f.apart = append(f.apart, c.Path)
			}
		}
		if slices.ContainsFunc(db.changes, func(c *change) bool { return !dropped[c] }) {
			f.ownLogs = append(f.ownLogs, slices.Sorted(maps.Keys(f.localLogs(ctx, name)))...)
		}
	}
	return slices.DeleteFunc(all, func(c *change) bool { return dropped[c] })
}

// localLogs returns the versions of a database's logs here.
func (f *fetcher) localLogs(ctx context.Context, name string) map[string]string {
	versions := map[string]string{}
	for _, log := range tree.WithLogs(name)[1:] {
		if version := f.dir.version(ctx, log); version != absent && version != isDir && version != untouchable {
			versions[log] = version
		}
	}
	return versions
}

// localStays reports whether the changes of a database must leave the local one alone, because it or a log was edited.
func (f *fetcher) localStays(ctx context.Context, db *database) bool {
	main, local := db.main, f.dir.version(ctx, db.path)
	switch {
	case local == isDir:
		return false
	case main == nil:
		left := f.leftBy(ctx, db.changes[0], db.path)
		return left != absent && left != isDir && left != local
	case main.Contested():
		return true
	case main.Kind == shipped.Gone && local != absent && !main.startedFrom(local):
		return true
	case main.Kind != shipped.Gone:
		if name, _, _ := f.dir.choose(ctx, main); name != db.path { // placing the file reports an error
			return true
		}
	}
	for log, version := range f.localLogs(ctx, db.path) {
		c := *main
		c.Path, c.Replaces = log, nil
		edited := !f.wrote(log, version) && version != f.leftBy(ctx, main, log) && !f.dir.unedited(&c, version)
		if edited && local != absent && !leftByReader(f.dir.root, log) {
			return true
		}
	}
	return false
}

// leftBy returns the version that the job of a change left at some path.
func (f *fetcher) leftBy(ctx context.Context, c *change, name string) string {
	if version, changed := f.left[name]; changed && version != deleted {
		return version
	} else if changed {
		return absent
	}
	given, _ := f.shippedFiles(ctx, []*change{c}) // without them, the job counts as having no such file
	if i := slices.IndexFunc(given, func(e tree.Entry) bool { return e.Path == name }); i >= 0 {
		return versionOf(&shipped.Entry{Kind: given[i].Kind, SHA256: given[i].SHA256, Target: given[i].Target})
	}
	return absent
}

// clearLogs moves the local database aside with its logs before another version arrives.
func (f *fetcher) clearLogs(ctx context.Context, db *database) (err error) {
	d, c := f.dir, db.main
	differs := func(c *change) bool { return c.Kind == tree.File && d.version(ctx, c.Path) != c.SHA256 }
	if c == nil || !slices.ContainsFunc(db.changes, differs) {
		return nil
	}
	versions, foreign := f.localLogs(ctx, c.Path), false
	for name, version := range versions {
		foreign = foreign || version != f.leftBy(ctx, c, name) // otherwise an interrupted fetch has written it, or the job has kept it
	}
	if !foreign {
		return nil
	}
	if index := c.Path + tree.IndexSuffix; leftByReader(d.root, index) { // a new connection must not share it with an open one
		versions[index] = d.version(ctx, index)
	}
	owner, local := c.Owner()+".before", d.version(ctx, c.Path)
	if old := d.record.latest[c.Path]; old.version == local && local != absent {
		owner = old.owner
	}
	if local != absent && local != isDir {
		versions[c.Path] = local
	}
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		err = cmp.Or(err, d.moveAside(ctx, owner, name, versions[name], &d.moved))
	}
	return err
}
