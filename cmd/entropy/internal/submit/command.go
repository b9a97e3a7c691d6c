package submit

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/runnable"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// placeCommand completes a job with its inputs and makes sure that its command will
// be there. A job begins in a fresh directory that has its inputs and nothing else,
// so a relative command, as in ./backup, is one of them, or is shipped as one if it
// lies below dir here; a job that could never run is refused.
func placeCommand(ctx context.Context, sub *entropy.Submission, files *Files, dir string) error {
	spec := &sub.Spec
	if err := files.placeSetup(ctx, spec.Setup, dir); err != nil {
		return err
	}
	if len(spec.Command) > 0 && spec.Cwd == "" && !filepath.IsAbs(spec.Command[0]) &&
		(sub.Array == nil || !strings.Contains(spec.Command[0], placeholder(sub.Array))) {
		place := files.shipCommand
		if !strings.Contains(spec.Command[0], "/") {
			place = files.checkScript
		}
		if err := place(ctx, spec, dir); err != nil {
			return err
		}
	}
	if err := files.Describe(spec); err != nil {
		return err
	}
	return spec.Validate()
}

// placeholder is what stands for the index or the line in an array's command.
func placeholder(a *entropy.ArraySpec) string {
	if a.Replace == "" {
		return "{}"
	}
	return a.Replace
}

// find returns the input that a job sees under a name, or nil.
func (files Files) find(name string) *inputFile {
	for i := range files {
		if files[i].Path == name {
			return &files[i]
		}
	}
	return files.inTree(name)
}

// providedElsewhere reports whether a name may be among files that are not on this machine: the
// results of other jobs, or a project that was uploaded earlier.
func providedElsewhere(spec *entropy.JobSpec, name string) bool {
	top, _, _ := strings.Cut(path.Clean(name), "/")
	return spec.Project != nil || slices.ContainsFunc(spec.After, func(d entropy.Dependency) bool { return d.Into == top })
}

// shipCommand ships the file that a job's command names by a relative path.
func (files *Files) shipCommand(ctx context.Context, spec *entropy.JobSpec, dir string) error {
	name := spec.Command[0]
	in := files.find(path.Clean(name))
	if in == nil && providedElsewhere(spec, name) || in != nil && in.entry != nil && in.entry.Kind == tree.Link {
		return nil
	}
	if in == nil {
		if err := files.checkExcluded(name); err != nil {
			return err
		}
		local := below(dir, name)
		info, err := os.Stat(local)
		switch {
		case spec.Image != "" && (err != nil || !info.Mode().IsRegular()):
			return nil // an argument of the image's own program
		case errors.Is(err, fs.ErrNotExist):
			return cli.Usagef("command %s not found: it is not a local file or an input, and jobs start in an empty directory", name).
				WithHint("check the path; if the workers have the program, use its absolute path or --cwd DIR")
		case err != nil:
			return cli.Usagef("cannot upload command %s: %v", name, err)
		case !info.Mode().IsRegular():
			return cli.Usagef("command %s is not a regular file", name).WithHint("give the path of the program itself")
		}
		shipped, err := gatherInputs(ctx, []string{local})
		if err != nil {
			return err
		}
		if other := files.find(shipped[0].Path); other != nil {
			return cli.Usagef("command %s and input %s would both be named %s in the job's directory", name, other.local, other.Path).WithHint("rename one of them")
		}
		*files = append(*files, shipped...)
		in = &(*files)[len(*files)-1]
		spec.Command[0] = "./" + in.Path
	}
	in.makeExecutable()
	p, err := runnable.Read(in.local)
	if err != nil {
		return err
	}
	return (&Flags{Spec: entropy.JobSpec{Image: spec.Image}, require: slices.Sorted(maps.Keys(spec.Require))}).interpreted(name, p)
}

// interpreters are programs whose first argument is the script that they run.
var interpreters = lazyregexp.New(`^(sh|bash|dash|zsh|ksh|python[0-9.]*|perl|ruby|Rscript|julia|node|lua|php)$`)

// checkScript refuses the job of an interpreter whose script lies here and is not
// shipped.
func (files *Files) checkScript(_ context.Context, spec *entropy.JobSpec, dir string) error {
	if len(spec.Command) < 2 || spec.Image != "" || !interpreters().MatchString(spec.Command[0]) {
		return nil
	}
	name := spec.Command[1]
	if name == "" || name[0] == '-' || filepath.IsAbs(name) || files.find(path.Clean(name)) != nil || providedElsewhere(spec, name) {
		return nil
	}
	if err := files.checkExcluded(name); err != nil {
		return err
	}
	if info, err := os.Stat(below(dir, name)); err != nil || !info.Mode().IsRegular() {
		return nil // whatever the worker makes of it
	}
	if base := path.Base(name); files.find(base) != nil {
		return cli.Usagef("input %s is named %s in the job's directory", name, base).WithHint("change the command to: %s %s", spec.Command[0], base)
	}
	return cli.Usagef("%s is not an input, and jobs start in an empty directory, so %s would not find it", name, spec.Command[0]).
		WithHint("upload it with --input %s (in a job file: inputs: [%s])", name, name)
}
