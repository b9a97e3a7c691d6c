package ownpath

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

var (
	// systemTrees must not be changed at any depth, except below projectParents.
	systemTrees = strings.Fields("/bin /boot /dev /etc /gnu /lib /lib32 /lib64 /libx32 /nix /proc /run /sbin /snap /sys /usr " +
		"/var/cache /var/db /var/lib /var/lock /var/log /var/run /var/snap /var/spool")
	// projectParents may contain a project, but must not be replaced by one.
	projectParents = strings.Fields("/home /media /mnt /opt /run/media /srv /tmp /usr/local/src /usr/src /var/home /var/tmp")
)

// maxDepth limits the number of elements in a mounted path.
const maxDepth = 64

// within reports whether path is dir or lies below it. Nothing is within "".
func within(path, dir string) bool {
	return dir != "" && path != "" && strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}

func overlaps(a, b string) bool { return within(a, b) || within(b, a) }

func isSystem(path string) bool {
	if i := slices.IndexFunc(projectParents, func(dir string) bool { return within(path, dir) }); i >= 0 {
		return path == projectParents[i]
	}
	return slices.ContainsFunc(systemTrees, func(dir string) bool { return overlaps(path, dir) })
}

// refuse returns the reason why nothing may be mounted at a clean path, or nil.
func refuse(path string, reserved []string) error {
	if !filepath.IsAbs(path) || isSystem(path) {
		return fmt.Errorf("%s is a system directory", path)
	}
	if strings.Count(path, "/") > maxDepth {
		return fmt.Errorf("the path has more than %d elements", maxDepth)
	}
	for _, own := range reserved {
		if real, _ := filepath.EvalSymlinks(own); overlaps(path, own) || overlaps(path, real) {
			return fmt.Errorf("%s overlaps the worker's own files", path)
		}
	}
	return nil
}

// resolve follows the symbolic links in a path as far as the job's account can. It returns the resulting path, and the
// longest part of it that exists.
func (v *View) resolve(path string) (real, existing string) {
	real, existing = path, "/"
	_ = v.As.Do(func() error { // if this fails, so does the mount
		for dir := path; len(dir) > 1; dir = filepath.Dir(dir) {
			if found, err := filepath.EvalSymlinks(dir + "/"); err == nil {
				real, existing = filepath.Join(found, path[len(dir):]), found
				break
			}
		}
		return nil
	})
	return real, existing
}

// layout describes how a job's namespace differs from the host. Its paths contain no symbolic links.
type layout struct {
	targets []target // the copy comes first
}

// target makes the directory source appear at path.
type target struct {
	path, source string
	link         bool // as a symbolic link, rather than a mount
}

func (l *layout) isTarget(path string) bool {
	return slices.ContainsFunc(l.targets, func(t target) bool { return t.path == path })
}

func (l *layout) leadsToTarget(dir string) bool {
	return slices.ContainsFunc(l.targets, func(t target) bool { return within(t.path, dir) })
}
