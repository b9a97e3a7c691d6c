package jobcmd

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/runnable"
)

// placeCommand completes a job with its inputs and makes sure that its command will
// be there. A job begins in a fresh directory that has its inputs and nothing else,
// so a relative command, as in ./backup, is one of them, or is shipped as one if it
// lies below dir here; a job that could never run is refused.
func placeCommand(ctx context.Context, sub *entropy.Submission, files *inputFiles, dir string) error {
	spec := &sub.Spec
	if len(spec.Command) > 0 && spec.Cwd == "" && !filepath.IsAbs(spec.Command[0]) && (sub.Array == nil || !strings.Contains(spec.Command[0], placeholder(sub.Array))) {
		place := files.shipCommand
		if !strings.Contains(spec.Command[0], "/") {
			place = files.checkScript
		}
		if err := place(ctx, spec, dir); err != nil {
			return err
		}
	}
	spec.Inputs = files.inputs()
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
func (files inputFiles) find(name string) *inputFile {
	for i := range files {
		if files[i].Path == name {
			return &files[i]
		}
	}
	return nil
}

// shipCommand ships the file that a job's command names by a relative path.
func (files *inputFiles) shipCommand(ctx context.Context, spec *entropy.JobSpec, dir string) error {
	name := spec.Command[0]
	in := files.find(path.Clean(name))
	if in == nil {
		local := below(dir, name)
		info, err := os.Stat(local)
		switch {
		case spec.Image != "" && (err != nil || !info.Mode().IsRegular()):
			return nil // an argument of the image's own program
		case errors.Is(err, fs.ErrNotExist):
			return cli.Usagef("the command %s is neither here nor an input, and a job begins in a fresh directory", name).
				WithHint("correct it, or say where the workers have it: by its full path, or with --cwd DIR")
		case err != nil:
			return cli.Usagef("the command %s cannot be shipped: %v", name, err)
		case !info.Mode().IsRegular():
			return cli.Usagef("the command %s is no file", name).WithHint("name the program in it")
		}
		shipped, err := gatherInputs(ctx, []string{local})
		if err != nil {
			return err
		}
		if other := files.find(shipped[0].Path); other != nil {
			return cli.Usagef("the command %s and the input %s would be one file, %s, to the job", name, other.local, other.Path).WithHint("rename one of them")
		}
		*files = append(*files, shipped...)
		in = &(*files)[len(*files)-1]
		spec.Command[0] = "./" + in.Path
	}
	in.Mode |= 0o500
	p, err := runnable.Read(in.local)
	if err != nil {
		return err
	}
	return (&submitFlags{image: spec.Image, require: slices.Sorted(maps.Keys(spec.Require))}).interpreted(name, p)
}

// interpreters are programs whose first argument is the script that they run.
var interpreters = regexp.MustCompile(`^(sh|bash|dash|zsh|ksh|python[0-9.]*|perl|ruby|Rscript|julia|node|lua|php)$`)

// checkScript refuses the job of an interpreter whose script lies here and is not
// shipped.
func (files *inputFiles) checkScript(_ context.Context, spec *entropy.JobSpec, dir string) error {
	if len(spec.Command) < 2 || spec.Image != "" || !interpreters.MatchString(spec.Command[0]) {
		return nil
	}
	name := spec.Command[1]
	if name == "" || name[0] == '-' || filepath.IsAbs(name) || files.find(path.Clean(name)) != nil {
		return nil
	}
	if info, err := os.Stat(below(dir, name)); err != nil || !info.Mode().IsRegular() {
		return nil // whatever the worker makes of it
	}
	if base := path.Base(name); files.find(base) != nil {
		return cli.Usagef("the input %s is to the job %s, in its working directory", name, base).WithHint("write: %s %s", spec.Command[0], base)
	}
	return cli.Usagef("%s is not shipped, and a job begins in a fresh directory, so %s would not find it", name, spec.Command[0]).
		WithHint("ship it with --input %s; in a job file, inputs: [%s]", name, name)
}
