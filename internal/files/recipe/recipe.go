// Package recipe turns a job's setup into a shell script and the files that it depends on.
package recipe

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// Recipe is how an environment is built.
type Recipe struct {
	Script   string   // the build script, run with sh -c
	Required []string // paths in the job's working directory
	Optional []string // paths that are dependencies if they exist
	Patterns []string // for [path.Match]; matching paths are dependencies too
	// Requirements are files that may include others with -r or -c; see [Budget.Included].
	Requirements []string

	// Git and Here describe the job, for [Recipe.Build].
	Git  string // see [entropy.Tree.Git]
	Here bool   // see [entropy.Setup.Files]

	kind   kind
	named  []string // see [entropy.Setup.Files]
	file   string   // the dependency file, unless kind is command
	extras []string // of the project's own package
}

const (
	python     = `"$ENTROPY_ENV_DIR/bin/python"`
	makeVenv   = `python3 -m venv "$ENTROPY_ENV_DIR"`
	pipInstall = python + ` -m pip install --no-input --disable-pip-version-check `
	pipScript  = makeVenv + ` && ` + pipInstall + `-r `

	// The directory for Python interpreters that uv downloads is set next to the environment. The default is below the
	// build's home directory, which may be deleted after the build.
	uv        = `UV_PROJECT_ENVIRONMENT="$ENTROPY_ENV_DIR" UV_PYTHON_INSTALL_DIR="${ENTROPY_ENV_DIR%/*}/python" uv `
	uvOptions = `--compile-bytecode --link-mode copy --project `
	uvScript  = uv + `sync --frozen --no-install-workspace ` + uvOptions

	condaScript = `rmdir "$ENTROPY_ENV_DIR" && if command -v micromamba >/dev/null; then set -- micromamba create --yes; ` +
		`elif command -v mamba >/dev/null; then set -- mamba env create; elif command -v conda >/dev/null; then set -- conda env create; ` +
		`else echo "this worker has no micromamba, mamba or conda in its PATH" >&2; exit 127; ` +
		`fi && CONDA_ALWAYS_YES=true MAMBA_ALWAYS_YES=true "$@" --prefix "$ENTROPY_ENV_DIR" --file `
)

// Files gives access to a job's files. Paths are clean, and relative to its working directory.
type Files interface {
	// Read returns the content of a file of at most [MaxFile] bytes, and whether there is one.
	Read(name string) ([]byte, bool)
}

// MaxFile is the size in bytes up to which a file is read to plan a setup.
const MaxFile = 16 << 20

// For returns the recipe for a job's setup. If the setup's command is the path of a dependency file, such as
// requirements.txt, the file's content selects the recipe. If the files argument is nil or lacks that file, the file's
// name selects it. Errors have CodeInvalid.
func For(setup *entropy.Setup, files Files) (Recipe, error) {
	limited := &reader{files: files}
	r, err := choose(setup, limited)
	return r, cmp.Or(limited.Err(), err)
}

