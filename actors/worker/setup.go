package worker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/files/recipe"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// maxSetupPaths limits the number of paths that a setup depends on, whether directly or through includes and symlinks.
const maxSetupPaths = 4 * jobs.MaxSetupFiles

// maxSetupPath limits the length of each of those paths, which grows without end if a link points below itself.
const maxSetupPath = 4096

// setupFiles collects the paths that a setup depends on.
type setupFiles struct {
	budget    recipe.Budget
	manifests []*tree.Manifest
	paths     []string

	byPath  map[string]layerEntry // each path's entry in the topmost layer that contains it
	project []string              // the project's files and links
}

type layerEntry struct {
	*tree.Entry
	layer workspace.Layer
}

func newSetupFiles(plan *workspace.Plan) (*setupFiles, error) {
	f := &setupFiles{byPath: make(map[string]layerEntry)}
	for _, l := range plan.Layers() {
		m, err := l.Manifest()
		if err != nil {
			return nil, err
		}
		f.manifests = append(f.manifests, m)
		for i := range m.Entries {
			e := &m.Entries[i]
			if f.byPath[e.Path].Entry == nil {
				f.byPath[e.Path] = layerEntry{e, l}
			}
			if l == plan.Project && e.Kind != tree.Dir {
				f.project = append(f.project, e.Path)
			}
		}
	}
	return f, nil
}

// maxLinks limits how many symlinks are followed when resolving one path.
const maxLinks = 40

// Resolve implements [recipe.Project]. It resolves symlinks through the manifests instead of the file system, so a link
// cannot lead to the worker's own files.
func (f *setupFiles) Resolve(name string) string {
	for range maxLinks {
		at := name
		for f.byPath[at].Entry == nil && strings.Contains(at, "/") && f.budget.Spend(1+len(at)/64) {
			at = at[:strings.LastIndexByte(at, '/')]
		}
		e := f.byPath[at]
		if e.Entry == nil || e.Kind != tree.Link || path.IsAbs(e.Target) || !f.budget.Spend(len(name)+len(e.Target)) {
			break
		}
		name = path.Join(path.Dir(at), e.Target, name[len(at):])
	}
	return name
}

// Read implements [recipe.Files].
func (f *setupFiles) Read(name string) ([]byte, bool) {
	e := f.byPath[f.Resolve(name)]
	if e.Entry == nil || e.Kind != tree.File || e.Size > recipe.MaxFile {
		return nil, false
	}
	content, err := os.ReadFile(e.layer.Files() + "/" + e.Path)
	return content, err == nil
}

// List implements [recipe.Project].
func (f *setupFiles) List() []string { return f.project }

// planners limits how many setups are planned at once, because each may use the memory of a whole [recipe.Budget].
const planners = 4

