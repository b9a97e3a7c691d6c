package snapshot

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/smallfile"
)

// excludeFile returns the path of info/exclude if dir is the top of a checkout, a submodule or a worktree, and
// otherwise "". See gitrepository-layout(5).
func excludeFile(dir string) string {
	git := filepath.Join(dir, ".git")
	if named := pathIn(git, "gitdir: "); named != "" {
		git = named
	} else if !exists(filepath.Join(git, "HEAD")) {
		return ""
	}
	if common := pathIn(filepath.Join(git, "commondir"), ""); common != "" {
		git = common
	}
	return filepath.Join(git, "info", "exclude")
}

// pathIn reads a file that contains prefix followed by a path, and returns that path. It returns "" if there is no such file.
func pathIn(file, prefix string) string {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, err := smallfile.Read(file)
	name, ok := strings.CutPrefix(strings.TrimRight(string(text), "\r\n"), prefix)
	switch {
	case err != nil || !ok:
		return ""
	case filepath.IsAbs(name):
		return name
	}
	return filepath.Join(filepath.Dir(file), name)
}

var submodulePath = regexp.MustCompile(`(?m)^\s*path\s*=\s*"?(.*?)"?\s*$`)

// emptySubmodules returns the paths in a .gitmodules file that are empty directories.
func emptySubmodules(file string) (names []string) {
	text, _ := smallfile.Read(file) // the upload reports an unreadable file
	for _, match := range submodulePath.FindAllStringSubmatch(string(text), -1) {
		if list, err := os.ReadDir(filepath.Join(filepath.Dir(file), match[1])); err == nil && len(list) == 0 {
			names = append(names, match[1])
		}
	}
	return names
}

// isLFSPointer reports whether a file stands for content that Git LFS has not fetched. A pointer has a version, a
// hash and a size, so its length rules out most files without opening them.
func isLFSPointer(local string, size int64) bool {
	if size < 120 || size > 150 {
		return false
	}
	text, err := smallfile.Read(local)
	return err == nil && bytes.HasPrefix(text, []byte("version https://git-lfs.github.com/spec/v1"))
}
