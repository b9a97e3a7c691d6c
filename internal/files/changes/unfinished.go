package changes

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// The files of an unsuccessful run belong together, like a database and its log. Mixed with those of another run, they can
// undo its work. So if one of them is set aside, they all are, unless a later job has continued from them.

// keepTogether moves the changes of a fetched job that did not succeed to its folder, if one of them cannot go to its own
// path, or was removed from there. Those that are already in place stay. It drops that job's deletions, and returns the rest.
func (f *fetcher) keepTogether(ctx context.Context, all []*change) []*change {
	unfinished := func(c *change) bool { return c.Failed && f.asked[c.Job()] && shipped.FolderOf(c.Path) == "" }
	conflicts := func(c *change) bool {
		if !unfinished(c) || c.Kind != tree.File {
			return false
		} else if local := f.dir.version(ctx, c.Path); local == isDir || local == untouchable { // the job's deletions may clear the way
			return false
		}
		name, _, _ := f.dir.choose(ctx, c) // placing the file reports an error
		return name != c.Path || f.dir.undone(ctx, c)
	}
	if !slices.ContainsFunc(all, conflicts) {
		return all
	}
	return slices.DeleteFunc(all, func(c *change) bool {
		if !unfinished(c) || f.dir.version(ctx, c.Path) == versionOf(&c.Entry) {
			return false
		}
		c.Entry = c.SetAside()
		if folder := shipped.FolderOf(c.Path) + "/"; !slices.Contains(f.apart, folder) {
			f.apart = append(f.apart, folder)
		}
		return c.Kind == shipped.Gone || c.Kind == tree.Dir
	})
}

// retire sets aside the unedited files that were fetched from an unsuccessful run, except those that this fetch has too.
func (d *Directory) retire(ctx context.Context, run fetched) (err error) {
	if !run.failed || d.retired[run.owner] {
		return nil
	}
	d.retired[run.owner] = true
	for _, name := range slices.Sorted(maps.Keys(d.record.latest)) {
		f := d.record.latest[name]
		if f.owner == run.owner && f.ended == run.ended && f.version != deleted && d.listed[name] != f.version && d.version(ctx, name) == f.version {
			err = cmp.Or(err, d.moveAside(ctx, f.owner, name, f.version, &d.moved))
		}
	}
	return err
}
