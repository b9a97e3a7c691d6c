package submit

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/activeenv"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/differs"
	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/files/recipe"
)

// replaceEnvironment gives a copy a setup in place of the environment that the command would use on this host.
func (h *hereJob) replaceEnvironment(project Files) error {
	spec := h.spec
	command := activeenv.Command{Dir: h.cwd, Argv: spec.Command, Env: spec.Env}
	if h.flags.script != "" { // the job's command may be a wrapper
		command.Argv = append([]string{resolvePath(h.cwd, h.flags.script)}, spec.Command[1:]...)
	}
	env := activeenv.Find(command)
	switch {
	case spec.Image != "", env != nil && project.has(cmp.Or(PathBelow(h.Local, env.Path), "/")):
		return nil
	case env != nil:
		h.checkAgainst(env.Software())
	default:
		if spec.Setup == nil {
			h.checkAgainst(installed.List{Python: activeenv.SystemPython(command)})
		}
		return nil
	}
	if spec.Setup == nil && !h.flags.given.Changed("setup") {
		if h.usedWorkersSoftware() {
			h.Inform("as before, the job uses the workers' software; to have them build %s, add --setup FILE", cli.Printable(env.Path))
			return nil
		}
		switch spec.Setup = h.recipeFor(env, project); {
		case spec.Setup != nil:
			h.SetupForCopy = true // a worker names the recipe when it builds it
		case env.Needed:
			above := h.enclosing
			if dir := filepath.Dir(env.Path); above == "" && dir != h.App.Env("HOME") && dir != h.Local && PathBelow(dir, h.Local) != "" {
				above = dir
			}
			if above != "" {
				return fmt.Errorf("the job needs the environment %s, and %w; if a directory above has one, ship that with --project %s, or write a recipe with: %s",
					env.Path, errNoRecipe, cli.ShellWords([]string{above}), env.RecipeCommand(spec.Env))
			}
			return fmt.Errorf("the job needs the environment %s, which cannot be shipped, and %w; "+
				"add --setup FILE with a requirements or conda file, or --setup= to use the workers' software, or write a recipe with: %s",
				env.Path, errNoRecipe, env.RecipeCommand(spec.Env))
		default:
			h.differf("the environment %s is not shipped (if the job needs it, add --setup FILE)", env.Path)
		}
	}
	if spec.Setup != nil && filepath.Base(env.Path) != "node_modules" { // the recipe for npm places that itself
		spec.Setup = new(*spec.Setup)
		spec.Setup.Path = WorkerPath(env.Path)
	}
	return nil
}

// checkAgainst has the job's worker prefer the user's version of Python, and report software that differs from the user's.
func (h *hereJob) checkAgainst(own installed.List) {
	h.spec.Env = Overlay(own.Variables(), h.spec.Env)
	if err := differs.SavePackages(own); err != nil {
		h.Inform("the job's packages will not be compared with yours: %v", err)
	}
}

// recipeFor returns the setup that builds env from the project's files, or nil. It takes the files that are beside the
// environment, or else the nearest to the current directory.
func (h *hereJob) recipeFor(env *activeenv.Environment, project Files) (setup *entropy.Setup) {
	if dir := PathBelow(h.Local, filepath.Dir(env.Path)); dir != "" && PathBelow(filepath.Dir(env.Path), h.cwd) != "" {
		setup = h.recipeIn(dir, env, project)
	}
	for dir := path.Clean(h.start); setup == nil; dir = path.Dir(dir) {
		if setup = h.recipeIn(dir, env, project); dir == "." {
			break
		}
	}
	return setup
}

// recipeIn returns the setup that builds env from the files in one of the project's directories, or nil.
func (h *hereJob) recipeIn(dir string, env *activeenv.Environment, project Files) (setup *entropy.Setup) {
	extras, hasPackage := env.Package(filepath.Join(h.Local, dir))
	for _, name := range env.Recipes {
		file := path.Join(dir, name)
		if text, _ := (setupFiles{project, h.Local, true}).Read(file); !project.has(file) || len(text) == 0 && strings.HasSuffix(name, "ml") { // a failed export
			continue
		}
		if _, err := recipe.For(&entropy.Setup{Command: file}, setupFiles{project, h.Local, true}); err != nil && name == "pyproject.toml" {
			continue // it may only configure tools
		}
		if setup == nil {
			setup = &entropy.Setup{Command: file}
		} else if (name == "pyproject.toml" || name == "setup.py") && hasPackage &&
			!slices.Contains([]string{"uv.lock", "pyproject.toml"}, path.Base(setup.Command)) {
			setup.Files = []string{file} // install the project's own package too
			break
		}
	}
	if setup != nil && len(extras) > 0 {
		setup.Command += "[" + strings.Join(extras, ",") + "]"
	}
	return setup
}
