package jobcmd

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/jobfile"
)

// submitFile submits the jobs of a job file as a whole and prints their IDs, in
// its order.
func submitFile(ctx context.Context, a *cli.App, given *pflag.FlagSet, f *submitFlags, args []string) error {
	var other string
	given.Visit(func(fl *pflag.Flag) {
		if f.describes(fl.Name) {
			other = fl.Name
		}
	})
	switch {
	case len(args) > 0:
		return cli.Usagef("-f cannot be combined with a command").WithHint("put the command in the job file, as command: [%s]", args[0])
	case other != "":
		return cli.Usagef("--%s cannot be combined with -f", other).WithHint("set it in the job file; see docs/jobs/job-files.md")
	case f.waitTimeout != 0 && !f.wait:
		return cli.Usagef("--wait-timeout requires --wait")
	}
	if err := cli.NotNegative(map[string]time.Duration{"wait-timeout": f.waitTimeout}); err != nil {
		return err
	}
	jobs, dir, err := readJobFile(a, f.file)
	if err != nil {
		return err
	}
	subs, files, err := fileSubmissions(ctx, a, f.file, dir, jobs)
	if err != nil {
		return err
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	p := a.NewPatience(cli.SendPatience)
	if err := files.upload(ctx, a, service, p); err != nil {
		return err
	}
	return submitAll(ctx, a, service, p, f, subs)
}

// describes reports whether a flag says what a job is.
func (f *submitFlags) describes(name string) bool {
	s := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(submitFlags).register(s)
	return s.Lookup(name) != nil
}

// readJobFile returns the jobs of a file and the directory that its paths start from.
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

// fileSubmissions completes the submissions of a job file with what lies on this
// machine: inputs and lines.
func fileSubmissions(ctx context.Context, a *cli.App, name, dir string, jobs []jobfile.Job) ([]entropy.Submission, inputFiles, error) {
	newID, err := childIDs(ctx, a, jobs)
	if err != nil {
		return nil, nil, err
	}
	subs := jobfile.Submissions(jobs, newID)
	if err := resolveAfter(ctx, a, outsideDependencies(subs)); err != nil {
		return nil, nil, err
	}
	var all inputFiles
	projects := fileProjects{}
	for i := range jobs {
		j, sub := &jobs[i], &subs[i]
		bad := func(err error) error {
			e := *entropy.AsError(err)
			e.Message = name + ":" + strconv.Itoa(j.Line) + ": " + e.Message
			return &e
		}
		switch {
		case j.EachLine != "" && sub.Array != nil:
			return nil, nil, bad(cli.Usagef("array and each_line cannot be combined"))
		case j.EachLine != "":
			array, err := readLines(a, below(dir, j.EachLine))
			if err != nil {
				return nil, nil, bad(err)
			}
			array.Replace, array.MaxRunning = j.Replace, j.MaxRunning
			sub.Array = array
		case j.Replace != "" && sub.Array == nil:
			return nil, nil, bad(cli.Usagef("replace requires array or each_line"))
		case j.MaxRunning != 0 && sub.Array == nil:
			return nil, nil, bad(cli.Usagef("max_running requires array or each_line"))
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
	_, err = entropy.NewGroup(subs, "", a.Now()) // says here what the control plane would say
	return subs, all, err
}

// fileProjects has the projects of a job file, so that each is read once.
type fileProjects map[string]inputFiles

// gather returns the inputs and the project of a job, and names the directories of the results that it takes.
func (p fileProjects) gather(ctx context.Context, a *cli.App, dir string, j *jobfile.Job, spec *entropy.JobSpec) (inputFiles, error) {
	if err := nameResultDirs(ctx, a, spec.After); err != nil {
		return nil, err
	}
	paths := make([]string, len(j.Inputs))
	for k, path := range j.Inputs {
		paths[k] = below(dir, path)
	}
	files, err := gatherInputs(ctx, paths)
	if err != nil || j.Project == "" {
		return files, err
	}
	key := strings.Join(append([]string{j.Project}, j.Links...), "\x00")
	if p[key] == nil {
		p[key], err = gatherProject(ctx, a, below(dir, j.Project), j.Links)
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
			array := d.Job[:max(0, strings.LastIndexByte(string(d.Job), '.'))] // if d.Job is a member
			if !own[d.Job] && !own[array] {
				outside = append(outside, d)
			}
		}
	}
	return outside
}

// below returns a path of a job file as seen from here. "-" is standard input.
func below(dir, path string) string {
	if filepath.IsAbs(path) || path == "-" {
		return path
	}
	return filepath.Join(dir, path)
}

// submitAll sends submissions that belong together, repeating them over an outage.
func submitAll(ctx context.Context, a *cli.App, service cli.Client, p *cli.Patience, f *submitFlags, subs []entropy.Submission) error {
	var results []entropy.SubmitResult
	err := p.Do(ctx, func() (err error) {
		results, err = service.Submit(ctx, subs)
		return err
	})
	if err != nil {
		return err
	}
	ids := make([]entropy.JobID, len(results))
	for i := range results {
		ids[i] = results[i].ID
	}
	err = cli.List(a, results, func(results []entropy.SubmitResult) *cli.Table {
		t := new(cli.Table)
		for i := range results {
			t.Row(string(results[i].ID))
		}
		return t
	})
	if err != nil || !f.wait {
		return err
	}
	return waitFor(ctx, a, service, ids, waitOptions{timeout: f.waitTimeout, quiet: true})
}
