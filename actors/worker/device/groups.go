package device

import (
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// Groups returns the groups that an unprivileged job needs to open the device files of its GPUs, usually "video" and
// "render". If `show` is true, a job without GPU shares gets the groups of all GPUs. A vendor's device files usually
// share one group, so membership gives access to all of them.
func (v *Inventory) Groups(shares []jobs.GPUShare, show bool) (groups []int) {
	given := v.owned(shares)
	if len(shares) == 0 && show {
		given = v.all()
	}
	for _, d := range given {
		for _, file := range d.files(v.root) {
			var st unix.Stat_t
			if unix.Stat(file, &st) != nil || st.Gid == 0 || (st.Mode>>3)&^st.Mode&0o6 == 0 { // the group may do no more than everyone
				continue
			}
			if g := int(st.Gid); !slices.Contains(groups, g) {
				groups = append(groups, g)
			}
		}
	}
	return groups
}

// jetsonFiles matches the device files that CUDA opens on a Jetson. Those for debugging have another group, which jobs do not get.
var jetsonFiles = []string{"/dev/nvmap", "/dev/nvhost-gpu", "/dev/nvhost-ctrl-gpu", "/dev/nvgpu/*/ctrl", "/dev/dri/renderD*"}

// files returns the device files below root that a program opens to use the GPU.
func (d *Device) files(root string) (files []string) {
	patterns := []string{d.render}
	switch d.Vendor {
	case NVIDIA:
		if patterns = []string{"/dev/nvidia*", "/dev/dxg"}; unix.Access(root+jetsonFiles[0], unix.F_OK) == nil {
			patterns = append(patterns, jetsonFiles...)
		}
	case AMD:
		patterns = append(patterns, "/dev/kfd")
	}
	for _, pattern := range patterns {
		found, _ := filepath.Glob(root + pattern) // the patterns are well-formed
		files = append(files, found...)
	}
	return files
}
