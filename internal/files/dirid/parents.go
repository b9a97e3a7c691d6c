package dirid

import (
	"fmt"
	"path"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// ParentsVariable is the entry of a batch job's variables that holds the result of [Parents].
const ParentsVariable = "SLURM_PARENT_DIRS"

const (
	maxParents   = 16
	parentFormat = "%d:%d" // the inode and the creation time
)

// Parents returns the encoded identities of the ancestors of the local directory d, for use by [Replaces].
func Parents(d *entropy.Directory) string {
	var words []string
	for _, p := range parents(d) {
		words = append(words, fmt.Sprintf(parentFormat, p.Inode, p.Born))
	}
	return strings.Join(words, " ")
}

// Replaces reports whether the local directory `here` has replaced `old`, which had the same path but may have been
// seen from another host. That is so if the two have an ancestor in common, because the other host then sees the new
// directory too. The last argument is the result of [Parents] for the old directory.
func Replaces(here, old *entropy.Directory, oldParents string) bool {
	ours, theirs := parents(here), strings.Fields(oldParents)
	for i := range min(len(ours), len(theirs)) {
		if isParent(&ours[i], *old, theirs[i]) {
			return true
		}
	}
	return false
}

// Deleted is called for a directory that is missing on this host. It reports whether the directory was deleted, as
// opposed to never having been shared with this host. That is so if this host can see one of its ancestors, which
// oldParents identifies; see [Parents].
func Deleted(old *entropy.Directory, oldParents string) bool {
	dir := old.Path
	for word := range strings.FieldsSeq(oldParents) {
		dir = path.Dir(dir)
		if here, err := Of(dir); err == nil && isParent(&here, *old, word) {
			return true
		}
	}
	return false
}

// Mounted reports whether this host has the file system that held a directory, in its usual place. A directory that is
// missing or different here will then not appear later. Unlike [Deleted], it needs no ancestor to be left.
func Mounted(old *entropy.Directory, oldParents string) bool {
	dir := path.Dir(old.Path)
	if old.Network {
		for range strings.FieldsSeq(oldParents) { // the list ends below the mount point
			dir = path.Dir(dir)
		}
		top, err := Of(dir)
		outer, _ := Of(path.Dir(dir))
		return err == nil && top.Network && top.Device != outer.Device
	}
	for ; ; dir = path.Dir(dir) {
		if here, err := Of(dir); err == nil || dir == "/" {
			return err == nil && here.Host == old.Host && here.Device == old.Device
		}
	}
}

// isParent reports whether the local directory `here` is a particular ancestor of `old`. The last argument identifies
// that ancestor, and is one entry of the result of [Parents].
func isParent(here *entropy.Directory, old entropy.Directory, word string) bool {
	_, err := fmt.Sscanf(word, parentFormat, &old.Inode, &old.Born)
	return err == nil && Same(&old, here)
}

// parents returns the ancestors of d within its file system, nearest first. It omits two that cannot show that hosts
// share a directory: "/", and the top of a network file system, whose inode number is not unique.
func parents(d *entropy.Directory) (list []entropy.Directory) {
	for dir := path.Dir(d.Path); dir != "/" && len(list) < maxParents; dir = path.Dir(dir) {
		p := entropy.Directory{Path: dir, Host: d.Host}
		if identify(&p) != nil || p.Device != d.Device {
			break
		}
		list = append(list, p)
	}
	if d.Network && len(list) > 0 {
		return list[:len(list)-1]
	}
	return list
}
