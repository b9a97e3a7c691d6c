package workspace

import (
	"errors"
	"os"
	"path"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// Touched returns the paths of a mounted working directory outside which it still equals the plan's layers. It reads only
// upper, which is that directory as it was opened before the mount. It returns nil if any path may differ.
func Touched(upper *os.Root, p *Plan) map[string]bool {
	if upper == nil || !p.MountWorkdir {
		return nil
	}
	touched := map[string]bool{}
	var search func(dir string) bool
	search = func(dir string) bool {
		list, err := jobfs.ReadDir(upper, dir)
		if err != nil || !showsLayers(upper, dir) {
			return false
		}
		for _, e := range list {
			if name := path.Join(dir, e.Name()); !e.IsDir() || e.Name() == ".git" || !p.hasDir(name) || !search(name) {
				touched[name] = true
			}
		}
		return true
	}
	if !search(".") {
		return nil
	}
	return touched
}

// showsLayers reports whether a directory of an overlay's upper layer is readable, and merged with those at its own path. A
// directory that the job has created again is opaque, and one that it has renamed has a redirect.
func showsLayers(upper *os.Root, dir string) bool {
	f, err := upper.Open(dir)
	if err != nil {
		return false
	}
	defer f.Close()
	lacks := func(attribute string) bool {
		_, err := unix.Fgetxattr(int(f.Fd()), "trusted.overlay."+attribute, nil)
		return errors.Is(err, unix.ENODATA)
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&0o500 == 0o500 && info.Sys().(*syscall.Stat_t).Nlink > 0 && lacks("opaque") && lacks("redirect")
}

// hasDir reports whether the topmost layer that has a path has a directory there.
func (p *Plan) hasDir(name string) bool {
	for _, l := range p.Layers() {
		if info, err := os.Lstat(l.Files() + "/" + name); err == nil {
			return info.IsDir()
		}
	}
	return false
}
