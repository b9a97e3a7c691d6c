package workspace

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Give makes a user the owner of the job's directories, so that only that user and the worker can access them. The
// worker's own files, such as logs and checkpoint state, stay inaccessible to the user. Pass true for `filled` if the
// directories already contain files. None of the job's processes may be running yet.
func (d Dir) Give(uid, gid int, filled bool) error {
	if err := d.Chown(uid, gid, filled); err != nil {
		return err
	}
	return d.Share(gid)
}

// Chown is the first step of [Dir.Give]. The user cannot reach the directories until [Dir.Share].
func (d Dir) Chown(uid, gid int, filled bool) error {
	for _, dir := range []string{d.Scratch(), d.Artifacts()} {
		if err := unix.Lchown(dir, uid, gid); err != nil {
			return fmt.Errorf("give %s to user %d: %w", dir, uid, err)
		}
	}
	if filled {
		for _, dir := range []string{d.Scratch(), d.Inputs(), d.path + "/checkpoint"} {
			if err := giveAll(dir, uid, gid); err != nil {
				return fmt.Errorf("give %s to user %d: %w", dir, uid, err)
			}
		}
	}
	return nil
}

// Share lets a group enter the workspace. From then on, another job of the same account can replace files in it with
// symlinks, so the worker must have finished filling it.
func (d Dir) Share(gid int) error {
	if err := unix.Lchown(d.path, os.Geteuid(), gid); err != nil {
		return fmt.Errorf("open %s to group %d: %w", d.path, gid, err)
	}
	return unix.Chmod(d.path, 0o710)
}

// giveAll changes the owner of a tree recursively. The tree need not exist.
func giveAll(dir string, uid, gid int) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path == dir {
			return filepath.SkipDir
		}
		if err != nil {
			return err
		}
		return unix.Lchown(path, uid, gid)
	})
}

// TakeBack revokes the user's access to the workspace, so that another job can reuse the UID. The job's processes
// must be gone.
func (d Dir) TakeBack() error { return unix.Chmod(d.path, 0o700) }

// GiveTemp makes a user the owner of an empty temporary directory.
func (r *Root) GiveTemp(path string, uid, gid int) error { return unix.Lchown(path, uid, gid) }
