// Package atomicfile writes whole files atomically and durably. A reader sees the
// old content or the new, never a mixture, and so does a restart after a power cut.
//
// The content goes into a temporary file in the same directory, named
// ".NAME.RANDOM", which is synced and then given its final name. The temporary
// file is removed on failure; only a crash can leave it behind.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// Write replaces the file at path with data, or creates it. The file gets exactly
// the given mode, whatever the umask. A symbolic link at path is replaced, not
// followed. If only the final sync of the directory fails, the new content is in
// place but may not survive a power cut.
func Write(path string, data []byte, mode fs.FileMode) error {
	temp, err := writeTemp(path, data, mode)
	if err != nil {
		return err
	}
	if err := os.Rename(temp, path); err != nil {
		os.Remove(temp)
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// Create is like [Write], but never replaces a file: if path exists, the error
// matches [fs.ErrExist]. It requires a file system with hard links.
func Create(path string, data []byte, mode fs.FileMode) error {
	temp, err := writeTemp(path, data, mode)
	if err != nil {
		return err
	}
	err = os.Link(temp, path)
	os.Remove(temp)
	if err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory durable: files that were created, renamed
// or removed before the call stay so after a power cut. Windows cannot sync a
// directory, so there SyncDir only checks that it can be opened.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if runtime.GOOS == "windows" {
		return nil
	}
	return d.Sync()
}

// IsTemp reports whether name is a temporary file of [Write] or [Create] for path,
// such as a crash leaves behind.
func IsTemp(name, path string) bool {
	return filepath.Dir(name) == filepath.Dir(path) && strings.HasPrefix(filepath.Base(name), tempPrefix(path))
}

func tempPrefix(path string) string { return "." + filepath.Base(path) + "." }

// writeTemp writes data to a new, synced file beside path and returns its name.
func writeTemp(path string, data []byte, mode fs.FileMode) (string, error) {
	f, err := os.CreateTemp(filepath.Dir(path), tempPrefix(path)+"*") // mode 0600 until it is complete
	if err != nil {
		return "", err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		os.Remove(f.Name())
		return "", err
	}
	return f.Name(), nil
}
