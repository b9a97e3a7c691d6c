package recipe

import (
	"iter"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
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
	files    *reader
	resolve  func(name string) string // see [Project]
	project  []string                 // the paths of the project's files
	listSize int                      // the cost of keeping all those paths

	packages []localPackage
	archives []string // wheels, source archives and directories of them
	outside  []string // relative paths that leave the project
	visited  []string // the requirements files already read

	copies        []string // the paths that the recipe installs as non-editable
	copiesMembers bool     // a source in the uv workspace has editable = false

	indexes []string          // the lines of requirements files that tell pip where to find packages
	options map[string]string // the options that follow a path in a requirements file
	implied bool              // the recipe installs the project's root package, although its file does not name it

	workspace      string          // the root of the uv workspace
	sources        map[string]bool // the packages for which uv has a source, by normalName
	uvChoosesTools bool            // uv has settings for the tools that build packages
}

// scan returns the project's files for one search through their names, or nil if the budget is spent.
func (f *finder) scan() []string {
	if !f.files.Spend(f.listSize / 512) {
		return nil
	}
	return f.project
}

// add records a dependency on a local path, which is given relative to base. If the path is a package that has not been
// seen before, add returns its directory, and otherwise "".
func (f *finder) add(base, name string) string {
	switch dir := path.Join(base, name); {
	case name == "" || path.IsAbs(name) || strings.Contains(name, "://") || !f.files.Spend(itemSteps+4*len(dir)+len(f.packages)):
	case dir != "." && !jobs.LocalPath(dir):
		f.outside = append(f.outside, dir)
	case !f.files.exists(path.Join(dir, pyprojectFile)) && !f.files.exists(path.Join(dir, "setup.py")):
		f.archives = append(f.archives, dir)
	case !slices.ContainsFunc(f.packages, func(p localPackage) bool { return p.dir == dir }):
		f.packages = append(f.packages, localPackage{dir: dir})
		return dir
	}
	return ""
}

// localRequirement matches a requirement that may be a path. Its groups are the option and the path.
var localRequirement = lazyregexp.New(`^(?:(-e|--editable|-f|--find-links)[ =]*)?(?:[\w.-]+(?:\[.*?\])? *@ *)?["']?(?:file:)?([^-"'\[;#][^"'\[;#]*)`)

var indexOption = lazyregexp.New(`^(-[if]|--((extra-)?index-url|no-index|find-links|trusted-host|pre|(no|only)-binary))`)

// addRequirements adds the paths in the lines of a requirements file. pip resolves them in its working directory, cwd.
func (f *finder) addRequirements(file, cwd string, lines iter.Seq[string]) {
	f.visited = append(f.visited, file)
	for line := range lines {
		if f.files.File = file; !f.files.Spend(itemSteps + len(f.visited)) {
			return
		}
		for _, included := range f.files.included(file, line) {
			if !slices.Contains(f.visited, included) && len(f.visited) < jobs.MaxSetupFiles {
				f.addRequirements(included, cwd, requirementLines(f.files.text(included)))
			}
		}
		if indexOption().MatchString(line) {
			f.indexes = append(f.indexes, line)
		}
		start, _, _ := strings.Cut(line, " --")
		m := localRequirement().FindStringSubmatch(start)
		if m == nil {
			continue
		}
		switch name := strings.TrimSpace(m[2]); {
		case m[1] == "-f" || m[1] == "--find-links":
			f.addLinks(cwd, name)
			f.addLinks(path.Dir(file), name)
		case m[1] != "" || strings.HasPrefix(name, ".") || strings.Contains(name, "/") || path.Ext(name) == ".whl":
			f.options[f.add(cwd, name)] = line[len(start):]
			if m[1] == "" {
				f.copies = f.files.appendPath(f.copies, cwd, name)
			}
		}
	}
}

// addLinks records a directory of package archives, as given to --find-links.
func (f *finder) addLinks(base, name string) {
	if name == "" || path.IsAbs(name) || strings.Contains(name, "://") {
		return
	}
	if dir := path.Join(base, name); f.files.Spend(len(dir)+len(f.archives)*(1+len(dir)/256)) && !slices.Contains(f.archives, dir) {
		f.archives = append(f.archives, dir)
	}
}

