package jobcmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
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
job-NUMBER.files/, or to slurm-NUMBER.files/ for a batch job. An earlier result that the job
did not start from moves to its own job's directory of that kind. Nothing is deleted.
Another user's job needs -O.` + cli.RefsHelp

// BatchDirectory returns the directory into which a batch job's files go by default.
type BatchDirectory func(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) (string, error)

// FetchCommand returns the "fetch" command.
func FetchCommand(a *cli.App, batchDir BatchDirectory) *cobra.Command {
	var dir string
	c := &cobra.Command{Use: "fetch JOB…", Short: "Bring the files that a job wrote into your directory", Long: fetchLong,
		Example: "  entropy fetch 17\n  entropy fetch 17 -O run-17", Args: cli.Argument(1, -1, "a job ID")}
	c.Flags().StringVarP(&dir, "output-dir", "O", "", "write the files to `DIR` (default: the job's directory)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, ids, err := cli.ConnectJobs(ctx, a, args)
		if err != nil {
			return err
		}
		jobs, problems := make([]*entropy.Job, len(ids)), make([]error, len(ids))
		err = tree.Parallel(ctx, len(ids), download.Concurrency, func(ctx context.Context, i int) error {
			if jobs[i], problems[i] = service.Job(ctx, ids[i]); problems[i] == nil && dir == "" {
				problems[i] = checkOwnJob(ctx, service, jobs[i])
			}
			return nil
		})
		notes := &notebook{a: a, service: service, fetched: true}
		defer notes.print()
		for i := 0; i < len(jobs) && err == nil; i++ {
			if problems[i] != nil {
				return problems[i]
			}
			j, to := jobs[i], dir
			if to == "" && j.Spec.Batch != nil {
				to, err = batchDir(ctx, a, service, j)
			} else if to == "" {
				to, err = defaultDir(j)
			}
			if err != nil {
				break
			}
			if err = Fetch(ctx, a, service, j, to, false); j.Spec.Batch == nil {
				notes.add(ctx, j)
			}
		}
		return err
	})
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
// --here job, it returns the job's own directory if that is on this host.
func projectDir(j *entropy.Job) string {
	if j.Spec.Here != nil {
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
	o := changes.Observer{Patience: a.NewPatience(patience), End: EndOf}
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

// Fetch downloads a job's files into dir, and prints their paths. For brief, see [changes.Observer].
func Fetch(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job, dir string, brief bool) error {
	o, clearBar := newObserver(a, cli.WatchPatience)
	o.Brief = brief
	written, err := changes.Fetch(ctx, service, j, dir, o)
	clearBar()
	for _, w := range written {
		if err := printFile(a, dir, w.Path, w.Artifact); err != nil {
			return err
		}
	}
	return err
}

// noteDirectory warns about conflicting writes and lost files after a batch job has ended. It applies only to jobs
// whose working directory was shipped (uploaded).
func (w *waiter) noteDirectory(ctx context.Context, j *entropy.Job) {
	if !shipped.Is(&j.Spec) || w.quiet && w.original || j.FilesDeletedAt != nil { // sbatch --wait reports conflicts when it fetches the files
		return
	}
	w.bar.clear()
	o, _ := newObserver(w.a, cli.SendPatience)
	if err := changes.NoteConflicts(ctx, w.service, j, o); err != nil {
		w.a.Notef("warning: cannot check the files of job %s for conflicts: %v", cli.JobRef(j), err)
	}
}

// noteChanges tells the submitter of a finished job how to fetch its changes.
func noteChanges(a *cli.App, j *entropy.Job) {
	if j.Spec.Batch == nil && (j.Array != nil && j.Spec.Project != nil || len(j.Deliveries()) > 0) {
		where := ""
		if j.Spec.Project != nil && projectDir(j) == "" {
			where = " in the project's directory"
		}
		a.Notef("to get the files that job %[1]s wrote, run%[2]s: entropy fetch %[1]s", cli.JobRef(j), where)
	}
}

// awaitArtifacts waits for the artifacts of a canceled job, and returns its new record.
func awaitArtifacts(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) (*entropy.Job, error) {
	if j.State != entropy.Canceled {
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

// PassedOn calls [changes.PassedOn].
func PassedOn(ctx context.Context, a *cli.App, j *entropy.Job) ([]shipped.Entry, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	o, _ := newObserver(a, cli.SendPatience)
	return changes.PassedOn(ctx, service, j, o)
}
