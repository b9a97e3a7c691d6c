package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const fetchLong = `Download what jobs wrote in their working directory, and their other artifacts, and print the paths.
They go to the directory of a --here or batch job, and otherwise to the current one, which for a job with
a project must be that project. It waits for files that are still in transit, and resumes an interrupted
download. The last job of a chain has the files of all. Those of an array's members arrive where the
program wrote them, and their other artifacts in a directory for each index.

Only files that you have not edited are replaced. Otherwise the job's version goes to
job-NUMBER.files/, or to slurm-NUMBER.files/ for a batch job. Files that the job was given and
deleted move to such a directory too. Another user's job needs -O.

If members of an array, or other parallel jobs, wrote different versions of a path, each version is
set aside and fetch exits with 5. If members did not succeed, their files are set aside and it exits with 7.` + cli.RefsHelp

// BatchDirectory returns the directory into which a batch job's files go by default.
type BatchDirectory func(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) (string, error)

// FetchCommand returns the "fetch" command.
func FetchCommand(a *cli.App, batchDir BatchDirectory) *cobra.Command {
	f := &fetchRun{a: a, batchDir: batchDir}
	c := &cobra.Command{Use: "fetch JOB…", Short: "Bring the files that a job wrote into your directory", Long: fetchLong,
		Example: "  entropy fetch 17\n  entropy fetch 17 --list\n  entropy fetch 17 --only 'results/*.json' -O run-17", Args: cli.Argument(1, -1, "a job ID")}
	c.Flags().StringVarP(&f.dir, "output-dir", "O", "", "write the files to `DIR` (default: the job's directory)")
	c.Flags().StringArrayVar(&f.only, "only", nil, "fetch only this `PATH`, directory or pattern, such as '**/*.csv' (repeatable)")
	c.Flags().BoolVar(&f.list, "list", false, "list the files with their sizes, and write nothing")
	return a.Command(cli.WithOriginal(c), f.run)
}

// fetchRun is one run of the fetch command.
type fetchRun struct {
	a        *cli.App
	batchDir BatchDirectory
	dir      string
	only     []string
	list     bool
}

func (f *fetchRun) run(ctx context.Context, args []string) error {
	service, ids, err := cli.ConnectJobs(ctx, f.a, args)
	if err != nil {
		return err
	}
	jobs, problems := make([]*entropy.Job, len(ids)), make([]error, len(ids))
	err = tree.Parallel(ctx, len(ids), download.Concurrency, func(ctx context.Context, i int) error {
		if jobs[i], problems[i] = service.Job(ctx, ids[i]); problems[i] == nil && f.dir == "" && !f.list {
			problems[i] = checkOwnJob(ctx, service, jobs[i])
		}
		return nil
	})
	notes := &notebook{a: f.a, service: service, fetched: true}
	defer notes.print()
	var doubt error // the other jobs are still fetched
	for i := 0; i < len(jobs) && err == nil; i++ {
		switch err = problems[i]; {
		case err != nil:
		case f.list:
			err = f.print(ctx, service, jobs[i])
		default:
			err = f.fetch(ctx, service, jobs[i], notes)
		}
		if changes.Doubtful(err) {
			if doubt == nil || errors.As(err, new(changes.PartialError)) {
				doubt, err = err, doubt
			}
			if err != nil {
				f.a.Notef("warning: %s", cli.Printable(err.Error()))
			}
			err = nil
		}
	}
	return fetchOutcome(cmp.Or(err, doubt))
}

// fetchOutcome gives a fetch's error its exit code.
func fetchOutcome(err error) error {
	if errors.As(err, new(changes.PartialError)) {
		return cli.Outcome{Code: cli.ExitJobFailed, Message: err.Error()}
	}
	return err
}

// fetch downloads a job's files, and prints their paths.
func (f *fetchRun) fetch(ctx context.Context, service cli.Client, j *entropy.Job, notes *notebook) (err error) {
	dir := f.dir
	if dir == "" && j.Spec.Batch != nil {
		dir, err = f.batchDir(ctx, f.a, service, j)
	} else if dir == "" {
		dir, err = defaultDir(j)
	}
	if err != nil {
		return err
	}
	o, clearBar := newObserver(f.a, cli.WatchPatience)
	o.Only = f.only
	written, err := changes.Fetch(ctx, service, j, dir, o)
	clearBar()
	notes.add(ctx, j)
	return cmp.Or(printFiles(f.a, dir, written), err)
}

// print lists a job's files.
func (f *fetchRun) print(ctx context.Context, service cli.Client, j *entropy.Job) error {
	o, _ := newObserver(f.a, cli.WatchPatience)
	o.Only = f.only
	stored, err := changes.Names(ctx, service, j, o)
	if err != nil && len(stored) == 0 {
		return err
	}
	files := make([]entropy.Artifact, len(stored))
	for i := range stored {
		files[i] = stored[i].Artifact
	}
	slices.SortFunc(files, func(a, b entropy.Artifact) int { return strings.Compare(a.Name, b.Name) })
	return cmp.Or(cli.List(f.a, files, func(files []entropy.Artifact) *cli.Table {
		t := new(cli.Table)
		t.Row("SIZE", "NAME")
		for _, file := range files {
			t.Row(human.Size(file.Size), file.Name)
		}
		return t
	}), err)
}

// defaultDir returns the directory for the files of a job that is not a batch job. For a --here job it may return "".
func defaultDir(j *entropy.Job) (string, error) {
	dir := projectDir(j)
	if p := j.Spec.Project; dir == "" && p != nil && j.Spec.Here == nil {
		return "", cli.Usagef("job %s ran in a project named %q; run this command there, or choose a directory with -O", cli.JobRef(j), p.Path)
	}
	return dir, nil
}

