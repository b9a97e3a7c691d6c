package workspace

import (
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

// maxTemp is the maximum length of a job's TMPDIR, in bytes. Unix socket paths are limited to 107 bytes, and programs
// create sockets deep below TMPDIR: Ray adds 68 bytes, and Python's multiprocessing 32.
const maxTemp = 36

// tempDir is the subdirectory of the state directory that holds the temporary directories.
const tempDir = "tmp"

// TempHome is the subdirectory of a temporary directory that serves as HOME for a job that has no other.
const TempHome = ".home"

// innerTemp is the temporary directory in a mounted workspace.
const innerTemp = "/T"

// linkDirs lists the locations for a short symlink to a long directory, best first.
var linkDirs = []string{"/tmp", "/var/tmp", "/dev/shm"}

// temps manages one temporary directory per assignment. They are on the same file system as the workspaces, so that
// files can be renamed between the two and one free space check covers both.
type temps struct {
	dir  string // absolute
	link string // name of a short symlink to dir; "" if dir is short enough
	mode os.FileMode
}

func newTemps(state string) temps {
	t := temps{dir: filepath.Join(state, tempDir), mode: 0o700}
	if len(t.dir)+1+len(shortName(""))+len(innerTemp) > maxTemp {
		t.link = shortName(t.dir)
	}
	return t
}

// shortName returns an eight-character hash of s.
func shortName(s string) string {
	sum := sha256.Sum256([]byte(s))
	return lowerBase32.EncodeToString(sum[:5])
}

var lowerBase32 = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567")

// MakeTemp makes the private temporary directory of an assignment unless it exists, and
// returns the name that the job gets as TMPDIR.
func (r *Root) MakeTemp(id entropy.AssignmentID) (string, error) {
	path := r.temps.of(id)
	err := unlessExists(os.Mkdir(path, 0o700))
	if errors.Is(err, fs.ErrNotExist) { // the parent is missing, perhaps removed by a cleanup
		err = errors.Join(os.MkdirAll(r.temps.dir, 0o700), os.Chmod(r.temps.dir, r.temps.mode), os.Mkdir(path, 0o700))
	}
	if err != nil {
		return "", fmt.Errorf("make the temporary directory: %w", err)
	}
	return filepath.Join(r.temps.name(), filepath.Base(path)), nil
}

// MakeInnerTemp makes a second temporary directory, inside the assignment's workspace, and returns a short name for it.
// Call [Root.MakeTemp] first. The name leads through a symlink but does not end in one, which find and du would not follow.
func (r *Root) MakeInnerTemp(id entropy.AssignmentID) (string, error) {
	dir, link := r.Dir(id).path, r.temps.workspaceLink(id)
	if err := errors.Join(unlessExists(os.Mkdir(dir+innerTemp, 0o700)), unlessExists(os.Symlink(dir, link))); err != nil {
		return "", fmt.Errorf("make the temporary directory: %w", err)
	}
	return filepath.Join(r.temps.name(), filepath.Base(link), innerTemp), nil
}

// Temp returns the real, possibly long path of an assignment's temporary directory: the inner one, if it has one.
func (r *Root) Temp(id entropy.AssignmentID) string {
	if dir, err := os.Readlink(r.temps.workspaceLink(id)); err == nil {
		return dir + innerTemp
	}
	return r.OuterTemp(id)
}

// OuterTemp returns the real path of the directory that [Root.MakeTemp] makes. It needs no system call.
func (r *Root) OuterTemp(id entropy.AssignmentID) string { return r.temps.of(id) }

// RemoveTemp removes the temporary directory of an assignment and all that is in
// it. It is not an error if it does not exist.
func (r *Root) RemoveTemp(id entropy.AssignmentID) error {
	err := r.removeTemp(r.temps.of(id))
	if unix.Unlink(r.temps.workspaceLink(id)) == nil {
		err = errors.Join(err, r.removeTemp(r.Dir(id).path+innerTemp))
	}
	return err
}

func (r *Root) removeTemp(path string) error {
	if err := unix.Rmdir(path); err == nil || errors.Is(err, unix.ENOENT) {
		return nil
	}
	if r.shared != "" {
		_ = unix.Lchown(path, os.Geteuid(), os.Getegid()) // revoke the job's access, in case the removal fails
	}
	return removeAll(path)
}

func (t *temps) of(id entropy.AssignmentID) string { return t.dir + "/" + shortName(string(id)) }

// workspaceLink returns the path of the symlink that [Root.MakeInnerTemp] creates.
func (t *temps) workspaceLink(id entropy.AssignmentID) string { return t.of(id + innerTemp) }

// sweep removes the listed directories except those in keep. It also removes this user's dangling symlinks to
// deleted data directories.
func (t *temps) sweep(list []fs.DirEntry, keep map[string]bool) (err error) {
	for _, link := range linksOf("") {
		if _, err := os.Stat(link); errors.Is(err, fs.ErrNotExist) {
			_ = os.Remove(link) // it is recreated if it is needed
		}
	}
	for _, e := range list {
		if !keep[e.Name()] {
			err = errors.Join(err, removeAll(filepath.Join(t.dir, e.Name())))
		}
	}
	return err
}

// linkPrefix is the name prefix of all symlinks in linkDirs.
const linkPrefix = "entropy-"

// name returns a short path for the directory, creating a symlink if necessary. It returns the long path if no symlink
// can be created.
func (t *temps) name() string {
	if t.link == "" {
		return t.dir
	}
	for _, in := range linkDirs {
		for n := range 10 { // another user may be squatting on a name
			link := in + "/" + linkPrefix + t.link
			if n > 0 {
				link += strconv.Itoa(n)
			}
			if t.isLink(link) {
				return link
			}
			err := os.Symlink(t.dir, link)
			if err == nil || t.isLink(link) {
				return link
			}
			if !errors.Is(err, fs.ErrExist) {
				break
			}
		}
	}
	return t.dir
}

// isLink reports whether link belongs to this user and points to t.dir.
func (t *temps) isLink(link string) bool {
	target, _ := os.Readlink(link)
	return target == t.dir && owned(link)
}

// ownLink reports whether link belongs to this user and appears to point to a worker's temporary or scratch directory.
func ownLink(link string) bool {
	target, err := os.Readlink(link)
	base := filepath.Base(target)
	return err == nil && (base == tempDir || base == scratchDir) && owned(link)
}

// owned reports whether this user owns the symlink.
func owned(link string) bool {
	var st unix.Stat_t
	return unix.Lstat(link, &st) == nil && int(st.Uid) == os.Geteuid()
}

// links returns the existing symlinks to t.dir.
func (t *temps) links() []string {
	if t.link == "" {
		return nil
	}
	return slices.DeleteFunc(linksOf(t.link), func(link string) bool { return !t.isLink(link) })
}

// linksOf returns this user's symlinks whose names start with linkPrefix followed by name.
func linksOf(name string) (found []string) {
	for _, in := range linkDirs {
		list, _ := filepath.Glob(in + "/" + linkPrefix + name + "*")
		found = append(found, slices.DeleteFunc(list, func(link string) bool { return !ownLink(link) })...)
	}
	return found
}

// NameScratch creates a symlink to a member's working directory, with the same path on all hosts of a multi-node
// attempt. Launchers such as mpirun expect their working directory to exist on every host. If several members share
// a host, the link points to the first.
func (r *Root) NameScratch(id, attempt entropy.AssignmentID) (string, error) {
	name := linkDirs[0] + "/" + linkPrefix + string(attempt)
	err := os.Symlink(r.Dir(id).Scratch(), name)
	if errors.Is(err, fs.ErrExist) && ownLink(name) {
		err = nil
	}
	if err != nil {
		return "", fmt.Errorf("name the working directory: %w", err)
	}
	return name, nil
}

// ForgetScratch removes a symlink made by [Root.NameScratch], if it points to this assignment's directory.
func (r *Root) ForgetScratch(id entropy.AssignmentID, name string) {
	if target, err := os.Readlink(name); err == nil && target == r.Dir(id).Scratch() {
		_ = os.Remove(name)
	}
}

// Program returns the path for a copy of this executable that all jobs can run.
func (r *Root) Program() string { return filepath.Join(filepath.Dir(r.path), programFile) }

// KeepTemp touches the symlink to the temporary directories, so that /tmp cleaners do not remove it.
// Call it every few hours.
func (r *Root) KeepTemp() {
	now := unix.NsecToTimespec(time.Now().UnixNano())
	for _, link := range r.temps.links() {
		_ = unix.UtimesNanoAt(unix.AT_FDCWD, link, []unix.Timespec{now, now}, unix.AT_SYMLINK_NOFOLLOW) // a missing link is recreated when needed
	}
}

// ForgetTemp removes the symlink to the temporary directories. No job may still be using it.
func (r *Root) ForgetTemp() {
	for _, link := range r.temps.links() {
		_ = os.Remove(link)
	}
}
