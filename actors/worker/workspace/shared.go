package workspace

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

// Where jobs run by accounts of their own, their directories cannot be in the worker's:
// that is closed to them, with its key, its spool and, below the data of a control plane,
// all tokens. They are in a directory that everybody may pass and only the worker may list.

// sharedPrefix begins the names of all such directories.
const sharedPrefix = "entropy-jobs-"

// ownerFile names the worker's directory.
const ownerFile = "worker"

// programFile is a copy of the worker's program; see [Root.Program].
const programFile = "program"

// MakeShared makes the directory for the jobs of a worker that runs them by other accounts:
// on the disk of its state directory if everybody can reach a place there, below /var/lib
// or /var/tmp otherwise.
func MakeShared(state string) (string, error) {
	var errs []error
	for _, parent := range []string{passable(state), "/var/lib", "/var/tmp"} {
		if parent == "" {
			continue
		}
		dir := filepath.Join(parent, sharedPrefix+strings.ToLower(rand.Text()[:8]))
		err := os.Mkdir(dir, 0o711)
		if err == nil {
			if err = os.WriteFile(filepath.Join(dir, ownerFile), []byte(state+"\n"), 0o600); err == nil {
				return dir, nil
			}
			_ = os.RemoveAll(dir)
		}
		errs = append(errs, err)
	}
	return "", fmt.Errorf("create a directory for jobs that run under their own accounts: %w", errors.Join(errs...))
}

// passable returns the last directory on the way to dir that everybody may pass, if it is on
// the same disk; else "". The root of all is left to its owner.
func passable(dir string) string {
	var there unix.Stat_t
	if unix.Stat(dir, &there) != nil {
		return ""
	}
	found, at := "", ""
	for _, name := range strings.Split(strings.Trim(dir, "/"), "/") {
		at += "/" + name
		var st unix.Stat_t
		if unix.Stat(at, &st) != nil || st.Mode&0o001 == 0 {
			break
		}
		if found = ""; st.Dev == there.Dev {
			found = at
		}
	}
	return found
}

// OpenShared returns the workspaces in a directory that [MakeShared] made, and makes it
// again if it is gone. Those that are still in the state directory are found as well.
func OpenShared(state, shared string) (*Root, error) {
	r, err := OpenRoot(state)
	if shared == "" || err != nil {
		return r, err
	}
	if list, _ := os.ReadDir(r.path); len(list) > 0 { // from when they ran by the worker's account
		r.before = r.path
	}
	r.path, r.temps, r.shared, r.state = filepath.Join(shared, workDir), newTemps(shared), shared, state
	r.temps.mode = 0o711
	for _, dir := range []string{shared, r.path, r.temps.dir, r.emptyInputs()} {
		if err := makePassable(dir); err != nil {
			return nil, err
		}
	}
	return r, os.WriteFile(filepath.Join(shared, ownerFile), []byte(state+"\n"), 0o600)
}

// makePassable makes a directory that everybody may pass and only this user may change.
func makePassable(dir string) error {
	if err := os.Mkdir(dir, 0o711); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make the jobs' directory: %w", err)
	}
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return fmt.Errorf("make the jobs' directory: %w", err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR || int(st.Uid) != os.Geteuid() {
		return entropy.Errorf(entropy.CodeConflict, "%s is not a directory owned by the worker", dir).
			WithHint("remove it, or remove its entry from guards.json in the worker's data directory")
	}
	return os.Chmod(dir, 0o711) // whatever the umask was
}

// Close removes a shared directory in which nothing is left, or whose worker's directory was
// removed.
func (r *Root) Close() {
	if r.shared == "" {
		return
	}
	if _, err := os.Lstat(r.state); errors.Is(err, fs.ErrNotExist) {
		_ = removeAll(r.shared)
		return
	}
	for _, dir := range []string{r.path, r.temps.dir, r.emptyInputs(), filepath.Join(r.shared, "overlay")} {
		_ = unix.Rmdir(dir)
	}
	if list, err := os.ReadDir(r.shared); err == nil &&
		!slices.ContainsFunc(list, func(e fs.DirEntry) bool { return e.Name() != ownerFile && e.Name() != programFile }) {
		_ = os.RemoveAll(r.shared) // it is made again when it is needed
	}
}
