package changes

import (
	"context"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// removeAll clears the paths that the jobs deleted, gave another type or contested. It works from the innermost outward,
// and passes each outcome to failed.
func (d *Directory) removeAll(ctx context.Context, all []*change, failed func(name string, err error)) {
	versions := map[string]string{}
	var clearing []*change
	for _, c := range all {
		versions[c.Path] = c.SHA256
		if c.Kind == shipped.Gone || c.Kind == tree.Dir && len(c.Replaces) > 0 || c.startedFrom(string(tree.Dir)) {
			clearing = append(clearing, c)
		}
	}
	slices.SortFunc(clearing, func(a, b *change) int { return strings.Compare(b.Path, a.Path) })
	for _, c := range clearing {
		if c.Contested() {
			failed(c.Path, d.withdraw(ctx, c.Path, versions))
		} else {
			failed(c.Path, d.remove(ctx, c))
		}
	}
}

// remove sets a file aside that the job was given, and removes such a directory if it is empty. It does that only once,
// because the user may bring the file back.
func (d *Directory) remove(ctx context.Context, c *change) (err error) {
	local, f := d.version(ctx, c.Path), d.record.latest[c.Path]
	if !f.stale && f.ended >= c.At.UnixMilli() && (f.version == deleted || f.version == local) {
		return nil
	}
	switch {
	case local == absent || local == untouchable:
	case local == isDir:
		if c.Kind == tree.Dir || !c.startedFrom(string(tree.Dir)) || d.root.Remove(c.Path) != nil { // it has other files
			return nil
		}
		delete(d.dirs, c.Path)
	case c.Kind != shipped.Gone && c.Kind != tree.Dir: // choose decides
	case !c.startedFrom(local):
		d.spared = append(d.spared, c.Path)
		return nil
	case f.version == local:
		err = d.moveAside(ctx, f.owner, c.Path, local, &d.removed)
	default:
		err = d.moveAside(ctx, c.Owner()+".before", c.Path, local, &d.removed)
	}
	if err == nil && c.Kind == shipped.Gone {
		d.note(ctx, c, c.Path)
	}
	return err
}

// withdraw sets the file at a contested path aside, if an earlier fetch has put one of the rivals there. A version that the
// user has adopted stays. The map has the hashes of the fetch's files.
func (d *Directory) withdraw(ctx context.Context, name string, versions map[string]string) error {
	f := d.record.latest[name]
	_, adopted := d.record.aside[[2]string{name, f.version}]
	if adopted || f.version == absent || versions[f.owner+".files/"+name] != f.version || d.version(ctx, name) != f.version {
		return nil
	}
	return d.moveAside(ctx, f.owner, name, f.version, &d.moved)
}
