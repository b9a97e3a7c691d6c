package persistence

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Check tries whether this process can write in a data directory. Its error is an
// [entropy.Error] that says what is wrong and what to do: the file system is read-only or
// has no inodes left, or something there belongs to somebody else.
func Check(dir string) error {
	probe := filepath.Join(dir, "probe")
	f, err := os.OpenFile(probe, os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		err = errors.Join(f.Close(), os.Remove(probe))
	}
	if err != nil {
		return dirError(dir, err)
	}
	if path := locked(dir, 2); path != "" {
		return notOurs(dir, path)
	}
	return nil
}

// lookAt bounds how many names of one directory are looked at: what a stranger made is
// among many.
const lookAt = 100

// locked returns something in a directory that this process may not write; "" when it found
// nothing. It looks into directories down to a depth.
func locked(dir string, depth int) string {
	d, err := os.Open(dir)
	if err != nil {
		return dir
	}
	defer d.Close() //nolint:errcheck // it was only read
	names, _ := d.ReadDir(lookAt)
	for _, e := range names {
		if e.Name() == "lost+found" { // belongs to root on every ext4 file system
			continue
		}
		path := filepath.Join(dir, e.Name())
		err := unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS)
		if errors.Is(err, os.ErrPermission) && !protectedByWorker(path) {
			return path
		}
		if e.IsDir() && depth > 0 {
			if inner := locked(path, depth-1); inner != "" {
				return inner
			}
		}
	}
	return ""
}

// protectedByWorker reports whether path is in the state directory of this account's worker,
// which keeps the inputs of jobs read-only. entropy up puts that directory inside its own.
func protectedByWorker(path string) bool {
	return filepath.Base(filepath.Dir(path)) == "worker-state" && ownerOf(path) == account(os.Geteuid())
}

// notOurs says who may write a data directory or something in it, and who is to.
func notOurs(dir, path string) error {
	me, owner := account(os.Geteuid()), ownerOf(path)
	if fi, err := os.Stat(path); err == nil && owner == me && fi.Mode()&0o200 == 0 {
		// The hint covers the neighbors, because SQLite gives its other files the mode of the database.
		return entropy.Errorf(entropy.CodeInvalid, "%s cannot be written: it is read-only", path).WithHint("chmod u+w %s/*", filepath.Dir(path))
	}
	e := entropy.Errorf(entropy.CodeInvalid, "%s cannot be written: it belongs to %s, and this process runs as %s", path, owner, me)
	if all := ownerOf(dir); all != me {
		return e.WithHint("run as %s, or choose another --data", all)
	}
	return e.WithHint("chown -R %s %s", me, dir)
}

// ownerOf returns to whom a path belongs, or what of it is there.
func ownerOf(path string) string {
	fi, err := os.Stat(existing(path))
	if err != nil {
		return "another user"
	}
	return account(system.OwnerOf(fi))
}

// account returns the name of a user, or the number of one without a name.
func account(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
