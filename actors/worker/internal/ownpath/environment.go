package ownpath

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// link is a symbolic link or, without a target, a directory.
type link struct{ name, target string }

// ownEnvironment returns the path of the submitter's environment, or "" if no built one replaces it.
func (v *View) ownEnvironment() string {
	if v.Built == "" || v.makesEnvironment || v.Spec.Setup == nil || v.Spec.Setup.Path == "" {
		return ""
	}
	return filepath.Clean(v.Spec.Setup.Path)
}

// linkEnvironment shows the built environment at the submitter's path, if that is inside the directory. It needs no
// mount. It links each entry rather than the whole, so that checkpoints and snapshots recognize an environment, and skip it.
func (v *View) linkEnvironment() error {
	below, inside := strings.CutPrefix(v.ownEnvironment(), v.dir+"/")
	if !inside {
		return nil
	}
	entries, err := jobfs.List(v.Built)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(v.Workspace.Scratch())
	if err != nil {
		return err
	}
	defer root.Close()
	dir := ""
	for name := range strings.SplitSeq(below, "/") {
		dir = filepath.Join(dir, name)
		if err := root.Mkdir(dir, 0o755); err == nil {
			v.links = append(v.links, link{name: dir})
		} else if !os.IsExist(err) {
			return err
		}
	}
	for _, e := range entries {
		l := link{dir + "/" + e.Name(), v.Built + "/" + e.Name()}
		if err := root.Symlink(l.target, l.name); err != nil {
			return err
		}
		v.links = append(v.links, l)
	}
	return nil
}

// unlinkEnvironment removes what linkEnvironment created, unless the job has changed it.
func (v *View) unlinkEnvironment() error {
	if len(v.links) == 0 {
		return nil
	}
	root, err := os.OpenRoot(v.Workspace.Scratch())
	if err != nil {
		return err
	}
	defer root.Close()
	for _, l := range slices.Backward(v.links) {
		target, _ := root.Readlink(l.name) // "" for a directory
		if info, err := root.Lstat(l.name); err == nil && !info.Mode().IsRegular() && target == l.target {
			_ = root.Remove(l.name) // a directory stays if the job wrote to it
		}
	}
	return nil
}