// planSetup finds the files that a job's setup depends on, and derives the key of its cached environment from them.
func (n *Node) planSetup(ctx context.Context, a *jobs.Assignment, plan *workspace.Plan) (*workspace.SetupPlan, error) {
	select {
	case n.planning <- struct{}{}:
		defer func() { <-n.planning }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	files, err := newSetupFiles(plan)
	if err != nil {
		return nil, err
	}
	files.budget.File = a.Spec.Setup.Command
	r, err := recipe.For(a.Spec.Setup, files)
	if err == nil && n.allow != nil {
		err = n.allowScript(a, r.Script)
	}
	if err != nil {
		return nil, err
	}
	if r.Here = a.Spec.Here != nil; a.Spec.Project != nil {
		r.Git = a.Spec.Project.Git
	}
	interpreter := preferPython(&r, a.Spec.Env)
	build, err := r.Build(files)
	if err != nil {
		return nil, err
	}
	if err := files.addAll(&r, &build); err != nil {
		return nil, err
	}
	listed := len(files.paths)
	files.addReplaced(&build, plan.Project)
	as, variables := n.accounts.of(a), append(variablesKey(&build, a.Spec.Env), interpreter...)
	key := func(script string, paths []string) []byte {
		return files.appendKey(fmt.Appendf(nil, "%q %d %t\n%s", script, as.UID, as.Own, variables), paths)
	}
	whole := files.appendInputs(key(build.Script, files.paths), &build)
	if err := files.budget.Err(); err != nil {
		return nil, err
	}
	setup := &workspace.SetupPlan{Environment: n.environmentOf(a, whole), Script: build.Script, Paths: files.paths, Packages: build.Packages}
	if build.Packages {
		setup.Dependencies = tree.Sum(key(build.Install, files.paths[:listed]))
		if n.exec.root.Reuse(cmp.Or(a.Spec.Tenant, jobs.DefaultTenant), setup); setup.Base != "" {
			setup.Script = build.ScriptFrom(setup.Base.Dir())
		}
	}
	return setup, nil
}

// preferPython makes a recipe try the submitter's version of Python. It returns the worker's own interpreter of that
// version, or "". That belongs in the environment's key, so that installing it replaces a build with another version.
func preferPython(r *recipe.Recipe, env map[string]string) (interpreter string) {
	if version := installed.Minor(env[installed.PythonVariable]); r.PreferPython(version) {
		interpreter, _ = exec.LookPath("python" + version)
	}
	return interpreter
}

// appendKey adds the entries at and below some paths to the key of an environment.
func (f *setupFiles) appendKey(key []byte, paths []string) []byte {
	for _, m := range f.manifests {
		for _, e := range workspace.SetupEntries(m, paths) {
			key = fmt.Appendf(key, "%c %q %t %s %q\n", e.Kind, e.Path, e.Mode&0o100 != 0, e.SHA256, e.Target)
		}
	}
	return key
}

// appendInputs adds the files that the project's own packages are built from to the key of an environment.
func (f *setupFiles) appendInputs(key []byte, build *recipe.Build) []byte {
	for _, name := range build.Inputs {
		if e := f.byPath[f.Resolve(name)]; e.Entry != nil {
			key = fmt.Appendf(key, "input %q %q %t %s %q\n", name, e.Path, e.Mode&0o100 != 0, e.SHA256, e.Target)
		}
	}
	return append(key, strings.Join(build.Layout, "\n")...)
}

// variablesKey encodes the variables that a build reads.
func variablesKey(build *recipe.Build, env map[string]string) (key []byte) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if build.Reads(name) {
			key = fmt.Appendf(key, "variable %q %q\n", name, env[name])
		}
	}
	return key
}

func (n *Node) environmentOf(a *jobs.Assignment, key []byte) workspace.Environment {
	return n.exec.root.Environment(cmp.Or(a.Spec.Tenant, jobs.DefaultTenant), key)
}

// addAll adds the paths that a recipe and its build depend on.
func (f *setupFiles) addAll(r *recipe.Recipe, build *recipe.Build) error {
	for _, p := range r.Required {
		if !f.add(p, slices.Contains(r.Requirements, p)) {
			return entropy.Errorf(entropy.CodeInvalid, "the setup needs %s, which is neither in the project nor an input", p)
		}
	}
	for _, p := range slices.Concat(r.Optional, build.Paths) {
		f.add(p, slices.Contains(r.Requirements, p))
	}
	for _, pattern := range r.Patterns {
		f.addMatches(pattern)
	}
	return f.budget.Err()
}

// addReplaced adds the job's inputs that replace files from which the project's packages are built.
func (f *setupFiles) addReplaced(build *recipe.Build, project workspace.Layer) {
	for _, name := range build.Inputs {
		if e := f.byPath[name]; e.Entry != nil && e.Kind != tree.Dir && e.layer != project {
			f.add(name, false)
		}
	}
}

