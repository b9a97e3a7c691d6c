package jobcmd

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

const artifactsGetLong = `Download a job's artifacts, or only the named ones, and print their paths. Each file
is verified against its SHA-256, keeps its permissions, and appears under its final
name only when it is complete and correct. As with entropy fetch, only files that you
have not edited are replaced, and the job's version of another goes to job-NUMBER.files/.

If the job did not succeed, the files come from its latest attempt that produced any;
--attempt selects another. Each member of an array gets a directory named after its
index, with the files of its latest run; those of a member that did not succeed go to
job-NUMBER.files/, and the exit code is 7. An interrupted download of a large file continues where it stopped.

With several jobs, each gets a directory named after its ID, and each NAME is
looked up in all of them.` + cli.RefsHelp

func artifactsCommand(a *cli.App) *cobra.Command {
	var which attemptFlags
	attemptFlag := func(c *cobra.Command) *cobra.Command {
		c.Flags().IntVar(&which.attempt, "attempt", 0, "use the files of the unsuccessful attempt with this `NUMBER`")
		return cli.WithOriginal(c)
	}
	ls := a.Command(attemptFlag(&cobra.Command{
		Use:     "ls JOB",
		Aliases: []string{"list"},
		Short:   "List a job's artifacts",
		Args:    cli.Argument(1, 1, "a job ID"),
	}), func(ctx context.Context, args []string) error { return listArtifacts(ctx, a, args[0], which) })

	var dir string
	get := attemptFlag(&cobra.Command{
		Use:     "get JOB… [NAME…]",
		Short:   "Download artifacts and verify their checksums",
		Long:    artifactsGetLong,
		Example: "  entropy artifacts get $JOB -O results",
		Args:    cli.Argument(1, -1, "a job ID"),
	})
	get.Flags().StringVarP(&dir, "output-dir", "O", ".", "write the files to `DIR`, creating it if necessary")
	a.Command(get, func(ctx context.Context, args []string) error { return getArtifacts(ctx, a, dir, args, which) })
	return a.Group(&cobra.Command{Use: "artifacts", Short: "List and download the files that jobs produced"}, ls, get)
}

// attemptFlags selects the attempt whose files are used.
type attemptFlags struct {
	attempt int
}

// jobFiles lists one job's artifacts.
type jobFiles struct {
	job     *entropy.Job
	ref     string // job reference for hints
	folder  string // relative to the output directory; "" for a single job
	attempt int    // the unsuccessful attempt that produced the files, or 0 for the job's final result
	files   []shipped.Entry
	aside   bool  // the job is a member that did not succeed
	partial error // of its array; see changes.CheckSucceeded
	late    error // why some files have not arrived
	deleted bool
}

// artifactsOf returns the artifacts of the given attempt. Attempt 0 selects the job's result or, if the job did not
// succeed, the newest attempt that has artifacts.
func artifactsOf(ctx context.Context, service cli.Client, j *entropy.Job, attempt int) (jobFiles, error) {
	l := jobFiles{job: j, ref: cli.JobRef(j), attempt: cmp.Or(attempt, changes.ArtifactAttempt(j)), deleted: j.FilesDeletedAt != nil}
	if t := j.LastAttempt(); t != nil && j.State == entropy.Succeeded && t.Number == attempt {
		l.attempt = 0
	}
	var err error
	l.files, err = changes.Artifacts(ctx, service, j, l.attempt)
	return l, err
}

// singleJobFiles returns the artifacts of a job that is not an array.
func singleJobFiles(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job, which attemptFlags) (jobFiles, error) {
	j, err := awaitArtifacts(ctx, a, service, j)
	if err != nil {
		return jobFiles{}, err
	}
	l, err := artifactsOf(ctx, service, j, which.attempt)
	l.late = checkArrived(ctx, service, j, which.attempt)
	err = cmp.Or(j.CheckFiles(), err)
	if err == nil && l.attempt != 0 && which.attempt == 0 {
		a.Notef("job %s is %s; using the files of attempt %d", cli.JobRef(j), j.State, l.attempt)
	}
	return l, err
}

