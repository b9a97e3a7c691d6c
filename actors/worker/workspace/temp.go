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
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

// maxTemp is the longest TMPDIR that a job gets, in bytes. The name of a UNIX
// socket has at most 107, and programs put theirs deep below TMPDIR: Ray takes 68
// of them, Python's multiprocessing 32.
const maxTemp = 36

// tempDir is where temporary directories are, below the state directory.
const tempDir = "tmp"

// linkDirs are where a short name for a long directory may be, the best first.
var linkDirs = []string{"/tmp", "/var/tmp", "/dev/shm"}

// temps are the temporary directories of assignments: one for each, which lies on
// the same file system as everything else of it, so that a file can be renamed
// from there, and room is counted once.
type temps struct {
	dir  string // absolute
	link string // a short name for dir; "" where dir itself is short
	mode os.FileMode
}

func newTemps(state string) temps {
	t := temps{dir: filepath.Join(state, tempDir), mode: 0o700}
	if len(t.dir)+1+len(shortName("")) > maxTemp {
		t.link = shortName(t.dir)
	}
	return t
}

// shortName returns eight characters that stand for s.
func shortName(s string) string {
	sum := sha256.Sum256([]byte(s))
	return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:5]))
}

// MakeTemp makes the private temporary directory of an assignment unless it exists, and
// returns the name that the job gets as TMPDIR.
func (r *Root) MakeTemp(id entropy.AssignmentID) (string, error) {
	path := r.temps.of(id)
	err := unlessExists(os.Mkdir(path, 0o700))
	if errors.Is(err, fs.ErrNotExist) { // somebody has tidied up
		err = errors.Join(os.MkdirAll(r.temps.dir, 0o700), os.Chmod(r.temps.dir, r.temps.mode), os.Mkdir(path, 0o700))
	}
	if err != nil {
		return "", fmt.Errorf("make the temporary directory: %w", err)
	}
	return filepath.Join(r.temps.name(), filepath.Base(path)), nil
}

// Temp returns the temporary directory of an assignment by its own name, which may be
// long.
func (r *Root) Temp(id entropy.AssignmentID) string { return r.temps.of(id) }

// RemoveTemp removes the temporary directory of an assignment and all that is in
// it. It is not an error if it does not exist.
func (r *Root) RemoveTemp(id entropy.AssignmentID) error {
	path := r.temps.of(id)
	if err := unix.Rmdir(path); err == nil || errors.Is(err, unix.ENOENT) {
		return nil
	}
	if r.shared != "" {
		_ = unix.Lchown(path, os.Geteuid(), os.Getegid()) // in case it stays
	}
	return removeAll(path)
}

func (t *temps) of(id entropy.AssignmentID) string { return t.dir + "/" + shortName(string(id)) }

// sweep removes the listed directories but those in keep, and the links
// of this user's that lead to data directories that are gone.
func (t *temps) sweep(list []fs.DirEntry, keep map[string]bool) (err error) {
	for _, link := range linksOf("") {
		if _, err := os.Stat(link); errors.Is(err, fs.ErrNotExist) {
			_ = os.Remove(link) // one that is missed is made again
		}
	}
	for _, e := range list {
		if !keep[e.Name()] {
			err = errors.Join(err, removeAll(filepath.Join(t.dir, e.Name())))
		}
	}
	return err
}

// linkPrefix begins the names of all links.
const linkPrefix = "entropy-"

// name returns a short name for the directory, which is a link to it if it has to
// be. Where no link can be made the name is long.
func (t *temps) name() string {
	if t.link == "" {
		return t.dir
	}
	for _, in := range linkDirs {
		for n := range 10 { // others may have taken a name, to annoy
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

// isLink reports whether link is this user's and leads to the directory.
func (t *temps) isLink(link string) bool {
	target, _ := os.Readlink(link)
	return target == t.dir && owned(link)
}

// ownLink reports whether link is this user's and may lead to temporary directories.
func ownLink(link string) bool {
	target, err := os.Readlink(link)
	base := filepath.Base(target)
	return err == nil && (base == tempDir || base == scratchDir) && owned(link)
}

// owned reports whether a link is this user's.
func owned(link string) bool {
	var st unix.Stat_t
	return unix.Lstat(link, &st) == nil && int(st.Uid) == os.Geteuid()
}

// links returns the links to the directory that are there.
func (t *temps) links() []string {
	if t.link == "" {
		return nil
	}
	return slices.DeleteFunc(linksOf(t.link), func(link string) bool { return !t.isLink(link) })
}

// linksOf returns this user's links whose names begin so.
func linksOf(name string) (found []string) {
	for _, in := range linkDirs {
		list, _ := filepath.Glob(in + "/" + linkPrefix + name + "*")
		found = append(found, slices.DeleteFunc(list, func(link string) bool { return !ownLink(link) })...)
	}
	return found
}

// NameScratch gives the working directory of a member of a job on several hosts the name that
// those of all members have, of the attempt that they are of. Programs that start others by
// the name of their own directory, as mpirun does, find them so. Of several members on one
// host the first has the name.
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

// ForgetScratch removes a name of [Root.NameScratch] if it is this assignment's.
func (r *Root) ForgetScratch(id entropy.AssignmentID, name string) {
	if target, err := os.Readlink(name); err == nil && target == r.Dir(id).Scratch() {
		_ = os.Remove(name)
	}
}

// Program returns where this program may be copied to, so that all jobs can start it.
func (r *Root) Program() string { return filepath.Join(filepath.Dir(r.path), programFile) }

// KeepTemp marks the short name of the temporary directories as used, so that
// programs that remove old files from /tmp leave it. Call it every few hours.
func (r *Root) KeepTemp() {
	now := unix.NsecToTimespec(time.Now().UnixNano())
	for _, link := range r.temps.links() {
		_ = unix.UtimesNanoAt(unix.AT_FDCWD, link, []unix.Timespec{now, now}, unix.AT_SYMLINK_NOFOLLOW) // one that is gone is made again
	}
}

// ForgetTemp removes the short name of the temporary directories. No job may use it.
func (r *Root) ForgetTemp() {
	for _, link := range r.temps.links() {
		_ = os.Remove(link)
	}
}
