package snapshot

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

// checkoutOf returns the top of the Git checkout that contains dir, and the names on the way from there to dir. Outside a
// checkout, it returns "".
func checkoutOf(dir string) (top string, below []string) {
	for top = dir; excludeFile(top) == ""; top = filepath.Dir(top) {
		if top == filepath.Dir(top) {
			return "", nil
		}
		below = slices.Insert(below, 0, filepath.Base(top))
	}
	return top, below
}

// StaysBelow is the line of an .entropyignore that declines to ship the checkout around its directory.
const StaysBelow = staysPrefix + "../"

// Enclosing returns the top of the Git checkout in which dir, a path without links, is a subdirectory. It returns "" if
// there is none, if Git ignores dir, if the checkout holds the home directory, or if dir has the line [StaysBelow].
func Enclosing(dir string) string {
	top, below := checkoutOf(dir)
	if home := realHome(); len(below) == 0 || strings.HasPrefix(home+string(filepath.Separator), strings.TrimRight(top, `/\`)+string(filepath.Separator)) {
		return ""
	}
	var rs rules
	prefix := ""
	for _, name := range below {
		rs, _ = rs.withDir(filepath.Join(top, prefix), prefix) // listing the project reports a bad file
		if r := rs.match(prefix+name, true); r != nil && !r.negated {
			return ""
		}
		prefix += name + "/"
	}
	if own, _ := rules(nil).withFile(filepath.Join(dir, ownIgnoreFile), ""); slices.ContainsFunc(own, func(r rule) bool { return r.remark && r.text == "../" }) {
		return ""
	}
	return top
}

// globalIgnoreFile returns the path of the user's global ignore file for a checkout.
func globalIgnoreFile(top string) string {
	git := exec.Command("git", "config", "--path", "core.excludesFile")
	git.Dir = top
	out, _ := git.Output()                 // it fails if the setting is absent
	config := os.Getenv("XDG_CONFIG_HOME") //nolint:forbidigo // Git's setting, not ours
	return cmp.Or(strings.TrimSpace(string(out)), filepath.Join(cmp.Or(config, filepath.Join(realHome(), ".config")), "git", "ignore"))
}
