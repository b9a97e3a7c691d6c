package jobfs

import (
	"io/fs"
	"os"
	"strings"
)

// List is like [os.ReadDir], with the limits of [ReadDir].
func List(dir string) ([]fs.DirEntry, error) { return readDir(openDir, dir) }

// openDir opens only a directory, and not a device that a link points to.
func openDir(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name+"/", flag, perm)
}

// WalkDir is like [path/filepath.WalkDir], with limited memory. Unlike [Walk], it allows any number of files in all, so
// visit must not keep every name.
func WalkDir(dir string, visit fs.WalkDirFunc) error {
	return fs.WalkDir(&host{held: map[int]int{}}, dir, visit)
}

// Glob is like [fs.Glob] in a directory. It skips directories that exceed the limits of a [Walk].
func Glob(dir, pattern string) ([]string, error) {
	return fs.Glob(&glob{FS: os.DirFS(dir), dir: dir}, pattern)
}

// host is the file system of one [WalkDir].
type host struct {
	held map[int]int // by depth: the size of the listings of the current directory and its parents
}

func (*host) Open(name string) (fs.File, error)     { return Open(name) }
func (*host) Stat(name string) (fs.FileInfo, error) { return os.Lstat(name) }

func (h *host) ReadDir(name string) ([]fs.DirEntry, error) {
	list, err := List(name)
	depth := strings.Count(name, "/")
	if h.held[depth] = h.held[depth-1] + listSize("", list); h.held[depth] > maxListed {
		return nil, TooMany(name, maxListed)
	}
	return list, err
}

// glob is the file system of one [Glob].
type glob struct {
	fs.FS
	dir    string
	listed int
}

func (g *glob) Stat(name string) (fs.FileInfo, error) { return fs.Stat(g.FS, name) }

func (g *glob) ReadDir(name string) ([]fs.DirEntry, error) {
	if g.listed > maxListed {
		return nil, TooMany(name, maxListed)
	}
	list, err := List(g.dir + "/" + name)
	g.listed += listSize(name, list)
	return list, err
}