// listFiles returns the artifacts of a job, or of each member of an array.
func listFiles(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job, which attemptFlags) ([]jobFiles, error) {
	attempt := which.attempt
	if j.Array == nil {
		l, err := singleJobFiles(ctx, a, service, j, which)
		return []jobFiles{l}, err
	}
	members, err := reruns.Members(ctx, service, j.ID)
	if err == nil {
		err = reruns.CheckLatest(ctx, j, members)
	}
	if err != nil {
		return nil, err
	}
	list := make([]jobFiles, len(members))
	for i, m := range members {
		if m.State != entropy.Succeeded && m.Attempt > 0 || attempt != 0 || m.Spec.RetryOf != "" { // a listing is not the whole record
			if m, err = service.Job(ctx, m.ID); err != nil {
				return nil, err
			}
		}
		if m, err = awaitArtifacts(ctx, a, service, m); err != nil {
			return nil, err
		}
		if list[i], err = artifactsOf(ctx, service, m, attempt); err != nil {
			return nil, err
		}
		list[i].folder = strconv.Itoa(members[i].Spec.Array.Index)
		list[i].late = checkArrived(ctx, service, m, attempt)
		list[i].aside = attempt == 0 && m.State != entropy.Succeeded
	}
	if attempt == 0 {
		whole := jobFiles{job: j, ref: cli.JobRef(j), late: changes.CheckMembers(j), partial: changes.CheckSucceeded(j, members)}
		list = slices.Concat(list, []jobFiles{whole})
	}
	if first := j.OriginalArray(); first != j.ID {
		a.Notef("job %s retries part of an array; all results are those of job %s", cli.JobRef(j), cli.RefOf(ctx, service, first))
	}
	return list, nil
}

func listArtifacts(ctx context.Context, a *cli.App, arg string, which attemptFlags) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	j, err := cli.FindJob(ctx, a, service, arg)
	if err != nil {
		return err
	}
	all, err := listFiles(ctx, a, service, j, which)
	if err != nil {
		return err
	}
	var files []entropy.Artifact
	for _, l := range all {
		if l.deleted {
			a.Notef("the files of job %s were deleted", l.ref)
			continue
		}
		for _, e := range l.files {
			if e.Source != nil {
				f := e.Source.Artifact
				f.Name = path.Join(l.folder, e.Path)
				files = append(files, f)
			}
		}
	}
	if err := lateFiles(all); err != nil {
		a.Notef("warning: %s", cli.Printable(err.Error()))
	}
	return cli.List(a, files, artifactTable)
}

func artifactTable(artifacts []entropy.Artifact) *cli.Table {
	t := new(cli.Table)
	t.Row("SHA256", "SIZE", "NAME")
	for _, f := range artifacts {
		t.Row(f.SHA256, human.Size(f.Size), f.Name)
	}
	return t
}

func getArtifacts(ctx context.Context, a *cli.App, dir string, args []string, which attemptFlags) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	jobs, names, err := wantedJobs(ctx, a, service, args)
	if err != nil {
		return err
	}
	var all []jobFiles
	for _, j := range jobs {
		ls, err := listFiles(ctx, a, service, j, which)
		if err != nil {
			return err
		}
		for _, l := range ls {
			if len(jobs) > 1 {
				l.folder = path.Join(string(j.ID), l.folder)
			}
			all = append(all, l)
		}
	}
	late := lateFiles(all)
	if err := checkNames(all, names); err != nil {
		return cmp.Or(late, err)
	}
	owners, files := make([]*entropy.Job, len(all)), make([][]shipped.Entry, len(all))
	for i, l := range all {
		owners[i], files[i] = l.job, l.placed(names)
	}
	if !slices.ContainsFunc(all, func(l jobFiles) bool { return len(l.files) > 0 }) {
		if late == nil {
			a.Notef("job %s has no artifacts", cli.JobRef(jobs[0]))
			noteChanges(a, jobs[0])
		}
		return fetchOutcome(late)
	}
	o, clearBar := newObserver(a, cli.WatchPatience)
	written, err := changes.Place(ctx, service, dir, owners, files, o)
	clearBar()
	return fetchOutcome(cmp.Or(printFiles(a, dir, written), err, late))
}

