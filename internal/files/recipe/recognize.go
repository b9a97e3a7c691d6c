package recipe

import (
	"bytes"
	"iter"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// kind classifies a setup's command: a shell command, or one of the types of dependency file.
type kind int

const (
	command kind = iota
	requirements
	conda
	uvProject
	pipProject // a pyproject.toml that does not appear to use uv, or a setup.py
	npm
)

const (
	pyprojectFile = "pyproject.toml"
	lockFile      = "uv.lock"
)

var (
	// usualName matches the conventional names of dependency files. Such a name selects a recipe even if the file's
	// content is not recognized, so that pip, uv or conda reports what is wrong with it.
	usualName = lazyregexp.New(`^(?:[^\s;&|<>$]*/)?(?:[\w.-]*requirements[\w.-]*\.txt|uv\.lock|environment[\w.-]*\.ya?ml)$`)
	dataName  = lazyregexp.New(`^[\w.-][\w./-]*\.(txt|lock|ya?ml|toml|json)$`)

	// requirement matches a line of a requirements file: an option, a path, a URL, or a name with extras and versions.
	requirement = lazyregexp.New(`^(--?[a-z].*|(\.|\S*/)\S*|[\w.-]+\s*(\[[^\]]*\])?\s*((\(?\s*([<>]|[=!~]=)|@|--).*)?)\s*(;.*)?$`)
	comment     = lazyregexp.New(`(?m)(^|[ \t])#.*`)
)

func recognize(text string, files *reader) (kind, error) {
	file, usual := path.Clean(text), usualName().MatchString(text)
	data := usual || dataName().MatchString(text)
	raw, found := files.read(file)
	content := decode(raw)
	switch base := path.Base(file); {
	case text == "setup.py" && (found || files.files == nil): // a shell runs ./setup.py, but does not find it by this name
		return pipProject, nil
	case !found && !data, !usual && strings.HasPrefix(content, "#!"):
		return command, nil
	case !found || base == lockFile || kindByName(file) == npm:
		return kindByName(file), nil
	case base == pyprojectFile:
		return recognizePyproject(file, files)
	case (len(content) <= maxDocument || kindByName(file) == conda) && files.parseConda(content).Dependencies != nil:
		if bytes.IndexByte(raw, 0) >= 0 {
			return conda, entropy.Errorf(entropy.CodeInvalid, "%s is saved as UTF-16, which conda cannot read on workers; save it as UTF-8", file)
		}
		return conda, nil
	case usual:
		return kindByName(file), nil
	case isRequirements(content) && (data || !mayBeScript(file, content)):
		return requirements, nil
	case !data:
		return command, nil
	}
	if err := files.decodeYAML(content, new(any)); err != nil && kindByName(file) == conda {
		return command, entropy.Errorf(entropy.CodeInvalid, "cannot read the setup %s: %v", file, err)
	}
	return command, entropy.Errorf(entropy.CodeInvalid, "the setup %s is neither a command nor a known file: "+
		"use a pip requirements file, uv.lock, pyproject.toml, package.json, a conda environment with dependencies, or a command that installs from it", file)
}

func kindByName(file string) kind {
	switch base := path.Base(file); {
	case base == lockFile:
		return uvProject
	case base == pyprojectFile:
		return pipProject
	case base == npmFile, base == npmLockFile:
		return npm
	case path.Ext(base) == ".yml", path.Ext(base) == ".yaml":
		return conda
	}
	return requirements
}

var onlyRequirement = lazyregexp.New(`(?m)^(-[rec] |[\w.-]+ *[=~>]= *\d)`)

// mayBeScript reports whether a valid requirements file could also be a shell script, such as a file with the single
// line "make".
func mayBeScript(file, content string) bool {
	ext := path.Ext(file)
	return ext != ".txt" && ext != ".in" && ext != ".pip" && !onlyRequirement().MatchString(content)
}

func recognizePyproject(file string, files *reader) (kind, error) {
	var p pyproject
	keys, err := files.decodeTOML(files.text(file), &p)
	switch {
	case err != nil:
		return command, entropy.Errorf(entropy.CodeInvalid, "cannot read the setup %s: %v", file, err)
	case files.exists(path.Join(file, "..", lockFile)), keys.IsDefined("tool", "uv"), p.Build != nil && p.Build.Backend == "uv_build",
		workspaceOf(files, path.Dir(file)) != path.Dir(file):
		return uvProject, nil
	case p.Project.Name == "" && p.Build == nil && !files.exists(path.Join(file, "../setup.py")):
		return command, entropy.Errorf(entropy.CodeInvalid, "the setup %s has nothing to install: it has no [project] or [build-system] table", file)
	}
	return pipProject, nil
}

func isRequirements(content string) bool {
	for line := range requirementLines(content) {
		if !requirement().MatchString(line) {
			return false
		}
	}
	return true
}

// requirementLines returns the logical lines of a requirements file, without comments.
func requirementLines(content string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for line := range strings.Lines(strings.ReplaceAll(comment().ReplaceAllString(content, ""), "\\\n", " ")) {
			if line = strings.TrimSpace(line); line != "" && !yield(line) {
				return
			}
		}
	}
}

// condaFile is a conda environment file.
type condaFile struct {
	Dependencies []yaml.Node
	Variables    map[string]string
}

func (b *Budget) parseConda(content string) (c condaFile) {
	_ = b.decodeYAML(content, &c) // c stays empty if this is not a conda file
	return c
}

// pip returns the lines that conda passes to pip.
func (c condaFile) pip() (lines []string) {
	defer catchPanic(new(error)) // the build reports an invalid file
	for i := range c.Dependencies {
		var section struct{ Pip []string }
		if c.Dependencies[i].Decode(&section) == nil {
			lines = append(lines, section.Pip...)
		}
	}
	return lines
}

// pyproject is the part of a pyproject.toml that recipes need.
type pyproject struct {
	Build   *buildSystem `toml:"build-system"`
	Project struct {
		Name                  string
		Dependencies, Dynamic []string
		Scripts               map[string]string
	}
	Groups map[string]any `toml:"dependency-groups"`
	Tool   struct {
		UV struct {
			Package   *bool
			Dev       []string `toml:"dev-dependencies"`
			FindLinks []string `toml:"find-links"`
			Sources   map[string]any
			Workspace struct{ Members, Exclude []string }
		}
	}
}

// hasMember reports whether dir is in the uv workspace that p defines in the directory root.
func (p *pyproject) hasMember(b *Budget, root, dir string) bool {
	w := &p.Tool.UV.Workspace
	matches := func(pattern string) bool { return b.Spend(1) && b.Match(path.Join(root, pattern), dir) }
	return dir == root || b.Spend(1) && slices.ContainsFunc(w.Members, matches) && !slices.ContainsFunc(w.Exclude, matches)
}

// workspaceOf returns the root of the uv workspace that dir is a member of, or else dir.
func workspaceOf(files *reader, dir string) string {
	for root := dir; root != "." && jobs.LocalPath(root) && !files.exists(path.Join(dir, lockFile)); {
		root = path.Dir(root)
		if p := files.pyproject(root); p.hasMember(&files.Budget, root, dir) {
			return root
		}
	}
	return dir
}
