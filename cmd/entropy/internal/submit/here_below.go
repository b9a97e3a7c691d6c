package submit

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
)

// commandIn returns a command that runs a job's own in a subdirectory, which may be "".
func commandIn(start string, spec *entropy.JobSpec) []string {
	if start == "" || len(spec.Command) == 0 {
		return spec.Command
	}
	shell := "sh"
	for name := range spec.Env {
		if strings.ContainsAny(name, "%.-") { // sh may drop such a variable, for example an exported function
			shell = "bash"
		}
	}
	return append([]string{shell, "-c", jobs.ChangeDirectory, start}, spec.Command...)
}

// moveBelow makes a job start in a subdirectory of its project, which may be "". Its input files and artifacts move there too.
func moveBelow(spec *entropy.JobSpec, start string) error {
	if start == "" {
		return nil
	}
	if len(spec.InputTrees) > 0 || spec.TakesResults() { // workers place those only at the top
		return cli.Usagef("a job that starts below the top of its project cannot have --input-from, or a directory as --input; run it from the top")
	}
	spec.Command = commandIn(start, spec)
	renamePaths(spec, start, func(dir, name string) string { return dir + "/" + name })
	return nil
}

// moveBack undoes moveBelow, and returns the subdirectory.
func moveBack(spec *entropy.JobSpec) (start string) {
	if start = spec.Subdirectory(); start != "" {
		spec.Command = spec.Command[4:]
		renamePaths(spec, start, func(dir, name string) string { return strings.TrimPrefix(name, dir+"/") })
	}
	return start
}

// renamePaths changes the paths in a spec that are relative to the working directory. It copies the slices.
func renamePaths(spec *entropy.JobSpec, dir string, rename func(dir, name string) string) {
	spec.Inputs, spec.Artifacts = slices.Clone(spec.Inputs), slices.Clone(spec.Artifacts)
	for i := range spec.Inputs {
		if in := &spec.Inputs[i]; in.Path != jobs.StdinPath {
			in.Path = rename(dir, in.Path)
		}
	}
	for i, pattern := range spec.Artifacts {
		spec.Artifacts[i] = rename(strings.NewReplacer("*", "[*]", "?", "[?]", "[", "[[]").Replace(dir), strings.TrimPrefix(pattern, "./"))
	}
}

// SubmittedFrom returns the job's directory if that is the current one or, for a job that starts in a subdirectory,
// the one above it. Otherwise it returns "".
func SubmittedFrom(spec *entropy.JobSpec) string {
	dir, err := CurrentDir()
	if err != nil || spec.Here == nil {
		return ""
	}
	if start := spec.Subdirectory(); start != "" && WorkerPath(dir) == path.Join(spec.Here.Dir.Path, start) {
		dir = filepath.Clean(strings.TrimSuffix(dir, filepath.FromSlash(start)))
	}
	if WorkerPath(dir) != spec.Here.Dir.Path {
		return ""
	}
	return dir
}

// chooseTop sets the directory to ship, and the subdirectory in which the command starts. A job that is changed or
// cloned in its own directory keeps both.
func (h *hereJob) chooseTop() (err error) {
	if h.cwd, err = CurrentDir(); err != nil {
		return err
	}
	h.Local, h.enclosing = h.cwd, ""
	if project := h.flags.ProjectDir; project != "" {
		if h.Local, _ = filepath.EvalSymlinks(resolvePath(h.cwd, project)); PathBelow(h.Local, h.cwd) == "" {
			return cli.Usagef("--here runs the job in the current directory, but --project names %s; change to that directory or below it first", project)
		}
	}
	switch {
	case h.old != nil && h.old.Here != nil && h.old.Here.Dir.Path == WorkerPath(h.Local):
		if start := h.old.Subdirectory(); h.Local == h.cwd && filepath.IsLocal(start) {
			h.cwd = filepath.Join(h.Local, start)
		}
	case h.Local == h.cwd:
		if h.enclosing = snapshot.Enclosing(h.cwd); h.enclosing != "" && h.canStartBelow() && hasConsent(h.App, h.cwd, h.enclosing) {
			h.Local, h.enclosing = h.enclosing, ""
		}
	}
	if h.start = PathBelow(h.Local, h.cwd); h.start == "." {
		h.start = ""
	} else if len(h.spec.Command) == 0 {
		return cli.Usagef("an image's default command cannot start in a subdirectory; give the command after --")
	}
	return nil
}

// canStartBelow reports whether the job could run in a subdirectory of its project; see moveBelow.
func (h *hereJob) canStartBelow() bool {
	isDir := func(input string) bool { info, err := os.Stat(input); return err == nil && info.IsDir() }
	return len(h.spec.Command) > 0 && len(h.spec.InputTrees) == 0 && !h.spec.TakesResults() && !slices.ContainsFunc(h.flags.input, isDir)
}

// adaptToTop changes the settings that name the current directory, if a directory above it is shipped.
func (h *hereJob) adaptToTop() {
	if pwd, exported := h.spec.Env["PWD"]; exported && h.start != "" { // workers take PWD for another name of the shipped directory
		if h.spec.Env["PWD"] = strings.TrimSuffix(pwd, "/"+h.start); h.spec.Env["PWD"] == pwd {
			h.spec.Env["PWD"] = h.Dir.Path
		}
	}
	if h.start == "" || h.flags.setup == "" {
		return
	}
	fromTop := func(name string) string {
		file, _, _ := strings.Cut(name, "[") // extras
		if _, err := os.Stat(filepath.Join(h.cwd, file)); err != nil || filepath.IsAbs(name) {
			return name
		}
		return path.Join(h.start, name)
	}
	setup := *h.spec.Setup
	setup.Command, setup.Files = fromTop(setup.Command), slices.Clone(setup.Files)
	for i, name := range setup.Files {
		setup.Files[i] = fromTop(name)
	}
	h.spec.Setup = &setup
}

// consentFile returns the file that lists the directories whose enclosing checkout may be shipped, or "". It is in the
// user's configuration, because a cloned repository could supply any file in the directory.
func consentFile(a *cli.App) string {
	if login := a.Finder().LoginFile(); login != "" {
		return filepath.Dir(login) + "-checkouts" // the login's directory would stop a private cluster from starting
	}
	return ""
}

func consentLine(dir, top string) []byte { return fmt.Appendf(nil, "%q %q\n", dir, top) }

func hasConsent(a *cli.App, dir, top string) bool {
	text, _ := os.ReadFile(consentFile(a)) // an unreadable file is no consent
	return slices.ContainsFunc(slices.Collect(bytes.Lines(text)), func(line []byte) bool { return bytes.Equal(line, consentLine(dir, top)) })
}

func saveConsent(a *cli.App, dir, top string) error {
	file := consentFile(a)
	if file == "" {
		return cli.Usagef("no home directory is set").WithHint("set HOME or XDG_CONFIG_HOME, or add --project %s", top)
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(consentLine(dir, top))
	return cmp.Or(err, f.Close())
}
