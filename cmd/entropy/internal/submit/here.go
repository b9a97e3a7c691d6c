package submit

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

// hereJob holds the state of a submission with --here.
type hereJob struct {
	Placement
	flags   *Flags
	spec    *entropy.JobSpec
	old     *entropy.JobSpec // the job that is retried, edited or cloned, or nil
	project Files            // nil if the directory is not shipped

	cwd         string // where the command starts: Local, or a directory below it
	start       string // the path from Local to cwd, with slashes; "" if they are the same
	enclosing   string // the Git checkout around Local, if the user has yet to decide on shipping it
	asked       bool
	differences *differences // set with project
}

// placeHere makes a job run in the current directory or in a copy, with this process's environment. It returns the
// project to upload, if the job needs one. old is the job that spec was copied from, or nil.
func (f *Flags) placeHere(ctx context.Context, a *cli.App, spec, old *entropy.JobSpec) (Files, error) {
	if spec.Cwd != "" || spec.Handler != "" || spec.Batch != nil {
		return nil, cli.Usagef("--here cannot be combined with --cwd, --handler or a job of sbatch")
	}
	spec.Here, spec.Project = new(entropy.Here), nil
	h := &hereJob{flags: f, spec: spec, old: old, Here: spec.Here, App: a, Nodes: 1, ShipFlag: "--project .", Inform: a.Remarkf}
	if n := spec.Nodes; n != nil && !n.Share {
		h.Nodes = n.Fewest()
	}
	err := h.do(ctx, h.identify, h.export, h.followDependencies, h.place)
	if errors.Is(err, errAnswered) {
		*spec.Here = entropy.Here{}
		err = h.do(ctx, h.identify, h.followDependencies, h.place)
	}
	if err != nil {
		return nil, err
	}
	f.start = h.start
	return h.project, h.decline(ctx)
}

