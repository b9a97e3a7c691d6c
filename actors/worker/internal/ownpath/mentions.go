package ownpath

import (
	"bytes"
	"cmp"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Limits of the search for paths in a job's scripts.
const (
	maxScript = 1 << 20 // bytes of one file
	maxText   = 4 << 20 // bytes of all files
	maxUser   = 64      // bytes of a user name
	maxWords  = 2000    // words that are tried as file names
)

var (
	usualHome  = lazyregexp.New(`^(/root|/(?:home|Users)/[^/]+)(?:/|$)`)
	word       = lazyregexp.New(`[^\s"'=;&|()<>]+`)
	buildTools = []string{"cmake", "ctest", "make", "ninja"}
	// leavesNamespace matches programs that resolve paths outside the job's mount namespace.
	leavesNamespace = lazyregexp.New(`\b(apptainer|singularity|docker|podman|nerdctl|enroot|ssh)\b`)

	createsEnvironment = lazyregexp.New(`-m\s*venv\s|\bvirtualenv\s+[-.$"/~]|\bvirtualenv\s+v?env\b|\buv\s+(sync|venv|add)\b`)
	createsDirectory   = lazyregexp.New(`\b(mkdir|makedirs|clone|rsync)\b[^\n;&|]*`)
	userName           = lazyregexp.New(`\$(USER\b|LOGNAME\b|\{USER\}|\{LOGNAME\}|\(whoami\)|\(id -un\))`)
)

// mentions finds the paths that a job names in its command, its scripts and the variables that the user set.
type mentions struct {
	spec    *entropy.JobSpec
	scripts []byte // without comments
	home    string // the submitter's home directory, or ""
}

// readMentions reads the batch script, and the shipped scripts that it or the command names.
func (v *View) readMentions() *mentions {
	m, dir := &mentions{spec: v.Spec}, v.Workspace.Scratch()
	_ = v.As.Do(func() error { // if this fails, so does the job's start
		if v.Spec.Batch != nil {
			m.read(filepath.Join(v.Workspace.Inputs(), v.Spec.Command[0]), true)
		}
		words := word().FindAllString(strings.Join(v.Spec.Command, " ")+" "+string(m.scripts), maxWords)
		if slices.ContainsFunc(words, func(w string) bool { return slices.Contains(buildTools, w) }) {
			caches, _ := jobfs.Glob(dir, "*/CMakeCache.txt") // the pattern is valid
			words = append(append(words, caches...), "CMakeCache.txt", "Makefile")
		}
		for _, name := range slices.Compact(slices.Sorted(slices.Values(words))) {
			if filepath.IsLocal(name) && len(m.scripts) < maxText {
				m.read(filepath.Join(dir, name), isScript(name))
			}
		}
		return nil
	})
	user := cmp.Or(v.Spec.Env["USER"], v.Spec.Env["LOGNAME"], v.As.Name)
	if text := m.text(); len(user) <= maxUser && userName().MatchString(text) {
		m.scripts = []byte(strings.ReplaceAll(userName().ReplaceAllLiteralString(text, user), `"`, ""))
	}
	if home := v.Spec.Env["HOME"]; filepath.IsAbs(home) {
		m.home = filepath.Clean(home)
	} else if guess := usualHome().FindStringSubmatch(v.dir); guess != nil {
		if m.home = guess[1]; !m.namesInHome(v.dir) {
			m.home = ""
		}
	}
	return m
}

// isScript tells code and configuration from logs and results, in which a path has no effect.
func isScript(name string) bool {
	return slices.Contains([]string{".sh", ".bash", ".py", ".R", ".r", ".jl", ".m", ".pl", ".js", ".yaml", ".yml", ".toml"}, filepath.Ext(name)) ||
		slices.Contains([]string{"CMakeCache.txt", "Makefile"}, filepath.Base(name))
}

// read adds a file if it is known to be a script, or begins with #!.
func (m *mentions) read(name string, known bool) {
	f, err := openReal(name)
	if err != nil {
		return // most words are not files
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 2)) // after an error, a part is still worth searching
	if !known && string(text) != "#!" {
		return
	}
	rest, _ := io.ReadAll(io.LimitReader(f, maxScript))
	for line := range bytes.Lines(append(text, rest...)) {
		if line = bytes.TrimSpace(line); !bytes.HasPrefix(line, []byte("#")) || bytes.HasPrefix(line, []byte("#!")) {
			m.scripts = append(append(m.scripts, line...), '\n')
		}
	}
}

// openReal opens a regular file by its real path. A link in /proc/self would bypass the permissions of the worker's directories.
func openReal(name string) (io.ReadCloser, error) {
	real, err := filepath.EvalSymlinks(name)
	if err != nil {
		return nil, err
	}
	return jobfs.Open(real)
}

func (m *mentions) text() string { return strings.Join(m.spec.Command, " ") + "\n" + string(m.scripts) }

func (m *mentions) contains(text string) bool { return strings.Contains(m.text(), text) }

func (m *mentions) names(dir string) bool { return m.namesExactly(dir) || m.namesInHome(dir) }

func (m *mentions) namesExactly(dir string) bool {
	return shipped.NamedBy(m.spec, m.scripts, dir) != ""
}

// namesInHome reports whether the job names dir relative to the home directory.
func (m *mentions) namesInHome(dir string) bool {
	if !within(dir, m.home) {
		return false
	}
	below := strings.TrimPrefix(dir, m.home)
	return below == "" && m.contains("~/") ||
		slices.ContainsFunc([]string{"~", "~" + filepath.Base(m.home), "$HOME", "${HOME}", `$HOME"`, `${HOME}"`}, func(home string) bool {
			return m.namesExactly(home + below)
		})
}

// belowHome returns a path relative to the submitter's home directory, if it lies below that.
func (m *mentions) belowHome(path string) (string, bool) {
	below, ok := strings.CutPrefix(path, m.home+"/")
	return below, ok && m.home != ""
}

// creates reports whether the job seems to create a directory, given the end of its path.
func (m *mentions) creates(below string) bool {
	return slices.ContainsFunc(createsDirectory().FindAllString(m.text(), -1), func(command string) bool { return strings.Contains(command, "/"+below) })
}