// placed returns the named files, or all, with their paths in the output directory.
func (l *jobFiles) placed(names []string) (files []shipped.Entry) {
	for _, e := range l.files {
		switch {
		case len(names) > 0 && !slices.Contains(names, e.Path):
		case l.folder == "":
			files = append(files, e)
		case e.Source == nil: // a deletion concerns the job's own directory
		case l.aside:
			files = append(files, e.SetAside())
		default:
			e.Path, e.Replaces = path.Join(l.folder, e.Path), nil
			files = append(files, e)
		}
	}
	return files
}

// drawAttemptArtifacts lists the files of attempts that did not succeed.
func drawAttemptArtifacts(a *cli.App, attempts []entropy.Attempt) error {
	for i := range attempts {
		if t := &attempts[i]; len(t.Artifacts) > 0 {
			a.Printf("\nArtifacts of unsuccessful attempt %d:\n", t.Number)
			if err := artifactTable(t.Artifacts).Write(a.Stdout); err != nil {
				return err
			}
		}
	}
	return nil
}

// wantedJobs splits args into jobs and artifact names. The first argument is always a job. A later one is a job if it
// resolves to one, but an artifact of the first job with that name takes precedence.
func wantedJobs(ctx context.Context, a *cli.App, service cli.Client, args []string) (jobs []*entropy.Job, names []string, err error) {
	for i, arg := range args {
		isFile := func(f entropy.Artifact) bool { return f.Name == arg }
		if i > 0 && slices.ContainsFunc(jobs[0].Artifacts, isFile) {
			names = append(names, arg)
			continue
		}
		j, err := cli.FindJob(ctx, a, service, arg)
		switch code := entropy.ErrorCode(err); {
		case err == nil && (i == 0 || string(j.ID) == arg || !hasArtifact(ctx, service, jobs, arg)):
			jobs = append(jobs, j)
		case err == nil, i > 0 && (code == entropy.CodeNotFound || code == entropy.CodeInvalid),
			code == entropy.CodeConflict && hasArtifact(ctx, service, jobs, arg):
			names = append(names, arg)
		default:
			return nil, nil, err
		}
	}
	return jobs, names, nil
}

// hasArtifact reports whether any of the jobs, their attempts or their members has an artifact with this name. If so, a
// command-line argument with that name means the artifact, even if it is also a job's number or name.
func hasArtifact(ctx context.Context, service cli.Client, jobs []*entropy.Job, name string) bool {
	isFile := func(f entropy.Artifact) bool { return f.Name == name }
	return slices.ContainsFunc(jobs, func(j *entropy.Job) bool {
		if j.Array != nil {
			members, err := reruns.Members(ctx, service, j.ID)
			return err == nil && hasArtifact(ctx, service, members, name)
		}
		return slices.ContainsFunc(j.Artifacts, isFile) ||
			slices.ContainsFunc(j.Attempts, func(t entropy.Attempt) bool { return slices.ContainsFunc(t.Artifacts, isFile) })
	})
}

// checkNames returns an error if a name matches no file.
func checkNames(all []jobFiles, names []string) error {
	for _, name := range names {
		has := func(l jobFiles) bool {
			return slices.ContainsFunc(l.files, func(e shipped.Entry) bool { return e.Path == name && e.Source != nil })
		}
		if !slices.ContainsFunc(all, has) {
			return entropy.Errorf(entropy.CodeNotFound, "%q is neither a job nor an artifact of the given jobs", name).
				WithHint("entropy artifacts ls %s", all[0].ref)
		}
	}
	return nil
}
