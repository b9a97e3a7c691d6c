//go:build unix

package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/persistence"
)

// KeptFolder holds the copies that [Dir.Keep] makes. It is neither replicated nor backed up.
const KeptFolder = "standby.kept"

const timeInName = "20060102T150405.000Z"

// Keep saves a standalone copy of the data directory before its history is replaced, and returns the copy's path.
// There must be no concurrent writers. Repeating the call makes no second copy.
func (d Dir) Keep(ctx context.Context) (path string, err error) {
	var newest time.Time
	for _, rel := range databases {
		if info, err := os.Stat(d.join(rel)); err == nil && info.ModTime().After(newest) {
			newest = info.ModTime()
		}
	}
	path = filepath.Join(d.Path, KeptFolder, newest.UTC().Format(timeInName))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	temp := filepath.Join(d.Path, KeptFolder, ".partial")
	if err = os.RemoveAll(temp); err == nil {
		err = d.copyTo(ctx, temp)
	}
	if err == nil {
		err = system.SyncFileSystem(temp)
	}
	if err == nil {
		err = errors.Join(os.Rename(temp, path), persistence.SyncDir(filepath.Dir(path)))
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("it may have work that the primary lacks, and cannot keep a copy of that: %w", err), os.RemoveAll(temp))
	}
	return path, nil
}

// copyTo hard-links the files that never change, and copies the databases, logs and keys.
func (d Dir) copyTo(ctx context.Context, to string) error {
	return datadir.Walk(d.Path, func(rel string, e fs.DirEntry, err error) error {
		switch {
		case rel == KeptFolder:
			return fs.SkipDir
		case err != nil || ctx.Err() != nil:
			return errors.Join(err, ctx.Err())
		case !e.Type().IsRegular(), !guarded(rel) && !strings.HasSuffix(rel, "-wal") && !strings.HasPrefix(rel, "ca-"):
			return nil
		}
		name := filepath.Join(to, rel)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			return err
		}
		if core.ValidSHA256(e.Name()) && os.Link(d.join(rel), name) == nil {
			return nil
		}
		if info, err := e.Info(); err == nil && datadir.Apart(d.Path, d.join(rel)) { // the file store may be far larger than this disk
			if space, err := floor.Measure(d.Path); err == nil && space.Room() < info.Size() {
				return fmt.Errorf("the file store does not fit on the disk of %s; mount or link a larger one at %s", d.Path, d.join(KeptFolder))
			}
		}
		return copyFile(d.join(rel), name)
	})
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it was only read
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// maxKept is the maximum number of paths that Kept returns.
const maxKept = 5

// Kept returns the paths of the newest copies that Keep has made. A copy stays on disk until an operator removes it.
func (d Dir) Kept() (paths []string) {
	names, _ := fs.Glob(os.DirFS(d.Path), KeptFolder+"/*Z") // the pattern is valid
	for _, rel := range names[max(0, len(names)-maxKept):] {
		paths = append(paths, d.join(rel))
	}
	return paths
}
