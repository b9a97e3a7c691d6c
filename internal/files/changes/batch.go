package changes

import (
	"context"
	"path"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// The files of a batch job are artifacts, which the command line downloads itself. With these methods, it shares the
// record and the folders of [Fetch].

// Note records that a batch job's entry is in its place.
func (d *Directory) Note(e *shipped.Entry) {
	if (e.Kind == tree.File || e.Kind == tree.Link) && !e.IsCopy() {
		d.record.add(e.Path, fetched{version: versionOf(e), ended: e.At.UnixMilli(), owner: e.Owner()})
	}
}

// MoveEarlierResult moves a local file to the folder of the job that wrote it, if that job had ended before the given
// time and the file is unedited since it was fetched. It reports whether it did.
func (d *Directory) MoveEarlierResult(ctx context.Context, name string, before time.Time) bool {
	f, ok := d.record.latest[name]
	return ok && f.ended < before.UnixMilli() && f.version == d.version(ctx, name) && d.moveAside(ctx, f.owner, name, f.version, &d.moved) == nil
}

// Moved returns the new paths of the earlier results.
func (d *Directory) Moved() []string { return d.moved }

// AsidePath returns a path in one of its job's folders that is free, or already has the entry.
func (d *Directory) AsidePath(ctx context.Context, e *shipped.Entry) (string, error) {
	_, name, _ := strings.Cut(e.AsidePath(), "/")
	folder, _, err := d.chooseAside(ctx, e.Owner(), name, versionOf(e))
	return path.Join(folder, name), err
}