// add adds a path, the targets of any symlinks along or below it, and the files that a requirements file includes.
// It reports whether the path exists in the job's files.
func (f *setupFiles) add(name string, requirements bool) bool {
	if !f.budget.Spend(len(name)+len(f.paths)/8) || slices.Contains(f.paths, name) || !f.search() {
		return true
	}
	for _, m := range f.manifests {
		at := slices.IndexFunc(m.Entries, func(e tree.Entry) bool { return e.Path == name || e.Kind == tree.Link && below(name, e.Path) })
		if at < 0 {
			continue
		}
		if len(f.paths) == maxSetupPaths || len(name) > maxSetupPath {
			f.budget.Refuse(fmt.Errorf("it depends on more than %d paths, or its links form a loop; "+
				"name one directory that has its files and the targets of its links", maxSetupPaths))
			return true
		}
		f.paths = append(f.paths, name)
		switch e := &m.Entries[at]; {
		case e.Kind == tree.Link && !path.IsAbs(e.Target):
			return f.add(path.Join(path.Dir(e.Path), e.Target, name[len(e.Path):]), requirements) || e.Path == name
		case e.Kind == tree.Dir:
			f.addTargets(name)
		case e.Kind == tree.File && requirements:
			content, _ := f.Read(name) // the build reports an unreadable file
			for _, included := range f.budget.Included(name, content) {
				f.add(included, true)
			}
		}
		return true
	}
	return false
}

// search charges for one pass over the manifests, and reports whether the budget allows it.
func (f *setupFiles) search() bool { return f.budget.Spend(len(f.byPath) / 2) }

// addMatches adds the paths that a wildcard matches.
func (f *setupFiles) addMatches(pattern string) {
	if !f.search() {
		return
	}
	for _, m := range f.manifests {
		for _, e := range m.Entries {
			if f.budget.Match(pattern, e.Path) { // a shell also treats a malformed pattern as literal text
				f.add(e.Path, path.Ext(e.Path) == ".txt")
			}
		}
	}
	if at := strings.IndexAny(pattern, "*?["); at >= 0 {
		f.addLinked(path.Dir(pattern[:at+1]))
	}
}

// addLinked adds a directory that is a symlink or lies below one, because patterns do not match files through symlinks.
func (f *setupFiles) addLinked(dir string) {
	for _, m := range f.manifests {
		if slices.ContainsFunc(m.Entries, func(e tree.Entry) bool { return e.Kind == tree.Link && (e.Path == dir || below(dir, e.Path)) }) {
			f.add(dir, false)
		}
	}
}

// addTargets adds the targets of the links that lead out of a directory.
func (f *setupFiles) addTargets(dir string) {
	for _, m := range f.manifests {
		for _, e := range m.Entries {
			if e.Kind != tree.Link || !below(e.Path, dir) || path.IsAbs(e.Target) || !f.budget.Spend(len(e.Path)+len(e.Target)) {
				continue
			}
			if target := path.Join(path.Dir(e.Path), e.Target); !below(target, dir) {
				f.add(target, false)
			}
		}
	}
}

func below(name, dir string) bool {
	return len(name) > len(dir) && name[len(dir)] == '/' && name[:len(dir)] == dir
}

// allowSetup checks the shell command of a job's setup against the allowlist.
func (n *Node) allowSetup(a *jobs.Assignment) error {
	if a.Spec.Setup == nil {
		return nil
	}
	r, err := recipe.For(a.Spec.Setup, nil) // planSetup checks again, when it has the files
	if err != nil {
		return err
	}
	return n.allowScript(a, r.Script)
}

func (n *Node) allowScript(a *jobs.Assignment, script string) error {
	build := *a
	build.Spec.Command, build.Spec.Cwd, build.Spec.Nodes = supervisor.SetupCommand(script), "", nil
	build.Rank, build.Members = 0, 0
	if _, err := n.allow.Check(&build, build.Spec.Command[0]); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "the job's setup cannot run: %s", entropy.AsError(err).Message)
	}
	return nil
}
