package device

import (
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

// Groups returns the groups that an unprivileged job needs to open the device files of its GPUs, usually "video" and
// "render". If `show` is true, a job without GPU shares gets the groups of all GPUs. A vendor's device files usually
// share one group, so membership gives access to all of them.
func (v *Inventory) Groups(shares []entropy.GPUShare, show bool) (groups []int) {
	given := v.owned(shares)
	if len(shares) == 0 && show {
		given = v.all()
	}
	for _, d := range given {
		files := []string{d.render}
		switch d.Vendor {
		case NVIDIA:
			files, _ = filepath.Glob("/dev/nvidia*")
		case AMD:
			files = append(files, "/dev/kfd")
		}
		for _, file := range files {
			var st unix.Stat_t
			if unix.Stat(file, &st) != nil || st.Mode&0o006 == 0o006 || st.Mode&0o060 != 0o060 || st.Gid == 0 {
				continue
			}
			if g := int(st.Gid); !slices.Contains(groups, g) {
				groups = append(groups, g)
			}
		}
	}
	return groups
}
