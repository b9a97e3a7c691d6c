package changes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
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
	if name != database+tree.IndexSuffix && name != database+walSuffix {
		return false
	}
	log, noLog := root.Lstat(database + walSuffix)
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
		db, local := found[name], pair{f.dir.version(ctx, name), f.localLogs(ctx, name)}
		unread, wasRead := f.beforeReading(name, local)
		if wasRead && f.leftPair(ctx, db, unread) {
			for _, c := range db.changes {
				dropped[c] = true
			}
			continue
		}
		if db.main != nil && undone(db.main) {
			for _, c := range db.changes {
				dropped[c] = c != db.main
			}
			continue
		}
		switch {
		case !f.localStays(ctx, db, local):
			rivaled, err := local.version != absent && f.differs(ctx, db), f.clearLogs(ctx, db)
			if f.unwritable.failed(name, err); rivaled && err == nil { // otherwise the old log is still there
				f.rivaled = append(f.rivaled, name)
			}
		case wasRead && db.main != nil && !f.localStays(ctx, db, unread):
			err := f.moveDatabase(ctx, db.main, unread.version, local)
			if f.unwritable.failed(name, err); err == nil {
				f.rivaled = append(f.rivaled, name)
			}
		default:
			f.setAside(db, dropped)
		}
	}
	return slices.DeleteFunc(all, func(c *change) bool { return dropped[c] })
}

// setAside redirects the changes of a database to their job's folder, and drops the deletions.
func (f *fetcher) setAside(db *database, dropped map[*change]bool) {
	for _, c := range db.changes {
		if dropped[c] = c.Kind == shipped.Gone && !c.Contested(); c.Kind != shipped.Gone {
			c.Entry = c.SetAside()
			f.apart = append(f.apart, c.Path)
		}
	}
	if slices.ContainsFunc(db.changes, func(c *change) bool { return !dropped[c] }) {
		f.rivaled = append(f.rivaled, db.path)
	}
}

// pair has the versions of a database and of its logs.
type pair struct {
	version string
	logs    map[string]string // by path
}

// beforeReading returns the files from which a database has resulted, if all that happened since is that its log was applied.
func (f *fetcher) beforeReading(name string, now pair) (_ pair, ok bool) {
	from, ok := f.dir.record.applied[now.version]
	for log, version := range now.logs {
		ok = ok && (version == from[1] || leftByReader(f.dir.root, log))
	}
	return pair{from[0], map[string]string{name + walSuffix: from[1]}}, ok
}

// leftPair reports whether the jobs left these versions of a SQLite database and its log.
func (f *fetcher) leftPair(ctx context.Context, db *database, p pair) bool {
	log := db.path + walSuffix
	return f.leftBy(ctx, db.changes[0], db.path) == p.version && f.leftBy(ctx, db.changes[0], log) == p.logs[log]
}

// settleDatabases records what reading will make of the SQLite databases that have arrived with a log. It applies the logs
// of those that now have another version aside, because copying that version into place would otherwise damage it.
func (f *fetcher) settleDatabases(ctx context.Context) (err error) {
	for _, w := range f.dir.written {
		if name, ok := strings.CutSuffix(w.Path, walSuffix); ok && !slices.Contains(f.rivaled, name) {
			_ = f.dir.readLog(ctx, name, false) // without the record, reading counts as an edit
		}
	}
	for _, name := range f.rivaled {
		main, log := f.dir.record.latest[name], f.dir.record.latest[name+walSuffix]
		if log.ended < main.ended && log.version == f.dir.version(ctx, name+walSuffix) { // an earlier release left it, and it would undo the database
			continue
		}
		if failed := f.dir.readLog(ctx, name, true); failed != nil && !errors.Is(failed, errNoWAL) {
			err = cmp.Or(err, fmt.Errorf("apply %s%s: %w", name, walSuffix, failed))
		}
	}
	return err
}

