//go:build linux && cgo

package servercmd

import (
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// warnOfRootFiles warns about files that only root can use. Releases before 0.4.0 created such files when run with sudo.
func warnOfRootFiles(a *cli.App, data, location string) {
	me, err := user.Current()
	if err != nil || os.Geteuid() == 0 || ownedByRoot(filepath.Join(data, fabric.JournalFile)) {
		return
	}
	paths := backupPaths(location)
	if _, err := os.Stat(filepath.Join(data, fabric.JournalFile)); err == nil {
		paths = append(paths, data)
	}
	if paths = slices.DeleteFunc(paths, func(path string) bool { return !hasRootFiles(path) }); len(paths) > 0 {
		a.Notef("warning: root owns some of the files, so backups by the account %s can fail; run: %s",
			me.Username, cli.ShellWords(append([]string{"sudo", "chown", "-RH", me.Username + ":"}, paths...)))
	}
}

// backupPaths returns the paths that belong to the backups in a location. That is the directory itself if it holds
// nothing else, and otherwise only the entries in it that backups create.
func backupPaths(location string) (paths []string) {
	entries, _ := os.ReadDir(location) // an S3 location yields no entries
	for _, e := range entries {
		if slices.Contains([]string{"format", "list", "blob", "lock", "restored"}, e.Name()) {
			paths = append(paths, filepath.Join(location, e.Name()))
		}
	}
	if len(paths) > 0 && len(paths) == len(entries) {
		return []string{location}
	}
	return paths
}

func hasRootFiles(top string) bool {
	found := ownedByRoot(top)
	_ = filepath.WalkDir(top+"/", func(path string, e fs.DirEntry, err error) error {
		if found || err != nil || e.Name() == "lost+found" {
			return fs.SkipDir
		}
		found = e.Type() != fs.ModeSymlink && ownedByRoot(path)
		return nil
	})
	return found
}

// ownedByRoot reports whether only root may write a file.
func ownedByRoot(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && system.OwnerOf(fi) == 0 && fi.Mode()&0o022 == 0
}
