package recipe

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// A build that runs code may read any file. A package therefore depends on the whole project, unless it is known to be
// declarative, meaning that its build runs none of the project's code. A needless rebuild only costs time, but a
// missed one gives a wrong result.

// declaration collects the files that a package's metadata refers to.
type declaration struct {
	*finder
	dir      string
	found    []string // file paths, relative to the project's root
	names    []string // exact file names
	patterns []string // files, directories and wildcards
	data     bool     // a setting installs files outside the modules
}

// declaredInputs returns the files that an editable install of the package in dir depends on. They are known only if
// the package is declarative, meaning that its build runs none of the project's code. It also reports whether the
// package has data files, which an editable install may leave out.
func (f *finder) declaredInputs(dir string) (inputs []string, declarative, data bool) {
	d := &declaration{finder: f, dir: dir, names: append([]string{"PKG-INFO", ".git_archival.txt"}, metadataFiles...)}
	asksGit := versionFromGit().MatchString(f.metadata(dir)) && (f.files.exists(".git/HEAD") || d.text(".git/HEAD") != "")
	if asksGit || d.text("pdm_build.py") != "" || !d.readSetupPy() || !d.readSetupCfg() || !d.readTOML() {
		return nil, false, false
	}
	for _, name := range d.names {
		inputs = f.files.appendPath(inputs, dir, name)
	}
	for _, pattern := range d.patterns {
		if at := strings.IndexAny(pattern, "*?[{"); at >= 0 {
			pattern = pattern[:at] + "*" // build backends differ in wildcard syntax, so match only the prefix
		}
		name := f.resolve(path.Join(dir, pattern))
		start, wild := strings.CutSuffix(name, "*")
		for _, file := range f.scan() {
			if rest, ok := strings.CutPrefix(file, start); name == "." || ok && (wild || rest == "" || rest[0] == '/') {
				inputs = f.files.appendPath(inputs, "", file)
			}
		}
	}
	return append(inputs, d.found...), true, d.data || dataFiles().MatchString(d.text("setup.py")+d.text("setup.cfg"))
}

var dataFiles = lazyregexp.New(`data[_-]files|\.(external-data|shared-data|shared-scripts|force-include|build-backend\.data)\.`)

// content returns the files that a regular (non-editable) install of the package in dir may copy. That is the whole
// project if the package contains symlinks or its metadata refers to a parent directory.
func (f *finder) content(dir string) (files []string) {
	for _, name := range f.below(dir) {
		files = f.files.appendPath(files, dir, name)
	}
	if leavesPackage().MatchString(f.metadata(dir)) || slices.ContainsFunc(files, func(name string) bool { return f.resolve(name) != name }) {
		f.files.Spend(itemSteps * len(f.project))
		return f.scan()
	}
	return files
}

var leavesPackage = lazyregexp.New(`[^.]\.\.[^.]`)

func (d *declaration) text(name string) string { return d.files.text(path.Join(d.dir, name)) }

var (
	cfgCode      = lazyregexp.New(`(?mi)^\s*(cmdclass|setup.requires|(ext|cffi).modules|command.packages)\b`)
	cfgAttribute = lazyregexp.New(`\battr:\s*([\w.]+)`)
)

// readSetupCfg collects the files that setup.cfg refers to, and reports whether it is declarative (runs no project code).
func (d *declaration) readSetupCfg() bool {
	text := d.text("setup.cfg")
	if len(text) > maxDocument {
		return false
	}
	for section := range strings.SplitSeq("\n"+text, "\n[") {
		for _, value := range strings.FieldsFunc(section, func(r rune) bool { return strings.ContainsRune("\n,=:", r) }) {
			switch value = strings.TrimSpace(value); {
			case value != "" && strings.HasPrefix(section, "options.data_files"):
				d.patterns = append(d.patterns, value)
			case strings.HasPrefix(section, "metadata"), strings.HasPrefix(section, "options"):
				d.names = append(d.names, value)
			}
		}
	}
	return !cfgCode().MatchString(text) &&
		!slices.ContainsFunc(cfgAttribute().FindAllStringSubmatch(text, -1), func(m []string) bool { return !d.readAttribute(m[1]) })
}

var stringAssignment = lazyregexp.New(`(?m)^(\w+) *(?::[^=\n]*)?= *(?:"[^"\n]*"|'[^'\n]*') *(?:#.*)?$`)

// readAttribute handles a setting that takes its value from a Python attribute, such as app.__version__. It adds the
// module that defines the attribute to the build's inputs, and reports whether the value is a string literal. If it is
// not, the build backend has to import the module, which runs project code.
func (d *declaration) readAttribute(name string) (literal bool) {
	module, attribute := path.Split("/" + strings.ReplaceAll(name, ".", "/"))
	asPackage, asFile := module+"__init__.py", path.Clean(module)+".py"
	for _, file := range d.below(d.dir) {
		if !strings.HasSuffix("/"+file, asPackage) && !strings.HasSuffix("/"+file, asFile) {
			continue
		}
		text := d.text(file)
		if len(text) > maxDocument || !slices.ContainsFunc(stringAssignment().FindAllStringSubmatch(text, -1), func(m []string) bool { return m[1] == attribute }) {
			return false
		}
		d.names, literal = append(d.names, file), true
	}
	return literal
}

