// Package datadir lists a control plane's data directory, whose store may be a symbolic link to another disk.
package datadir

import (
	"io/fs"
	"os"
)

// Walk is [fs.WalkDir] with paths relative to dir. It follows the store's link, and skips lost+found.
func Walk(dir string, visit fs.WalkDirFunc) error {
	var each fs.WalkDirFunc
	each = func(rel string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case e.IsDir() && e.Name() == "lost+found":
			return fs.SkipDir
		case rel == "store" && e.Type() == fs.ModeSymlink:
			return fs.WalkDir(os.DirFS(dir), rel, each)
		}
		return visit(rel, e, err)
	}
	return fs.WalkDir(os.DirFS(dir), ".", each)
}
