package recipe

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// A project's own Python packages are installed once, in editable mode, from the copy of the project that the build
// uses. Then relocate.py rewrites the environment to look in $ENTROPY_PROJECT_DIR instead of that copy, so jobs can
// share the environment while each imports its own code. If a recipe asks for a regular install, which copies the code,
// it gets one unless an editable install is known to be equivalent.

// ProjectVariable is the environment variable with the path of the job's files.
const ProjectVariable = "ENTROPY_PROJECT_DIR"

// Activation is the path, in an environment, of an optional shell script that runs before each job.
const Activation = "etc/entropy/activate.sh"

var (
	//go:embed relocate.py
	relocateProgram string
	//go:embed uv_run.py
	uvRunProgram string
)

// Build is a recipe specialized for one project: the full build script and the files that it depends on.
type Build struct {
	Script   string   // the build script, run with sh -c
	Paths    []string // additional files that the build depends on, if they exist
	Packages bool     // the build installs the project's own packages, which may read any project file
	Inputs   []string // the files that building those packages depends on, if they exist
	Layout   []string // files whose existence, but not content, affects the build

	runsCode bool   // building some package runs the project's own code
	metadata string // the text of the packages' metadata files
}

// Project gives a worker's view of a job's files.
type Project interface {
	Files
	// List returns the files and links of the job's project, if it has one.
	List() []string
	// Resolve follows the links in a path.
	Resolve(name string) string
}

// Build extends the recipe with the steps and dependencies that the given project needs. Errors have CodeInvalid.
func (r *Recipe) Build(files Project) (Build, error) {
	f := r.find(files)
	if err := f.files.Err(); err != nil {
		return Build{}, err
	}
	b := Build{Paths: f.archives}
	var steps, after, packages, copied, editable, metadata []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(f.outside))) {
		steps = append(steps, note("the dependency "+name+" is outside the project; ship a directory that contains both"))
	}
	for _, p := range f.packages {
		if b.Paths = append(b.Paths, path.Join(p.dir, pyprojectFile)); p.virtual || len(f.below(f.resolve(p.dir))) == 0 {
			continue
		}
		dir := f.resolve(p.dir)
		inputs, declarative, data := f.declaredInputs(dir)
		copiesData := data && (slices.Contains(f.copies, p.dir) || p.member && f.copiesMembers)
		if copiesData {
			inputs = append(inputs, f.content(dir)...)
		}
		b.runsCode, metadata = b.runsCode || !declarative, append(metadata, f.metadata(dir))
		packages, b.Inputs, b.Layout = append(packages, p.dir), append(b.Inputs, inputs...), append(b.Layout, f.layout(dir)...)
		steps = append(steps, f.versionSteps(p.dir)...)
		// A regular install, which copies the code, is also safe if the setup lists the package's whole directory as a
		// dependency. Any edit then causes a rebuild, so the installed copy cannot become stale.
		if notEditable().MatchString(f.metadata(p.dir)) || slices.ContainsFunc(r.named, func(s string) bool { return strings.HasPrefix(p.dir+"/", s+"/") }) {
			copied = append(copied, p.dir)
		} else if declarative && !copiesData {
			editable = append(editable, p.dir)
		}
	}
	if b.Inputs = slices.Compact(slices.Sorted(slices.Values(b.Inputs))); b.runsCode {
		b.Inputs = f.project
	}
	if b.Packages = len(packages) > 0; b.Packages {
		steps = append(steps, "find . ! -type d -print0 > ../shipped", ": > ../began")
		settings := map[string]any{"uv": r.kind == uvProject, "root": path.Dir(r.file), "editable": editable, "keep": r.named}
		after = append(r.installSteps(copied), python+" "+shell.Words("-I", "-c", relocateProgram, asJSON(settings)))
	}
	if r.kind == uvProject && (len(f.project) > 0 || !slices.ContainsFunc(f.packages, func(p localPackage) bool { return !p.virtual })) {
		after = r.withUVRun(f, after)
	}
	if r.kind == conda { // micromamba may ignore the variables
		if v := f.files.parseConda(f.files.text(r.file)).Variables; len(v) > 0 {
			after = append(after, writeStep("conda-meta/state", asJSON(map[string]any{"env_vars": v})))
		}
	}
	b.Script = strings.Join(slices.Concat(steps, []string{r.Script}, after), " && ")
	b.metadata = strings.Join(metadata, "")
	if len(b.Script) > maxDocument {
		f.files.File = r.file
		f.files.Refuse(fmt.Errorf("its build script is larger than the limit of %d MiB", maxDocument>>20))
	}
	return b, f.files.Err()
}