func choose(setup *entropy.Setup, files *reader) (r Recipe, err error) {
	text, extras := cutExtras(strings.TrimSpace(setup.Command))
	r = Recipe{Script: setup.Command, Required: slices.Clone(setup.Files), named: setup.Files, file: path.Clean(text), extras: extras}
	if r.kind, err = recognize(text, files); err != nil {
		return r, err
	}
	if r.kind == command {
		r.Optional, r.Patterns = namedPaths(text)
		r.Requirements = slices.DeleteFunc(slices.Clone(r.Optional), func(p string) bool { return path.Ext(p) != ".txt" })
		return r, nil
	}
	r.Required = append(r.Required, r.file)
	switch dir := path.Dir(r.file); r.kind {
	case requirements:
		r.Script, r.Requirements = pipScript+shell.Words("./"+r.file), []string{r.file}
	case conda:
		r.Script, r.Requirements = condaScript+shell.Words("./"+r.file), []string{r.file}
		if ext := path.Ext(r.file); ext != ".yml" && ext != ".yaml" { // conda selects the file format by its extension
			r.Script = shell.Words("cp", "./"+r.file, "./"+r.file+".yml") + " && " + r.Script + ".yml"
		}
	case npm:
		r.useNPM(dir)
	case uvProject:
		r.Script, r.Required = uvScript+shell.Words("./"+dir)+r.uvExtras(), append(r.Required, path.Join(dir, pyprojectFile))
		r.Optional = []string{path.Join(dir, ".python-version"), path.Join(dir, "uv.toml")}
		root := workspaceOf(files, dir)
		if root != dir {
			r.Optional = append(r.Optional, path.Join(root, ".python-version"), path.Join(root, "uv.toml"))
		}
		if lock := path.Join(root, lockFile); path.Base(r.file) != lockFile {
			if r.Optional = append(r.Optional, lock); !files.exists(lock) {
				r.Script = uv + "lock --project " + shell.Words("./"+dir) + " && " + r.Script
			}
		}
	default:
		r.Script = makeVenv
		if p := files.pyproject(dir); len(p.Project.Dependencies) > 0 {
			wanted := strings.ReplaceAll(shell.Words(p.Project.Dependencies...), "{root:uri}", "file:"+url.PathEscape(dir)) // Hatch's notation
			r.Script += " && " + pipInstall + "-- " + wanted
		}
	}
	return r, nil
}

var withExtras = lazyregexp.New(`^([\w./-]+\.(?:toml|lock|py|txt|ya?ml))\[(\w[\w.-]*(?:, ?\w[\w.-]*)*)\]$`)

// cutExtras splits a setup such as pyproject.toml[test,docs].
func cutExtras(text string) (rest string, extras []string) {
	if m := withExtras().FindStringSubmatch(text); m != nil {
		return m[1], strings.Fields(strings.ReplaceAll(m[2], ",", " "))
	}
	return text, nil
}

// uvExtras returns the options of uv sync that select the extras.
func (r *Recipe) uvExtras() string {
	return strings.Join(append([]string{""}, r.extras...), " --extra ")
}

// pipExtras returns the suffix of pip's argument that selects the extras, quoted for the shell.
func (r *Recipe) pipExtras() string {
	if len(r.extras) == 0 {
		return ""
	}
	return "'[" + strings.Join(r.extras, ",") + "]'"
}

var word = lazyregexp.New(`"([^"]*)"|'([^']*)'|([^\s"';&|<>()=]+)`)

// namedPaths returns the words of a shell command that could be paths in the working directory. The second result lists
// those that are wildcard patterns. A lone "*" does not count as a pattern, because every edit to the project would
// then cause a rebuild.
func namedPaths(command string) (paths, patterns []string) {
	for _, m := range word().FindAllStringSubmatch(command, -1) {
		if p := path.Clean(m[1] + m[2] + m[3]); jobs.LocalPath(p) {
			paths = append(paths, p)
			if strings.ContainsAny(m[3], "*?[") && strings.Trim(p, "*") != "" {
				patterns = append(patterns, strings.ReplaceAll(p, "[!", "[^"))
			}
		}
	}
	return paths, patterns
}

var include = lazyregexp.New(`(?m)^[\x{FEFF} \t]*(?:- +)?(?:-r|-c|--requirement|--constraint)[ =]*(?:file:)?(\S+)`)

// Included returns the files that a requirements file or a conda environment includes.
func (b *Budget) Included(file string, content []byte) []string {
	b.File = file
	return b.included(file, decode(content))
}

func (b *Budget) included(file, text string) (paths []string) {
	for line := range strings.Lines(text) {
		if !b.Spend(itemSteps + 2*len(line)) {
			return nil
		}
		if m := include().FindStringSubmatch(line); m != nil {
			paths = b.appendPath(paths, path.Dir(file), m[1])
		}
	}
	return slices.DeleteFunc(paths, func(p string) bool { return !jobs.LocalPath(p) })
}
