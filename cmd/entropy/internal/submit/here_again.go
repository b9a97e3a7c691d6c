package submit

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

// placeAgain applies --here to the copy of an earlier job, which keeps its inputs.
func (f *Flags) placeAgain(ctx context.Context, a *cli.App, spec, old *entropy.JobSpec) (Files, error) {
	before := spec.Env
	if old.Here != nil {
		if old.Here.SetupForCopy && !f.given.Changed("setup") {
			spec.Setup = nil
		}
		spec.Env = f.withoutOldShell(spec)
	}
	project, err := f.placeHere(ctx, a, spec, old)
	if err != nil {
		return nil, err
	}
	if old.Here != nil {
		f.noteVariables(a, before, spec)
	}
	var described entropy.JobSpec
	err = project.Describe(&described)
	spec.Project = described.Project
	return project, err
}

// shellVariables are set by a shell, or by --here itself.
var shellVariables = []string{"", "_", "OLDPWD", "PWD", "SHLVL", propagate.HereUmask, propagate.Detachable,
	installed.PythonVariable, installed.PackagesVariable}

// describesLogin reports whether a variable identifies a login or a terminal, and so differs in each.
func describesLogin(name string) bool {
	prefixes := []string{"SSH_", "XDG_SESSION_", "DBUS_SESSION_", "SUDO_", "TMUX", "TERM_", "VSCODE_", "GNOME_TERMINAL_"}
	return slices.Contains([]string{"DISPLAY", "GPG_TTY", "STY", "TERM", "WINDOW", "WINDOWID"}, name) ||
		slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// withoutOldShell returns the variables that a job keeps when --here is given again. Any may have come from --env, so it
// removes only those that --here derives, erased ones that the shell replaces and, if another virtual or conda environment is active, those that select it.
func (f *Flags) withoutOldShell(spec *entropy.JobSpec) map[string]string {
	given, _ := cli.KeyValues("env", f.env) // setParsed has checked them
	env := maps.Clone(spec.Env)
	switched := switchedEnvironment(spec)
	maps.DeleteFunc(env, func(name, value string) bool {
		if _, exported := os.LookupEnv(name); value == sealed.Erased && (exported || describesLogin(name)) {
			return true
		}
		selects := name == "PATH" || name == "VIRTUAL_ENV" || strings.HasPrefix(name, "CONDA_")
		derived := slices.Contains([]string{"PWD", propagate.HereUmask, installed.PythonVariable, installed.PackagesVariable}, name)
		return derived || selects && switched && spec.Image == ""
	})
	return Overlay(env, given)
}

// switchedEnvironment reports whether the active virtual or conda environment differs from the job's.
func switchedEnvironment(spec *entropy.JobSpec) bool {
	return spec.Env["VIRTUAL_ENV"] != os.Getenv("VIRTUAL_ENV") || spec.Env["CONDA_PREFIX"] != os.Getenv("CONDA_PREFIX")
}

// usedWorkersSoftware reports whether the old job was a copy of the same directory without a setup, as after --setup=.
// The new job keeps that choice unless the user has activated another environment.
func (h *hereJob) usedWorkersSoftware() bool {
	old := h.old
	return old != nil && shipped.IsHere(old) && old.Here.Dir.Path == h.Dir.Path && old.Setup == nil && !switchedEnvironment(old)
}

// noteVariables names the variables that --here has changed, and those that it has kept although the shell differs.
// It prints no values, because they may be secret.
func (f *Flags) noteVariables(a *cli.App, before map[string]string, spec *entropy.JobSpec) {
	given, _ := cli.KeyValues("env", f.env) // setParsed has checked them
	var taken, kept []string
	for _, name := range slices.Sorted(maps.Keys(Overlay(before, spec.Env))) {
		_, explicit := given[name]
		switch shell, exported := os.LookupEnv(name); {
		case explicit || spec.Image != "" || name == jobs.EnvLiteral || slices.Contains(shellVariables, name) || describesLogin(name):
		case before[name] == sealed.Erased:
		case before[name] != spec.Env[name]:
			taken = append(taken, name)
		case exported && shell != spec.Env[name]:
			kept = append(kept, name)
		}
	}
	if len(taken) > 0 {
		a.Notef("variables changed to match your shell: %s", cli.Printable(strings.Join(taken, ", ")))
	}
	if len(kept) > 0 {
		a.Notef("the job keeps its own %s, although your shell differs; to change a variable, use -e NAME=VALUE", cli.Printable(strings.Join(kept, ", ")))
	}
}

// checkRetriedHere returns an error if dir cannot be the new project of a job that was submitted with --here.
func checkRetriedHere(old *entropy.Job, dir string) error {
	err := checkOwnDirectory(old, dir)
	if err == nil && dirid.ModeOf(&old.Spec) == dirid.InPlace {
		return cli.Usagef("job %s runs in %s itself, so a retry has your edits; leave out --project", cli.JobRef(old), old.Spec.Here.Dir.Path)
	}
	return err
}

// checkOwnDirectory returns an error unless a job of --here was submitted from dir.
func checkOwnDirectory(old *entropy.Job, dir string) error {
	dir, _ = filepath.Abs(dir) // after an error, the paths differ
	dir, _ = filepath.EvalSymlinks(dir)
	if own := old.Spec.Here.Dir.Path; WorkerPath(dir) != own {
		return cli.Usagef("job %s belongs to %s; to run it in another directory, clone it there with --here", cli.JobRef(old), own)
	}
	return nil
}