// addWorkspace adds a uv project, the members of its workspace and their path dependencies.
func (f *finder) addWorkspace(root string) {
	f.workspace = root
	f.uvChoosesTools = uvBuildSetting().MatchString(f.files.text(path.Join(root, pyprojectFile)) + f.files.text(path.Join(root, "uv.toml")))
	f.addUV(".", root)
	workspace := f.files.pyproject(root)
	for _, name := range f.scan() {
		if path.Base(name) == pyprojectFile && workspace.hasMember(&f.files.Budget, root, path.Dir(name)) {
			f.addUV(".", path.Dir(name))
		}
	}
	for _, name := range workspace.Tool.UV.FindLinks {
		f.addLinks(root, name)
	}
	lock := path.Join(root, lockFile)
	locked, _ := f.files.read(lock)
	for line := range strings.Lines(decode(locked)) { // scan rather than parse: every job reads this file, which can be megabytes
		var p struct{ Source map[string]string }
		if !strings.HasPrefix(line, "source") || strings.Contains(line, "://") || !f.files.Spend(itemSteps*len(line)) {
			continue
		}
		f.files.File = lock
		if _, err := f.files.decodeTOML(line, &p); err != nil {
			continue
		}
		f.addLinks(root, p.Source["registry"])
		if name := p.Source["directory"]; name != "" {
			f.copies = f.files.appendPath(f.copies, root, name)
		}
		for _, key := range []string{"editable", "directory", "virtual", "path"} {
			f.addUV(root, p.Source[key])
		}
	}
	for i := range f.packages {
		p := &f.packages[i]
		project := f.files.pyproject(p.dir)
		p.member, p.virtual = workspace.hasMember(&f.files.Budget, root, p.dir), p.dir == root && project.Build == nil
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
	sources := f.files.pyproject(dir).Tool.UV.Sources
	for _, dependency := range slices.Sorted(maps.Keys(sources)) {
		f.sources[normalName(dependency)] = true
		alternatives, _ := sources[dependency].([]any)
		for _, source := range append(alternatives, sources[dependency]) {
			table, _ := source.(map[string]any)
			target, _ := table["path"].(string)
			f.addUV(dir, target)
			switch editable, stated := table["editable"].(bool); {
			case editable:
			case target != "":
				f.copies = f.files.appendPath(f.copies, dir, target)
			case stated:
				f.copiesMembers = true
			}
		}
	}
}

// addPyproject records dir as a package to install. It skips a directory whose pyproject.toml only lists dependencies,
// as for a folder of standalone scripts, unless the setup has requested its package.
func (f *finder) addPyproject(dir string, requested bool) {
	p := f.files.pyproject(dir)
	if requested || p.Build != nil || len(p.Project.Scripts)+len(p.Project.Dynamic) > 0 || f.files.exists(path.Join(dir, "setup.py")) ||
		len(f.below(path.Join(dir, "src"))) > 0 {
		f.add(".", dir)
	}
}

// pathDependency matches a dependency on a path in a pyproject.toml, as pip, Hatch, PDM and Poetry write it.
var pathDependency = lazyregexp.New(`(?:@ *(?:\{root:uri\}/|file:///\$\{PROJECT_ROOT\}/|file:)|\bpath *= *["'])([^"'\s;#]+)`)

// pathDependencies returns the packages that the pyproject.toml of another one names by their path. pip copies them, so
// the build depends on all their files.
func (r *Recipe) pathDependencies(f *finder) []string {
	if r.kind == uvProject {
		return nil
	}
	var dirs []string
	if r.kind == pipProject {
		dirs = append(dirs, path.Dir(r.file))
	}
	for _, p := range f.packages {
		dirs = append(dirs, p.dir)
	}
	known := len(dirs)
	for i := 0; i < len(dirs); i++ {
		for _, m := range pathDependency().FindAllStringSubmatch(f.files.text(path.Join(dirs[i], pyprojectFile)), -1) {
			dir := path.Join(dirs[i], m[1])
			if f.files.Spend(itemSteps+len(dir)+len(dirs)) && jobs.LocalPath(dir) && !slices.Contains(dirs, dir) &&
				(path.Ext(dir) == ".whl" || f.files.exists(path.Join(dir, pyprojectFile)) || f.files.exists(path.Join(dir, "setup.py"))) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs[known:]
}

// below returns the project's files in a directory, relative to it.
func (f *finder) below(dir string) (names []string) {
	prefix := dir + "/"
	for _, name := range f.scan() {
		if rest, ok := strings.CutPrefix(name, prefix); (ok || dir == ".") && f.files.Spend(4+len(name)/16) {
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
		text.WriteString(f.files.text(path.Join(dir, name)) + "\n")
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
	names := slices.DeleteFunc(f.below(dir), func(name string) bool { return path.Base(name) != "__init__.py" })
	sorted := slices.Sorted(slices.Values(names))
	for _, name := range names {
		if _, nested := slices.BinarySearch(sorted, path.Join(name, "../../__init__.py")); !nested && importRoot().MatchString(name) {
			files = f.files.appendPath(files, dir, name)
		}
	}
	return files
}