// These match a setting in pyproject.toml, written as dotted.key=value. A build setting that is neither known to be
// harmless nor a path is assumed to run code.
var (
	buildSetting = lazyregexp.New(`^(build-system|project\.(readme|license|license-files)|` +
		`tool\.(setuptools(_scm)?|distutils|flit|poetry\.(build|readme|scripts)|` +
		`hatch\.(build|version|metadata)|pdm\.(build|version)|uv\.(build-backend|cache-keys|reinstall(-package)?|config-settings)))[.=]`)
	inertSetting = lazyregexp.New(`^build-system\.(build-backend=(setuptools\.build_meta(:__legacy__)?|uv_build|hatchling\.build|flit_core\.buildapi|` +
		`poetry\.core\.masonry\.api|pdm\.backend)$|requires=(setuptools(.scm)?|wheel|uv.build|hatchling|hatch.vcs|flit.core|poetry.core|pdm.backend)($|[^\w.-]))|` +
		`^tool\.(setuptools\.(packages|package-dir|py-modules|(include-|exclude-)?package-data|zip-safe|platforms)|flit\.(module|sdist)|` +
		`hatch\.(build\.targets\.sdist|metadata\.allow-[\w-]+|version\.(pattern|fallback-version))|` +
		`(hatch\.build(\.targets\.wheel)?|pdm\.build)\.(packages|package-dir|sources|artifacts|(only-|source-)?includes?|excludes?)|` +
		`uv\.build-backend\.(module-name|module-root|namespace|(source|wheel)-(in|ex)clude))[.=]|^tool\.(hatch|pdm)\.version\.source=(regex|vcs|file)$`)
	pathSetting = lazyregexp.New(`^(project|tool\.(setuptools\.(dynamic|script-files|data-files|license-files)|setuptools_scm|flit\.external-data|` +
		`poetry\.(readme|scripts)|(hatch|pdm)\.version\.path|hatch\.build\.hooks\.vcs|uv\.(build-backend\.data|cache-keys\.file)))[.=]`)
	// copySetting matches the Hatch settings that copy files. Their source path is in the key, not the value.
	copySetting = lazyregexp.New(`^tool\.hatch\.build(?:\.targets\.wheel)?\.(?:force-include|shared-data|shared-scripts)\.(.+)=`)
)

// readTOML collects the files that pyproject.toml and hatch.toml refer to, and reports whether both are declarative
// (run no project code).
func (d *declaration) readTOML() bool {
	var settings []string
	for file, prefix := range map[string]string{pyprojectFile: "", "hatch.toml": "tool.hatch."} {
		var table map[string]any
		if _, err := d.files.decodeTOML(d.text(file), &table); err != nil {
			return false
		}
		for key, value := range table {
			settings = appendSettings(settings, prefix+key, value)
		}
	}
	var module string
	for _, s := range settings {
		if !d.files.Spend(textSteps * len(s)) {
			return false
		}
		key, value, _ := strings.Cut(s, "=")
		d.data = d.data || dataFiles().MatchString(key)
		switch copied := copySetting().FindStringSubmatch(s); {
		case key == "tool.flit.module.name":
			module = value
		case !buildSetting().MatchString(s), inertSetting().MatchString(s):
		case copied != nil:
			d.patterns = append(d.patterns, copied[1])
		case !pathSetting().MatchString(s), strings.HasSuffix(key, ".attr") && !d.readAttribute(value):
			return false
		case value != "":
			d.patterns = append(d.patterns, value)
		}
	}
	if p := d.files.pyproject(d.dir); p.Build != nil && p.Build.Backend == "flit_core.buildapi" && len(p.Project.Dynamic) > 0 {
		return d.readAttribute(cmp.Or(module, strings.ReplaceAll(p.Project.Name, "-", "_")) + ".__version__")
	}
	return true
}

// appendSettings flattens a TOML value into lines of the form dotted.key=value, and appends them to settings. The value
// is left empty for a scalar that is not a string, and for an empty table that enables a build hook.
func appendSettings(settings []string, key string, value any) []string {
	switch v := value.(type) {
	case map[string]any:
		if len(v) == 0 && strings.Contains(key, ".hooks.") { // even an empty table enables a hook
			return append(settings, key+"=")
		}
		for name, item := range v {
			settings = appendSettings(settings, key+"."+name, item)
		}
	case []map[string]any:
		for _, item := range v {
			settings = appendSettings(settings, key, item)
		}
	case []any:
		for _, item := range v {
			settings = appendSettings(settings, key, item)
		}
	default:
		text, _ := v.(string)
		settings = append(settings, key+"="+text)
	}
	return settings
}

var compilerVariable = lazyregexp.New(`^(CC|CXX|CPP|FC|F77|F90|AR|LD|LD(CXX)?SHARED|LIBS|LDLIBS|NVCC|RUSTC|MPI(CC|CXX|FC)|CUDA(CXX|HOSTCXX|ARCHS|_HOME)|` +
	`\w*(FLAGS|_ARCH|_ARCH_LIST)|(C|\w+_INCLUDE_|(LD_)?LIBRARY_|PKG_CONFIG_|CUDA_|ROCM_)?PATH|` +
	`(CMAKE|SKBUILD|MESON|CARGO|MATURIN|PYO3|CYTHON|SETUPTOOLS|HATCH)_\w+)$`)

// Reads reports whether the build depends on an environment variable.
func (b *Build) Reads(variable string) bool {
	return b.runsCode && (compilerVariable().MatchString(variable) ||
		strings.Contains(b.metadata, `"`+variable+`"`) || strings.Contains(b.metadata, "'"+variable+"'")) ||
		b.Packages && strings.HasPrefix(variable, "SETUPTOOLS_SCM_")
}