func (r *Recipe) find(files Project) *finder {
	f := &finder{files: &reader{files: files}, resolve: files.Resolve, project: files.List()}
	for _, name := range f.project {
		f.listSize += itemSteps + len(name)
	}
	switch dir := path.Dir(r.file); r.kind {
	case requirements:
		f.addRequirements(r.file, ".", requirementLines(f.files.text(r.file)))
	case conda:
		f.addRequirements(r.file, dir, slices.Values(f.files.parseConda(f.files.text(r.file)).pip()))
	case uvProject:
		f.addWorkspace(workspaceOf(f.files, dir))
	case pipProject:
		f.addPyproject(dir)
	case command:
	}
	return f
}

// installSteps returns the shell commands that install the project's own packages, which the recipe's script leaves
// out.
func (r *Recipe) installSteps(copied []string) []string {
	dir := shell.Words("./" + path.Dir(r.file))
	switch whole := slices.Contains(copied, path.Dir(r.file)); {
	case r.kind == uvProject:
		if whole {
			dir += " --no-editable"
		}
		// The locked dependencies are useful even if the project's own packages cannot be installed.
		return []string{": > ../locked", "{ " + uv + "sync --frozen " + uvOptions + dir + " || : > ../unbuilt; }"}
	case r.kind == pipProject && whole:
		return []string{pipInstall + dir}
	case r.kind == pipProject:
		return []string{pipInstall + "-e " + dir}
	}
	return nil
}

// withUVRun adds two things to the build steps: a check that uv.lock is up to date, and the installation of uv_run.py.
// The check comes first, while the project's sources are still present.
func (r *Recipe) withUVRun(f *finder, steps []string) []string {
	const program = "etc/entropy/uv_run.py"
	root, members := path.Dir(r.file), map[string]string{}
	for _, p := range f.packages {
		if project := f.files.pyproject(p.dir); p.dir == root || p.member && len(project.Groups)+len(project.Tool.UV.Dev) == 0 {
			members[p.dir] = project.Project.Name
		}
	}
	check := "{ " + uv + "lock --quiet --locked --project " + shell.Words("./"+root) + " || { : > ../stale; " +
		note("uv cannot confirm that uv.lock is up to date; the environment has the locked versions") + "; }; }"
	install := python + ` -I "$ENTROPY_ENV_DIR/` + program + `" install ` + shell.Words(root, asJSON(members))
	return slices.Concat([]string{check}, steps, []string{writeStep(program, uvRunProgram), install})
}

var versionFromGit = lazyregexp.New(`setuptools[_-]scm|use_scm_version|hatch-vcs|flit[_-]scm`)

// versionSteps returns the steps that supply a version to a package that would otherwise get it from Git. They write a
// PKG-INFO file, as in a source archive, because SETUPTOOLS_SCM_PRETEND_VERSION would also affect the dependencies.
func (f *finder) versionSteps(dir string) []string {
	text, info, p := f.metadata(dir), path.Join(dir, "PKG-INFO"), f.files.pyproject(dir).Project
	if !versionFromGit().MatchString(text) || strings.Contains(strings.ReplaceAll(text, "-", "_"), "fallback_version") ||
		f.files.exists(info) || f.files.exists(path.Join(dir, ".git/HEAD")) || p.Name != "" && !slices.Contains(p.Dynamic, "version") {
		return nil
	}
	write := shell.Words("printf", `Metadata-Version: 2.1\nName: %s\nVersion: 0.0.0\n`, cmp.Or(p.Name, "unknown")) + " > " + shell.Words(info)
	return []string{`{ [ -n "$SETUPTOOLS_SCM_PRETEND_VERSION" ] || { ` + write + " && " +
		note("the package "+cmp.Or(p.Name, dir)+" gets the version 0.0.0, because .git is not shipped") + "; }; }"}
}

func note(text string) string { return shell.Words("printf", `[entropy: %s]\n`, text) }

// writeStep returns a shell command that writes a file into the environment.
func writeStep(name, content string) string {
	return `mkdir -p "$ENTROPY_ENV_DIR/` + path.Dir(name) + `" && ` + shell.Words("printf", "%s", content) + ` > "$ENTROPY_ENV_DIR/` + name + `"`
}

func asJSON(v any) string {
	b, _ := json.Marshal(v) // cannot fail: v has only strings and booleans
	return string(b)
}
