package recipe

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// localPackage is a directory of the project that a recipe installs.
type localPackage struct {
	dir     string
	virtual bool // uv installs only its dependencies
	member  bool // the package is a member of the recipe's uv workspace
}

// finder finds the parts of a project that a dependency file refers to.
type finder struct {
	files   Project
	project []string // the paths of the project's files

	packages []localPackage
	archives []string // wheels, source archives and directories of them
	outside  []string // relative paths that leave the project
	visited  []string // the requirements files already read

	copies        []string // the paths that the recipe installs as non-editable
	copiesMembers bool     // a source in the uv workspace has editable = false
}

// add records a dependency on a local path, which is given relative to base. If the path is a package that has not been
// seen before, add returns its directory, and otherwise "".
func (f *finder) add(base, name string) string {
	switch dir := path.Join(base, name); {
	case name == "" || path.IsAbs(name) || strings.Contains(name, "://"):
	case dir != "." && !entropy.LocalPath(dir):
		f.outside = append(f.outside, dir)
	case !exists(f.files, path.Join(dir, pyprojectFile)) && !exists(f.files, path.Join(dir, "setup.py")):
		f.archives = append(f.archives, dir)
	case !slices.ContainsFunc(f.packages, func(p localPackage) bool { return p.dir == dir }):
		f.packages = append(f.packages, localPackage{dir: dir})
		return dir
	}
	return ""
}

// localRequirement matches a requirement that may be a path. Its groups are the option and the path.
var localRequirement = lazyregexp.New(`^(?:(-e|--editable|-f|--find-links)[ =]*)?(?:[\w.-]+(?:\[.*?\])? *@ *)?["']?(?:file:)?([^-"'\[;#][^"'\[;#]*)`)

// addRequirements adds the paths in the lines of a requirements file. pip resolves them in its working directory, cwd.
func (f *finder) addRequirements(file, cwd string, lines []string) {
	f.visited = append(f.visited, file)
	for _, line := range lines {
		for _, included := range Included(file, []byte(line)) {
			if !slices.Contains(f.visited, included) && len(f.visited) < entropy.MaxSetupFiles {
				f.addRequirements(included, cwd, requirementLines(readText(f.files, included)))
			}
		}
		line, _, _ = strings.Cut(line, " --")
		m := localRequirement().FindStringSubmatch(line)
		if m == nil {
			continue
		}
		switch name := strings.TrimSpace(m[2]); {
		case m[1] == "-f" || m[1] == "--find-links":
			f.addLinks(cwd, name)
			f.addLinks(path.Dir(file), name)
		case m[1] != "" || strings.HasPrefix(name, ".") || strings.Contains(name, "/") || path.Ext(name) == ".whl":
			f.add(cwd, name)
			if m[1] == "" {
				f.copies = append(f.copies, path.Join(cwd, name))
			}
		}
	}
}

// addLinks records a directory of package archives, as given to --find-links.
func (f *finder) addLinks(base, name string) {
	if dir := path.Join(base, name); name != "" && !path.IsAbs(name) && !strings.Contains(name, "://") && !slices.Contains(f.archives, dir) {
		f.archives = append(f.archives, dir)
	}
}

// addWorkspace adds a uv project, the members of its workspace and their path dependencies.
func (f *finder) addWorkspace(root string) {
	f.addUV(".", root)
	workspace := readPyproject(f.files, root)
	for _, name := range f.project {
		if path.Base(name) == pyprojectFile && workspace.hasMember(root, path.Dir(name)) {
			f.addUV(".", path.Dir(name))
		}
	}
	for _, name := range workspace.Tool.UV.FindLinks {
		f.addLinks(root, name)
	}
	for line := range strings.Lines(readText(f.files, path.Join(root, lockFile))) { // scan rather than parse: every job reads this file, which can be megabytes
		var p struct{ Source map[string]string }
		if !strings.HasPrefix(line, "source") || strings.Contains(line, "://") || toml.Unmarshal([]byte(line), &p) != nil {
			continue
		}
		f.addLinks(root, p.Source["registry"])
		if name := p.Source["directory"]; name != "" {
			f.copies = append(f.copies, path.Join(root, name))
		}
		for _, key := range []string{"editable", "directory", "virtual", "path"} {
			f.addUV(root, p.Source[key])
		}
	}
	for i := range f.packages {
		p := &f.packages[i]
		project := readPyproject(f.files, p.dir)
		p.member, p.virtual = workspace.hasMember(root, p.dir), p.dir == root && project.Build == nil
		if packaged := project.Tool.UV.Package; packaged != nil {
			p.virtual = !*packaged
		}
	}
}

// addUV records a local uv package and the local paths that it lists as dependency sources.
func (f *finder) addUV(base, name string) {
	dir := f.add(base, name)
	if dir == "" {
		return
	}
	sources := readPyproject(f.files, dir).Tool.UV.Sources
	for _, dependency := range slices.Sorted(maps.Keys(sources)) {
		alternatives, _ := sources[dependency].([]any)
		for _, source := range append(alternatives, sources[dependency]) {
			table, _ := source.(map[string]any)
			target, _ := table["path"].(string)
			f.addUV(dir, target)
			switch editable, stated := table["editable"].(bool); {
			case editable:
			case target != "":
				f.copies = append(f.copies, path.Join(dir, target))
			case stated:
				f.copiesMembers = true
			}
		}
	}
}

// addPyproject records dir as a package to install. It skips a directory whose pyproject.toml only lists dependencies,
// as for a folder of standalone scripts.
func (f *finder) addPyproject(dir string) {
	p := readPyproject(f.files, dir)
	if p.Build != nil || len(p.Project.Scripts)+len(p.Project.Dynamic) > 0 || exists(f.files, path.Join(dir, "setup.py")) ||
		len(f.below(path.Join(dir, "src"))) > 0 {
		f.add(".", dir)
	}
}

// below returns the project's files in a directory, relative to it.
func (f *finder) below(dir string) (names []string) {
	for _, name := range f.project {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok || dir == "." {
			names = append(names, rest)
		}
	}
	return names
}

// metadataFiles describe a package and its build.
var metadataFiles = []string{pyprojectFile, "setup.py", "setup.cfg", "hatch.toml", "hatch_build.py", "pdm_build.py"}

// metadata returns the text of a package's metadata files.
func (f *finder) metadata(dir string) string {
	var text strings.Builder
	for _, name := range metadataFiles {
		text.WriteString(readText(f.files, path.Join(dir, name)) + "\n")
	}
	return text.String()
}

var (
	importRoot = lazyregexp.New(`^([^/]+/){1,2}__init__\.py$`)
	// notEditable matches the builds that compile Python files, or whose editable installs rebuild on import.
	notEditable = lazyregexp.New(`["']mesonpy["']|mypycify|hooks\.mypyc`)
)

// layout returns the __init__.py files of the top-level Python packages in dir. An editable install may record the
// names of those packages, so adding or removing one requires a rebuild.
func (f *finder) layout(dir string) (files []string) {
	names := f.below(dir)
	for _, name := range names {
		if importRoot().MatchString(name) && !slices.Contains(names, path.Join(name, "../../__init__.py")) {
			files = append(files, path.Join(dir, name))
		}
	}
	return files
}
