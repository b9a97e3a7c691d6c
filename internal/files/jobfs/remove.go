package jobfs

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

const (
	maxOpen   = 32   // how many levels RemoveAll descends, with one file descriptor for each
	batchSize = 1024 // how many entries it reads at once
)

// RemoveAll removes a tree of any depth, including directories whose permissions a job has removed. It removes what it
// can, and returns the first error. The tree need not exist.
func RemoveAll(root *os.Root, name string) error {
	return new(removal).remove(root, name, ".", 0)
}

// removal removes one tree. It moves directories that lie too deep to the top of the tree, and removes them from there.
type removal struct {
	top   *os.Root // confines the moves, even if a job replaces a directory with a link meanwhile
	moved bool     // the top has gained an entry since it was read
}

// remove removes an entry of parent, whose path below the top is full.
func (r *removal) remove(parent *os.Root, name, full string, depth int) error {
	err := parent.Remove(name)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	info, statErr := parent.Lstat(name)
	if statErr != nil || !info.IsDir() {
		return unlessGone(cmp.Or(statErr, err))
	}
	if info.Mode()&0o700 != 0o700 {
		_ = parent.Chmod(name, 0o700) // the next step reports a lack of permission
	}
	if depth == maxOpen {
		r.moved = true
		return unlessGone(r.top.Rename(full, rand.Text()))
	}
	dir, err := parent.OpenRoot(name + "/.") // with the suffix, a FIFO that has replaced the directory cannot block
	if err != nil {
		return unlessGone(err)
	}
	defer dir.Close()
	if opened, err := dir.Stat("."); err != nil || !os.SameFile(info, opened) {
		return unlessGone(cmp.Or(err, fmt.Errorf("%s was replaced while it was being removed", name)))
	}
	if depth == 0 {
		r.top = dir
	}
	return unlessGone(cmp.Or(r.empty(dir, full, depth), parent.Remove(name)))
}

func (r *removal) empty(dir *os.Root, full string, depth int) error {
	for {
		r.moved = r.moved && depth > 0
		list, err := readSome(dir.OpenFile, ".", batchSize)
		failed := 0
		for _, e := range list {
			if failure := r.remove(dir, e.Name(), full+"/"+e.Name(), depth+1); failure != nil {
				failed, err = failed+1, cmp.Or(err, failure)
			}
		}
		if more := len(list) == batchSize || depth == 0 && r.moved; !more || failed == len(list) {
			return err
		}
	}
}

func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
