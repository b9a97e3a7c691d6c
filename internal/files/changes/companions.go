package changes

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// A database's log is a companion of its file. Beside another version of that file, it silently undoes or damages its content.
// So a file and its companions always come from the same run.
var companionSuffixes = []string{"-wal", "-shm", "-journal", ".wal"}

// principalOf returns the file of which a path is a companion, or "".
func principalOf(name string) string {
	for _, suffix := range companionSuffixes {
		if principal, ok := strings.CutSuffix(name, suffix); ok && shipped.FolderOf(name) == "" {
			return principal
		}
	}
	return ""
}

// pairCompanions sets the local companions of other runs aside with a file that is about to be replaced. It returns the changes
// with the jobs' companions set aside where their file will not be in place.
func (f *fetcher) pairCompanions(ctx context.Context, all []*change, skipped func(*change) bool) []*change {
	arrives := map[string]bool{}
	for _, c := range all {
		if c.Kind != tree.File || !f.dir.mayHaveCompanions(c.Path) && !f.hasCompanions(c.Path) || skipped(c) {
			continue
		}
		if name, local, _ := f.dir.choose(ctx, c); name == c.Path && local != c.SHA256 { // placing the file reports an error
			arrives[name] = true
			f.unwritable.failed(name, f.clearCompanions(ctx, c, local))
		}
	}
	return slices.DeleteFunc(all, func(c *change) bool {
		principal := principalOf(c.Path)
		if principal == "" || arrives[principal] || c.Kind == tree.Dir {
			return false
		}
		left, local := f.leftBy(ctx, c, principal), f.dir.version(ctx, principal)
		if left == absent || left == local || left == isDir || local == isDir {
			return false
		}
		if c.Kind != shipped.Gone {
			c.Entry = c.SetAside()
			f.apart = append(f.apart, c.Path)
		}
		return c.Kind == shipped.Gone
	})
}

// hasCompanions reports whether the jobs have changed a companion of a file.
func (f *fetcher) hasCompanions(name string) bool {
	return slices.ContainsFunc(companionSuffixes, func(suffix string) bool { return f.left[name+suffix] != absent })
}

// mayHaveCompanions reports whether a file is here, or a companion of it was fetched. That saves looking for most.
func (d *Directory) mayHaveCompanions(name string) bool {
	fetched := func(suffix string) bool { return d.record.latest[name+suffix].version != absent }
	return slices.ContainsFunc(companionSuffixes, fetched) ||
		exists(d.root.Name(), name) && slices.ContainsFunc(companionSuffixes, func(suffix string) bool { return exists(d.root.Name(), name+suffix) })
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

// clearCompanions moves the local version of a change's file aside with its companions, if one of those is from another run.
func (f *fetcher) clearCompanions(ctx context.Context, c *change, local string) (err error) {
	d, versions, foreign := f.dir, map[string]string{}, false
	for _, suffix := range companionSuffixes {
		name := c.Path + suffix
		if version := d.version(ctx, name); version != absent && version != isDir && version != untouchable && version != f.leftBy(ctx, c, name) {
			versions[name], foreign = version, foreign || !f.wrote(name, version)
		}
	}
	if !foreign {
		return nil
	}
	owner := c.Owner() + ".before"
	if old := d.record.latest[c.Path]; old.version == local && local != absent {
		owner = old.owner
	}
	if local != absent {
		versions[c.Path] = local
	}
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		err = cmp.Or(err, d.moveAside(ctx, owner, name, versions[name], &d.moved))
	}
	return err
}
