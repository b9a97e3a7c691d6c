package dirlock

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// state is the content and modification time of a lock file.
type state struct {
	content string
	touched int64
}

// holder returns the holder's description, sanitized because anyone who can write to the directory controls it.
func (s state) holder() string {
	line, _, _ := strings.Cut(s.content, "\n")
	if line == "" || strings.ContainsFunc(line, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "another attempt"
	}
	return line
}

func (l *Lock) read() (s state, err error) {
	err = l.as.Do(func() error {
		f, err := os.OpenFile(l.path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil || !info.Mode().IsRegular() {
			return cmp.Or(err, fmt.Errorf("%s is not a regular file", l.path))
		}
		content, err := io.ReadAll(io.LimitReader(f, maxContent))
		s = state{string(content), info.ModTime().UnixNano()}
		return err
	})
	return s, err
}

// gone reports whether an error means that the file was removed, here or by another NFS client.
func gone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESTALE) }

// refresh clears an NFS client's cached lookup result, which may say that the lock file does not exist.
func (l *Lock) refresh() {
	_ = l.as.Do(func() error { // if this fails, the next read returns the error
		for _, name := range []string{filepath.Dir(filepath.Dir(l.path)), filepath.Dir(l.path)} {
			dir, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
			if err != nil {
				return err
			}
			dir.Close()
		}
		return nil
	})
}

func (l *Lock) create() error {
	return l.as.Do(func() error {
		if err := l.makeDir(); err != nil {
			return err
		}
		f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			return err
		}
		_ = f.Chmod(0o644) // the next attempt may have another account; some file systems have no modes
		_, err = f.WriteString(l.content)
		if err = errors.Join(err, f.Close()); err != nil {
			_ = os.Remove(l.path) // if this fails, the lock goes stale
		}
		return err
	})
}

// makeDir creates the lock's directory, which is as writable as the job's.
func (l *Lock) makeDir() error {
	dir := filepath.Dir(l.path)
	outer, err := os.Stat(filepath.Dir(dir))
	if err == nil {
		err = os.Mkdir(dir, 0o755)
	}
	if err == nil {
		if f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0); err == nil {
			_ = f.Chmod(outer.Mode().Perm() | 0o755) // some file systems have no modes
			f.Close()
		}
	} else if errors.Is(err, fs.ErrExist) {
		if info, err := os.Lstat(dir); err == nil && !info.IsDir() { // a symlink could lead to the user's own .gitignore
			return fmt.Errorf("%s is not a directory", dir)
		}
		return nil
	}
	return err
}

// remove removes the lock file or the probe, and their directory if it is then empty.
func (l *Lock) remove(name string) error {
	return l.as.Do(func() error {
		if info, err := os.Lstat(filepath.Dir(l.path)); err != nil || !info.IsDir() { // a symlink could lead to the user's own .gitignore
			return cmp.Or(err, error(unix.ENOTDIR))
		}
		err := os.Remove(name)
		_ = unix.Rmdir(filepath.Dir(l.path)) // fails if the next holder already uses the directory
		return err
	})
}

func (l *Lock) probePath() string { return filepath.Join(filepath.Dir(l.path), "asked") }

// ask creates the probe, which asks the holder to prove that it is alive.
func (l *Lock) ask() error {
	err := l.as.Do(func() error {
		if err := l.makeDir(); err != nil {
			return err
		}
		return os.Mkdir(l.probePath(), 0o755)
	})
	if errors.Is(err, fs.ErrExist) || gone(err) { // another attempt is probing too, or has just removed the directory
		return nil
	}
	return err
}

func (l *Lock) asked() bool {
	return l.as.Do(func() error { _, err := os.Lstat(l.probePath()); return err }) == nil
}