// checkOwnJob keeps another user's job from writing into a directory that the caller has not chosen.
func checkOwnJob(ctx context.Context, service cli.Client, j *entropy.Job) error {
	if own, err := changes.IsOwnJob(ctx, service, j); own || err != nil {
		return err
	}
	return cli.Usagef("job %[1]s was submitted by another user; choose the directory, as in -O job-%[1]s", cli.JobRef(j))
}

// projectDir returns the current directory or its subdirectory, whichever has the name of j's project, or else "". For a
// batch or --here job, it returns the job's own directory if that is on this host.
func projectDir(j *entropy.Job) string {
	if dirid.Placement(&j.Spec) != nil {
		return changes.OwnDirectory(j)
	}
	if j.Spec.Project == nil {
		return ""
	}
	name := j.Spec.Project.Path
	here, _ := os.Getwd() // after an error, the user must pass -O
	resolved, _ := filepath.EvalSymlinks(here)
	if name == filepath.Base(here) || name == filepath.Base(resolved) {
		return "."
	}
	if info, err := os.Lstat(name); err == nil && info.IsDir() && filepath.IsLocal(name) && name == filepath.Base(name) && name[0] != '.' {
		return name
	}
	return ""
}

// newObserver returns an observer that prints the messages and the progress of a fetch, and retries for up to patience.
// The returned function erases the progress bar.
func newObserver(a *cli.App, patience time.Duration) (_ changes.Observer, clearBar func()) {
	var bar *cli.Progress
	o := changes.Observer{Patience: a.NewPatience(patience)}
	o.Notef = func(format string, args ...any) {
		bar.Clear()
		a.Notef("%s", cli.Printable(fmt.Sprintf(format, args...)))
	}
	o.Patience.Note = func(text string) { o.Notef("%s", text) }
	o.Begin = func(files int, bytes int64) func(int64, int64) {
		bar = a.NewLoggedProgress("downloaded", files, bytes)
		return bar.Add
	}
	return o, func() { bar.Clear() }
}

// printFiles prints the paths of the files that were written into dir. In JSON, it adds the fields of an artifact.
func printFiles(a *cli.App, dir string, written []changes.Written) error {
	for _, w := range written {
		done := struct {
			*entropy.Artifact
			Path string `json:"path"`
		}{w.Artifact, filepath.Join(dir, filepath.FromSlash(w.Path))}
		if err := a.One(done, func() error { return a.Printf("%s\n", cli.Printable(done.Path)) }); err != nil {
			return err
		}
	}
	return nil
}

// noteChanges tells the submitter of a finished job how to fetch its changes, and reports whether it has any.
func noteChanges(a *cli.App, j *entropy.Job) bool {
	changed := j.Array != nil && j.Spec.Project != nil || len(j.Deliveries()) > 0
	if changed {
		where := ""
		if j.Spec.Project != nil && projectDir(j) == "" {
			where = " in the project's directory"
		}
		a.Notef("to get the files that job %[1]s wrote, run%[2]s: entropy fetch %[1]s", cli.JobRef(j), where)
	}
	return changed
}

// awaitArtifacts waits for the artifacts of a canceled job, or the files of a batch job, and returns its new record.
func awaitArtifacts(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) (*entropy.Job, error) {
	if j.State != entropy.Canceled && (!shipped.Is(&j.Spec) || !j.State.Terminal()) {
		return j, nil
	}
	j, err := awaitFiles(ctx, a, service, j)
	if err != nil {
		return nil, err
	}
	for _, d := range j.Deliveries() {
		if d.Problem != "" && !d.Pending {
			a.Notef("warning: job %s: %s", cli.JobRef(j), cli.Printable(d.Problem))
		}
	}
	return j, nil
}

// drawDeliveries prints the state of the files that follow a job's attempts.
func drawDeliveries(a *cli.App, j *entropy.Job) {
	title := "\nFiles:\n"
	for i := 0; i < len(j.Attempts) && j.FilesDeletedAt == nil; i++ {
		t := &j.Attempts[i]
		for _, line := range shipped.LostCopies(j, t) {
			a.Printf("%s  %s\n", title, cli.Printable(line))
			title = ""
		}
		for _, d := range t.Deliveries {
			for _, line := range describeDelivery(j, &d) {
				a.Printf("%s  attempt %d on %s: %s\n", title, t.Number, shipped.WorkerOf(t, d.AssignmentID), cli.Printable(line))
				title = ""
			}
		}
	}
}

func describeDelivery(j *entropy.Job, d *jobs.FileDelivery) (lines []string) {
	switch {
	case d.Pending && d.Problem == "":
		lines = append(lines, "in transit")
	case d.Changes == nil:
	default:
		verb := "changed"
		if d.Recovered {
			verb = "recovered"
		}
		lines = append(lines, fmt.Sprintf("%s %s (%s); download with: entropy fetch %s",
			verb, human.Count(d.Changes.Files, "file"), human.Size(d.Changes.Size), cli.JobRef(j)))
	}
	if d.Problem != "" {
		lines = append(lines, d.Problem)
	}
	return lines
}

// awaitFiles is like [changes.Await], but waits through a restart of the control plane.
func awaitFiles(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) (now *entropy.Job, _ error) {
	err := a.NewPatience(cli.WatchPatience).Do(ctx, func() (err error) {
		now, err = changes.Await(ctx, service, j, a.Notef)
		return err
	})
	return now, err
}
