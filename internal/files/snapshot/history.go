package snapshot

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// historyParts are the entries of .git that make up the history. The others, such as config and hooks, may hold credentials.
var historyParts = []string{"HEAD", "index", "objects", "refs", "packed-refs", "shallow"}

// rareHistoryParts belong to the history of a repository with that format.
var rareHistoryParts = []string{"reftable", "sharedindex.*"}

// historyLines returns the lines of an .entropyignore that ship the history in a .git directory. The pattern matches
// that directory, and ends with a slash.
func historyLines(pattern, local string) []string {
	lines := []string{"!" + pattern, pattern + "*"}
	for _, part := range historyParts {
		lines = append(lines, "!"+pattern+part)
	}
	for _, part := range rareHistoryParts {
		if found, _ := fs.Glob(os.DirFS(local), part); len(found) > 0 { // the patterns are valid
			lines = append(lines, "!"+pattern+part)
		}
	}
	return lines
}

// surveyRepository describes a .git entry, of whose objects it counts at most limit. The kind is 0 if there is no history
// to ship, as in a worktree or a submodule.
func surveyRepository(local string, limit int) (OmissionKind, content) {
	if info, err := os.Lstat(local); err != nil || !info.IsDir() ||
		!exists(filepath.Join(local, "HEAD")) || exists(filepath.Join(local, "objects", "info", "alternates")) {
		return 0, content{}
	}
	c := content{Files: 1}
	_ = filepath.WalkDir(filepath.Join(local, "objects"), func(_ string, d fs.DirEntry, err error) error { // the size is an estimate
		if c.More = c.Files > limit; c.More {
			return fs.SkipAll
		}
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil {
				c.count("", info.Size())
			}
		}
		return nil
	})
	return GitHistory, c
}

// addGitConfig adds a configuration in place of the one at local. It has only the settings that Git needs to read the
// repository and to compare files. A copy has other inodes and change times, so Git must not take those for edits.
func (w *walker) addGitConfig(local, name string) {
	var text strings.Builder
	text.WriteString("[core]\n\tcheckStat = minimal\n\ttrustctime = false\n")
	git := exec.CommandContext(w.ctx, "git", "config", "-z", "--get-regexp",
		`^(core\.(repositoryformatversion|filemode|symlinks|autocrlf|eol|abbrev)|extensions\.(objectformat|refstorage))$`)
	git.Dir = filepath.Dir(filepath.Dir(local))
	out, _ := git.Output() // without Git, assume the default format
	for setting := range strings.SplitSeq(string(out), "\x00") {
		key, value, _ := strings.Cut(setting, "\n")
		if section, variable, _ := strings.Cut(key, "."); value != "" && strings.Trim(strings.ToLower(value), "abcdefghijklmnopqrstuvwxyz0123456789") == "" {
			text.WriteString("[" + section + "]\n\t" + variable + " = " + value + "\n")
		}
	}
	if runtime.GOOS == "windows" { // every shipped file is executable
		text.WriteString("[core]\n\tfilemode = false\n")
	}
	from := source{local: local, content: []byte(text.String()), generated: true}
	from.stamp.size = int64(text.Len())
	if info, err := os.Stat(local); err == nil {
		from.stamp.modified = info.ModTime().UnixNano()
	}
	w.add(tree.Entry{Kind: tree.File, Path: name, Mode: 0o644, Size: from.stamp.size}, from)
}

// inGit reports whether a path is below a .git directory.
func inGit(name string) bool { return strings.Contains("/"+name, "/.git/") }
