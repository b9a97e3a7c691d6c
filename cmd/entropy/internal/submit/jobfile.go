package submit

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/jobfile"
)

// readJobFile returns the jobs in a job file, and the base directory for its relative paths.
func readJobFile(a *cli.App, name string) (jobs []jobfile.Job, dir string, err error) {
	if name == "-" {
		jobs, err = jobfile.Read("standard input", a.Stdin)
		return jobs, ".", err
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, "", cli.Usagef("-f: %v", err)
	}
	defer file.Close()
	jobs, err = jobfile.Read(name, file)
	return jobs, filepath.Dir(name), err
}

// FileSubmissions reads a job file, and returns its submissions and their inputs.
func FileSubmissions(ctx context.Context, a *cli.App, name string) ([]entropy.Submission, Files, error) {
	list, dir, err := readJobFile(a, name)
	if err != nil {
		return nil, nil, err
	}
	newID, err := childIDs(ctx, a, list)
	if err != nil {
		return nil, nil, err
	}
	subs := jobfile.Submissions(list, newID)
	if err := cli.ResolveAfter(ctx, a, outsideDependencies(subs)); err != nil {
		return nil, nil, err
	}
	var all Files
	projects := fileProjects{}
	for i := range list {
		j, sub := &list[i], &subs[i]
		bad := func(err error) error {
			e := *entropy.AsError(err)
			e.Message = name + ":" + strconv.Itoa(j.Line) + ": " + e.Message
			return &e
		}
		switch {
		case j.ParamsFile != "":
			if sub.Array, err = readParams(a, resolvePath(dir, j.ParamsFile), j.Params); err != nil {
				return nil, nil, bad(err)
			}
			sub.Array.Replace, sub.Array.MaxRunning = j.Replace, j.MaxRunning
		case j.EachLine != "" && sub.Array != nil:
			return nil, nil, bad(cli.Usagef("array and each_line cannot be combined"))
		case j.EachLine != "":
			array, err := readLines(a, resolvePath(dir, j.EachLine))
			if err != nil {
				return nil, nil, bad(err)
			}
			array.Replace, array.MaxRunning = j.Replace, j.MaxRunning
			sub.Array = array
		case j.Replace != "" && sub.Array == nil:
			return nil, nil, bad(cli.Usagef("replace requires array, each_line or params"))
		case j.MaxRunning != 0 && sub.Array == nil:
			return nil, nil, bad(cli.Usagef("max_running requires array, each_line or params"))
		}
		if err := checkPlaceholders(sub); err != nil {
			return nil, nil, bad(err)
		}
		if sub.Array != nil {
			sub.Array.MaxFailures = j.MaxFailures
		} else if j.MaxFailures != 0 {
			return nil, nil, bad(cli.Usagef("max_failures requires an array"))
		}
		files, err := projects.gather(ctx, a, dir, j, &sub.Spec)
		if err != nil {
			return nil, nil, bad(err)
		}
		if err := placeCommand(ctx, sub, &files, dir); err != nil {
			return nil, nil, bad(err)
		}
		all = append(all, files...)
	}
	_, err = jobs.NewGroup(subs, "", a.Now()) // run the control plane's validation locally
	return subs, all, err
}

// fileProjects caches the projects of a job file, so that each is read once.
type fileProjects map[string]Files

// gather returns a job's inputs and project. It also sets default directory names for its input_from results.
func (p fileProjects) gather(ctx context.Context, a *cli.App, dir string, j *jobfile.Job, spec *entropy.JobSpec) (Files, error) {
	if err := nameResultDirs(ctx, a, spec.After); err != nil {
		return nil, err
	}
	paths := make([]string, len(j.Inputs))
	for k, path := range j.Inputs {
		paths[k] = resolvePath(dir, path)
	}
	files, err := gatherInputs(ctx, paths)
	if err != nil || j.Project == "" {
		return files, err
	}
	key := strings.Join(append([]string{j.Project}, j.Links...), "\x00")
	if p[key] == nil {
		p[key], err = gatherProject(ctx, a, resolvePath(dir, j.Project), j.Links, false)
	}
	return append(files, p[key]...), err
}

// outsideDependencies returns the dependencies on jobs that the file does not define.
func outsideDependencies(subs []entropy.Submission) (outside []*entropy.Dependency) {
	own := make(map[entropy.JobID]bool, len(subs))
	for i := range subs {
		own[subs[i].ID] = true
	}
	for i := range subs {
		for k := range subs[i].Spec.After {
			d := &subs[i].Spec.After[k]
			array := d.Job[:max(0, strings.LastIndexByte(string(d.Job), '.'))] // the array's ID, if d.Job is an array member
			if !own[d.Job] && !own[array] {
				outside = append(outside, d)
			}
		}
	}
	return outside
}

// resolvePath resolves a relative path against dir. It leaves "-", which means stdin, unchanged.
func resolvePath(dir, path string) string {
	if filepath.IsAbs(path) || path == "-" {
		return path
	}
	return filepath.Join(dir, path)
}
