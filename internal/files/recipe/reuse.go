package recipe

import (
	"cmp"
	_ "embed"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// The first build of a project installs everything, as the user's own command would. If an edit needs another build,
// reuse.py derives an environment from that complete one. Dependencies that the project's code computes are known only
// after a build, so a derived build turns into a complete one if it finds that they have changed.

//go:embed reuse.py
var reuseProgram string

// ownPackage tells reuse.py how to build one of the project's packages.
type ownPackage struct {
	Dir     string       `json:"dir"`
	Options string       `json:"options"` // the end of its line in a requirements file
	System  *buildSystem `json:"system"`  // nil if only the installer can provide the build's tools
}

// buildSystem is the build-system table of a pyproject.toml.
type buildSystem struct {
	Backend  string   `toml:"build-backend" json:"backend"`
	Path     []string `toml:"backend-path" json:"path"`
	Requires []string `json:"requires"`
}

var (
	uvBuildSetting = lazyregexp.New(`no-build-isolation|extra-build-|build-constraint`)
	projectName    = lazyregexp.New(`^[\w.-]*`)
)

// ownPackage describes the package in dir.
func (r *Recipe) ownPackage(f *finder, dir string) ownPackage {
	own, p := ownPackage{Dir: dir, Options: f.options[dir]}, f.files.pyproject(dir)
	system := cmp.Or(p.Build, &buildSystem{Requires: []string{"setuptools>=40.8.0"}})
	system.Backend = cmp.Or(system.Backend, "setuptools.build_meta:__legacy__")
	if len(system.Requires) == 0 {
		return own
	}
	if r.kind == uvProject && (system.Backend == "uv_build" || f.uvChoosesTools || slices.ContainsFunc(system.Requires, func(requirement string) bool {
		return f.sources[normalName(requirement)]
	})) {
		return own
	}
	own.System = system
	return own
}

// normalName returns the name in a requirement, in a form that can be compared.
func normalName(requirement string) string {
	return strings.ToLower(strings.ReplaceAll(strings.ReplaceAll(projectName().FindString(requirement), "_", "-"), ".", "-"))
}

// finishSteps returns the steps that follow the installation of the project's packages in a complete build.
func (r *Recipe) finishSteps(f *finder, packages []ownPackage, editable []string) []string {
	root := path.Dir(r.file)
	settings := map[string]any{"uv": r.kind == uvProject, "root": root, "workspace": cmp.Or(f.workspace, root), "editable": editable, "keep": r.named,
		"packages": packages, "indexes": f.indexes, "archives": f.archives}
	write := func(name, content string) string { return shell.Words("printf", "%s", content) + " > ../" + name }
	return []string{write("settings.json", asJSON(settings)), write("relocate.py", relocateProgram), write("reuse.py", reuseProgram),
		python + " -BEs ../reuse.py finish"}
}

// ScriptFrom returns a build script that reuses the dependencies of the complete environment in dir.
func (b *Build) ScriptFrom(dir string) string {
	const otherDependencies = "75" // see reuse.py
	derive := shell.Words(dir+"/bin/python", "-BEs", path.Dir(dir)+"/reuse.py", "derive")
	return strings.Join(slices.Concat(b.prepare, []string{
		note("the dependencies are already installed; building only the project's own packages"),
		"{ " + derive + `; code=$?; [ $code = ` + otherDependencies + ` ] || exit $code; }`,
		note("the project's packages now have other dependencies; installing everything again"),
		`rm -rf "$ENTROPY_ENV_DIR" && mkdir "$ENTROPY_ENV_DIR"`, b.Install,
	}), " && ")
}

// Reusable reports whether the environment in dir has the project's own packages, so that others can be derived from it.
// The path of such an environment depends on what its worker has cached.
func Reusable(dir string) bool {
	_, err := os.Stat(path.Dir(dir) + "/reuse.py")
	return err == nil
}