func (h *hereJob) do(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (h *hereJob) identify(context.Context) (err error) {
	if err = h.chooseTop(); err != nil {
		return err
	}
	h.Copy = h.flags.ProjectDir != ""
	if h.Dir, err = dirid.Of(h.Local); err != nil {
		return cli.Usagef("cannot use the current directory: %v", err)
	}
	h.Dir.Path = WorkerPath(h.Local)
	switch attempt := h.App.Env("ENTROPY_ASSIGNMENT_ID"); {
	case h.Copy:
	case h.spec.Setup != nil:
		h.Copy, h.Why = true, "--setup builds from a copy"
	case h.spec.TakesResults() || slices.ContainsFunc(h.flags.input, func(p string) bool { return p != h.flags.script }):
		h.Copy, h.Why = true, "its inputs must not overwrite your files"
	case h.Dir.Inode == 0:
		h.Copy, h.Why = true, "workers cannot identify this directory"
	case attempt != "" && (strings.Contains(h.Local, attempt) || PathBelow(AttemptDir(h.App), h.Local) != ""):
		h.Copy, h.Why = true, "this directory is deleted when the calling job ends"
	}
	return nil
}

func (h *hereJob) export(ctx context.Context) error {
	if h.spec.Image != "" { // PATH and the like would be wrong in the image
		return nil
	}
	outer, err := OuterJob(ctx, h.App)
	if err != nil {
		return err
	}
	env := map[string]string{}
	for _, entry := range Environ(h.App) {
		if name, value, _ := strings.Cut(entry, "="); !slices.Contains(shellVariables, name) {
			env[name] = value
		}
	}
	env["PWD"], _ = os.Getwd() // a caller may have changed the directory but not the variable
	settings := map[string]string{}
	if propagate.Record(settings); settings[propagate.Umask] != "" {
		env[propagate.HereUmask] = settings[propagate.Umask]
	}
	err = Exporter{App: h.App, Outer: outer, Inform: h.Inform}.Add(h.spec, env)
	keepLiteral(h.spec, env, h.flags.replace)
	return err
}

// followDependencies makes the job run where the jobs that it waits for leave their files.
func (h *hereJob) followDependencies(ctx context.Context) error {
	service, err := h.App.Connect()
	if err != nil {
		return err
	}
	for _, d := range h.spec.After {
		j, err := cli.Patiently(ctx, h.App, func() (*entropy.Job, error) { return service.Job(ctx, d.Job) })
		if err != nil {
			return err
		}
		switch p := dirid.Placement(&j.Spec); {
		case j.Spec.Project != nil && (p == nil || p.Dir.Path != h.Dir.Path) && d.Into == "":
			inputs := slices.ContainsFunc(h.spec.After, func(o entropy.Dependency) bool { return o.Job == d.Job && o.Into != "" })
			if p == nil && !j.State.Terminal() && !inputs && h.old == nil {
				return cli.Usagef("job %s was submitted with --project, so this job would start without its files", cli.JobRef(j)).
					WithHint("submit both with --here, or take its artifacts with --input-from, or fetch its files and then submit this job")
			}
			h.Inform("it gets only those files of job %s that you have fetched, because that is not a --here or batch job of this directory", cli.JobRef(j))
		case p == nil || p.Dir.Path != h.Dir.Path:
		case dirid.ModeOf(&j.Spec) == dirid.InPlace:
			if !j.State.Terminal() {
				h.InPlace = j
			}
		case dirid.ModeOf(&j.Spec) == dirid.Either:
			h.Undecided = j
		case !h.Copy:
			h.Copy, h.Why = true, "job "+cli.JobRef(j)+" runs in one"
		}
	}
	return nil
}

func (h *hereJob) place(ctx context.Context) error {
	report, err := h.Probe(ctx, h.spec)
	if err != nil {
		return err
	}
	h.Ship = func(why string) error { return h.ship(ctx, cli.Printable(why), len(report.Workers)) }
	if err = h.Decide(report); h.project == nil && err == nil {
		h.Parents = dirid.Parents(&h.Dir)
		h.adaptToTop()
	}
	return err
}

func (h *hereJob) ship(ctx context.Context, why string, workers int) error {
	if h.InPlace != nil {
		return cli.Usagef("job %s runs in the directory, so a copy (%s) would lack its files; submit this job when that one has ended",
			cli.JobRef(h.InPlace), cmp.Or(why, h.ShipFlag))
	}
	o, err := projectOptions(h.App, h.Local, h.flags.links, true)
	if err != nil {
		return err
	}
	s, err := h.list(ctx, o, why, h.start)
	if err == nil {
		err = h.decide(ctx, s)
	}
	if err != nil {
		return err
	}
	project := ProjectFiles(s)
	if h.start != "" && !project.has(h.start) {
		return cli.Usagef("the project %s ignores the current directory, so the job cannot start there; add !/%s/ to its .entropyignore", h.Local, h.start)
	}
	h.adaptToTop()
	h.differences = differencesOf(s)
	if h.enclosing != "" && !h.canStartBelow() && hasConsent(h.App, h.cwd, h.enclosing) {
		h.differf("a job with --input-from, or a directory as --input, ships only the current directory")
	}
	h.differences.command, project[0].differences = commandIn(h.start, h.spec), h.differences
	if err := h.replaceEnvironment(project); err != nil {
		return err
	}
	if err := h.checkArguments(project); err != nil {
		h.spec.Setup, h.SetupForCopy = nil, false // the job may still wait for a worker that shares the directory
		return err
	}
	h.project = project
	h.announce(s, why, workers)
	return s.Hash(ctx)
}

// announce says that the job runs in a copy, and what that contains.
func (h *hereJob) announce(s *snapshot.Snapshot, why string, workers int) {
	dir, takers := "the directory", ""
	if h.start != "" {
		dir = cli.Printable(h.Local)
	}
	if workers > 0 {
		takers = "; " + human.Count(workers, "worker") + " can take it"
	}
	contents := contentsOf(s)
	if h.enclosing != "" {
		contents += ", but not the rest of the Git checkout " + h.enclosing + " (see: entropy run --help)"
	}
	h.Inform("the job runs in a copy of %s (%s)%s; the copy has %s", dir, cmp.Or(why, "as requested"), takers, contents)
	warnOfContents(h.App, s)
}

// decline keeps a copy from inheriting the fetched files that the user has changed or deleted.
func (h *hereJob) decline(ctx context.Context) error {
	service, err := h.App.Connect()
	if err != nil || h.project == nil {
		return err
	}
	spec := *h.spec
	spec.RetryOf = h.flags.continues
	tooMany, err := changes.Decline(ctx, service, &spec, h.Local)
	if tooMany > 0 {
		h.differf("it starts with %d files of earlier jobs that you have changed or deleted, because at most %d can be left out "+
			"(to start without them, submit a new job that depends on no other)", tooMany, shipped.MaxDeclined)
	}
	return err
}
