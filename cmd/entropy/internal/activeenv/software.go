package activeenv

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// askTimeout is how long an interpreter may take to print its version.
const askTimeout = 5 * time.Second

var (
	configuredVersion = lazyregexp.New(`(?m)^version(?:_info)? *= *(\S+)`)
	madeByUV          = lazyregexp.New(`(?m)^uv *=`)
	condaRequest      = lazyregexp.New(`(?m)^# (?:create|install|update) specs: .*`)
	requestedName     = lazyregexp.New(`['"](?:[^'"]*::)?([\w.-]+)`)
)

// Software lists what a worker's build of e should have too: its Python packages, its R packages, and the conda packages
// that the user asked for. Conda's other packages differ between operating systems.
func (e *Environment) Software() installed.List {
	files, requested := os.DirFS(e.Path), map[string]bool{}
	for _, line := range condaRequest().FindAllString(e.read("conda-meta/history"), -1) {
		for _, m := range requestedName().FindAllStringSubmatch(line, -1) {
			requested[installed.Name(m[1])] = true
		}
	}
	glob := func(pattern string) ([]string, error) { return fs.Glob(files, pattern) }
	list := installed.Read(glob, func(name string) bool { return requested[name] || strings.HasPrefix(name, "r-") })
	if m := configuredVersion().FindStringSubmatch(e.read("pyvenv.cfg")); m != nil && list.Python != installed.Minor(m[1])+"t" {
		list.Python = installed.Minor(m[1])
	}
	origins, _ := glob(sitePackages + "*.dist-info/direct_url.json") // the pattern is valid
	for _, file := range origins {
		name, _, _ := strings.Cut(path.Base(path.Dir(file)), "-")
		if info, err := os.Stat(origin(files, path.Dir(file))); err == nil && info.IsDir() {
			list.Packages[installed.Name(name)] = "" // the recorded version does not follow the checkout
		}
	}
	return list
}

// SystemPython returns the minor version of the Python that c would run outside any environment, or "".
func SystemPython(c Command) string {
	if len(c.Argv) == 0 || !runsPython().MatchString(c.text()) && !strings.HasPrefix(filepath.Base(c.Argv[0]), "python") {
		return ""
	}
	python := installed.Interpreter(c.Argv[0], filepath.SplitList(c.Env["PATH"]))
	if version := installed.VersionOf(python); version != "" || python == "" {
		return version
	}
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout) // pyenv and macOS have launchers
	defer cancel()
	ask := exec.CommandContext(ctx, python, "--version")
	ask.Dir, ask.WaitDelay = c.Dir, askTimeout
	answer, _ := ask.Output() // then the version is not known
	return installed.Minor(strings.TrimSpace(strings.TrimPrefix(string(answer), "Python ")))
}

// RecipeCommand returns a shell command that writes a recipe for e into the current directory. env has the user's variables.
func (e *Environment) RecipeCommand(env map[string]string) string {
	switch {
	case exists(e.Path, "conda-meta", "pixi"): // pixi keeps no history of requests
		return shell.Words("pixi", "workspace", "export", "conda-environment", "--environment", filepath.Base(e.Path), "environment.yml")
	case exists(e.Path, "conda-meta"):
		tool := "conda"
		if env["CONDA_EXE"] == "" && env["MAMBA_EXE"] != "" {
			tool = strings.TrimSuffix(filepath.Base(env["MAMBA_EXE"]), ".exe")
		} else if env["CONDA_EXE"] == "" && strings.Contains(e.read("conda-meta/history"), "micromamba ") {
			tool = "micromamba"
		}
		return shell.Words(tool, "env", "export", "--from-history", "--prefix", e.Path) + " > environment.yml"
	case madeByUV().MatchString(e.read("pyvenv.cfg")):
		return shell.Words("uv", "pip", "freeze", "--exclude-editable", "--python", e.Path) + " > requirements.txt"
	case exists(e.Path, "Scripts"):
		return shell.Words(filepath.Join(e.Path, "Scripts", "python"), "-m", "pip", "freeze", "--exclude-editable") + " > requirements.txt"
	case !exists(e.Path, "bin", "pip"): // a pip from elsewhere can list it
		return shell.Words("pip", "--python", e.Path, "freeze", "--exclude-editable") + " > requirements.txt"
	}
	return shell.Words(filepath.Join(e.Path, "bin", "python"), "-m", "pip", "freeze", "--exclude-editable") + " > requirements.txt"
}

// read returns the text of a file in e, or "".
func (e *Environment) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(e.Path, name))
	return string(text)
}