// readLog records the hash that a SQLite database has with its log applied. If apply is true and no program has the database open,
// it also applies and removes the log, as any reader would.
func (d *Directory) readLog(ctx context.Context, name string, apply bool) error {
	versions := func() [2]string { return [2]string{d.version(ctx, name), d.version(ctx, name+walSuffix)} }
	from := versions()
	if len(from[0]) != 2*sha256.Size || len(from[1]) != 2*sha256.Size { // only a regular file has a plain hash
		return errNoWAL
	}
	db, err := d.root.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return errNoWAL // SQLite cannot apply the log either
	}
	defer db.Close()
	log, err := d.root.Open(name + walSuffix)
	if err != nil {
		return err
	}
	defer log.Close()
	w, err := readWAL(db, log)
	if err != nil {
		return err
	}
	if sum, err := w.hash(); err == nil && versions() == from && d.record.applied[sum] != from {
		d.record.appendf("applied %s %s %s", sum, from[0], from[1])
	}
	if !apply || !lockDatabase(db) { // an open connection applies the log when it closes
		return nil
	}
	return cmp.Or(log.Close(), d.applyLog(db, name))
}

// applyLog applies and removes the log of a database that is locked.
func (d *Directory) applyLog(db *os.File, name string) error {
	log, err := d.root.Open(name + walSuffix)
	if err != nil {
		return errNoWAL // a connection has just applied it
	}
	w, err := readWAL(db, log) // a program may have committed before the lock was taken
	if err == nil {
		err = w.apply()
	}
	if err = cmp.Or(err, log.Close()); err != nil {
		return err
	}
	_ = d.root.Remove(name + tree.IndexSuffix) // it has no data of its own
	return d.root.Remove(name + walSuffix)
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
func (f *fetcher) localStays(ctx context.Context, db *database, here pair) bool {
	main, local := db.main, here.version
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
	case main.Kind != shipped.Gone && !f.dir.accepts(main, local):
		return true
	}
	for log, version := range here.logs {
		c := *main
		c.Path, c.Replaces = log, nil
		edited := !f.wrote(log, version) && version != f.leftBy(ctx, main, log) && !f.dir.unedited(&c, version)
		if edited && local != absent && (version != f.dir.version(ctx, log) || !leftByReader(f.dir.root, log)) {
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

// differs reports whether the jobs wrote a version of a database or its logs that is not here.
func (f *fetcher) differs(ctx context.Context, db *database) bool {
	return slices.ContainsFunc(db.changes, func(c *change) bool { return c.Kind == tree.File && f.dir.version(ctx, c.Path) != c.SHA256 })
}

// clearLogs moves the local database aside with its logs before another version arrives.
func (f *fetcher) clearLogs(ctx context.Context, db *database) error {
	if db.main == nil || !f.differs(ctx, db) {
		return nil
	}
	local := pair{f.dir.version(ctx, db.path), f.localLogs(ctx, db.path)}
	for name, version := range local.logs {
		if version != f.leftBy(ctx, db.main, name) { // otherwise an interrupted fetch has written it, or the job has kept it
			return f.moveDatabase(ctx, db.main, local.version, local)
		}
	}
	return nil
}

// moveDatabase moves the local files that a change replaces aside. They go to the folder of the job that wrote the given version.
func (f *fetcher) moveDatabase(ctx context.Context, c *change, version string, local pair) (err error) {
	d, versions := f.dir, local.logs
	if index := c.Path + tree.IndexSuffix; leftByReader(d.root, index) { // a new connection must not share it with an open one
		versions[index] = d.version(ctx, index)
	}
	owner := c.Owner() + ".before"
	if old := d.record.latest[c.Path]; old.version == version && version != absent {
		owner = old.owner
	}
	if local.version != absent && local.version != isDir {
		versions[c.Path] = local.version
	}
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		err = cmp.Or(err, d.moveAside(ctx, owner, name, versions[name], &d.moved))
	}
	return err
}
