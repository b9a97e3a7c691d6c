package pristine

import (
	"context"
	"errors"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Copy remembers the status of every entry in a copy of a tree, to find and undo a job's changes without reading any content.
// The file system's clock must tick before a job gets the copy. Its directory may be renamed. It is not safe for concurrent use.
type Copy struct {
	from    string
	entries []tree.Entry // begins with "."; a directory comes before its entries
	marks   []Mark       // one for each entry
	index   map[string]int
}

// NewCopy records a directory that has just been filled with the given entries of the directory from.
func NewCopy(dir, from string, entries []tree.Entry) *Copy {
	c := &Copy{from: from, entries: slices.Concat([]tree.Entry{{Kind: tree.Dir, Path: "."}}, entries), index: make(map[string]int, len(entries)+1)}
	c.marks = make([]Mark, len(c.entries))
	for i := range c.entries {
		c.index[c.entries[i].Path] = i
		c.mark(dir, i)
	}
	return c
}

// Len returns the number of entries, including the top directory.
func (c *Copy) Len() int { return len(c.entries) }

func (c *Copy) mark(dir string, i int) {
	c.marks[i] = New(dir+"/"+c.entries[i].Path, 0, c.entries[i].Kind != tree.Dir) // a file's attributes cannot change without its ctime
}

// Touched returns the paths outside which dir still has the entries as they were copied. It returns nil if any path may differ.
func (c *Copy) Touched(dir string) map[string]bool {
	touched, _ := c.compare(dir)
	return touched
}

// compare is like Touched. It also returns the indexes of the entries that are at or below those paths, or whose times have changed.
func (c *Copy) compare(dir string) (touched map[string]bool, stale []int) {
	top, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil
	}
	defer unix.Close(top)
	touched = map[string]bool{}
	gone := map[string]bool{} // the directories at or below a touched path
	for i := range c.entries {
		e, below := &c.entries[i], len(gone) > 0 && gone[path.Dir(c.entries[i].Path)]
		if !below { // otherwise the path may lead through a link
			now, ok := statusAt(top, e.Path)
			if ok && now == c.marks[i].status && i > 0 {
				continue
			}
			if ok && e.Kind == tree.Dir && c.addNew(dir, i, now, touched) {
				stale = append(stale, i)
				continue
			}
			touched[e.Path] = true
		}
		if stale = append(stale, i); i == 0 {
			return nil, nil
		} else if e.Kind == tree.Dir {
			gone[e.Path] = true
		}
	}
	return touched, stale
}

// addNew adds the new names in a directory to touched. It reports false if more than the directory's entries and times have changed.
func (c *Copy) addNew(dir string, i int, now status, touched map[string]bool) bool {
	m, name := &c.marks[i], c.entries[i].Path
	now.modified, now.changed = m.status.modified, m.status.changed
	if now != m.status || m.attributes == "" || !inspect(dir+"/"+name, func(fd int) bool { return attributes(fd) == m.attributes }) {
		return false
	}
	list, err := jobfs.List(dir + "/" + name)
	if err != nil {
		return false
	}
	for _, e := range list {
		child := path.Join(name, e.Name())
		if _, known := c.index[child]; !known {
			touched[child] = true
		}
	}
	return true
}

// Reset makes dir equal to a new copy. No other process may be using it. After an error, it must be discarded.
func (c *Copy) Reset(dir string) error {
	touched, stale := c.compare(dir)
	if touched == nil {
		return errors.New("the top directory has changed")
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for name := range touched {
		if err := jobfs.RemoveAll(root, name); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		stale = append(stale, c.index[path.Dir(name)])
	}
	slices.Sort(stale)
	stale = slices.Compact(stale)
	var entries []tree.Entry
	for _, i := range stale[1:] { // the top directory is always first
		entries = append(entries, c.entries[i])
	}
	err = tree.Copy(context.Background(), entries, c.from, dir, 0o600, true)
	for _, i := range stale {
		c.mark(dir, i)
	}
	return err
}
