package submit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// maxAutoShip is the size in bytes of the largest directory that is shipped unasked. It guards against uploading a
// whole home directory by accident.
const maxAutoShip = 2 << 30

// These errors keep a job from running in a copy, but not from waiting for a worker that shares its directory.
var (
	errTooLarge = errors.New("it is large")
	errNoRecipe = errors.New("the directory has no recipe for it")
	errOutside  = errors.New("which is outside the shipped directory")
)

// Placement decides whether a job of sbatch or --here runs in the submitter's directory or in a copy.
type Placement struct {
	*entropy.Here // Decide sets Copy and Exclude

	App      *cli.App
	Local    string // the directory's path on this host
	Nodes    int    // how many workers the job needs
	ShipFlag string // the flag that asks for a copy

	Why       string       // why Copy is already set; "" if the user asked for it
	Undecided *entropy.Job // a dependency whose worker has yet to choose, or nil
	InPlace   *entropy.Job // a dependency that runs in the directory, or nil

	Inform func(format string, args ...any)
	Ship   func(why string) error // attaches the directory to the job
}

// CurrentDir returns the current directory without symbolic links, which may exist only on this host.
func CurrentDir() (string, error) {
	here, err := os.Getwd()
	if err == nil {
		here, err = filepath.EvalSymlinks(here)
	}
	if err != nil {
		return "", cli.Usagef("cannot find the current directory: %v", err)
	}
	return here, nil
}

// WorkerPath converts a local absolute path to the slash-separated form that workers use.
func WorkerPath(local string) string { return dirid.WorkerPath(local) }

// Probe asks the workers that could take a job whether they share its directory.
func (p *Placement) Probe(ctx context.Context, spec *entropy.JobSpec) (report jobs.DirectoryReport, err error) {
	service, err := p.App.Connect()
	if err != nil {
		return report, err
	}
	question := jobs.DirectoryProbe{Dir: p.Dir, Needs: spec.Needs(), Nodes: p.Nodes, Exclude: p.Exclude}
	if p.Copy && spec.Batch != nil {
		question.Dir.Inode = 0 // sbatch needs only the reply's cluster settings
	}
	if spec.Image != "" { // a Need cannot ask for a container runtime
		workers, _ := service.Workers(ctx) // on an error, the probe only asks too many
		for i := range workers {
			if w := &workers[i]; !w.Offers(spec) {
				question.Exclude = append(slices.Clip(question.Exclude), w.ID)
			}
		}
	}
	return cli.Patiently(ctx, p.App, func() (jobs.DirectoryReport, error) { return service.ProbeDirectory(ctx, question) })
}

// Decide places the job by the workers' answers, and tells the user.
func (p *Placement) Decide(report jobs.DirectoryReport) error {
	others := slices.DeleteFunc(slices.Clone(report.Workers), func(w jobs.DirectoryAccess) bool { return w.Problem == "" })
	switch sharing := len(report.Workers) - len(others); {
	case p.Copy:
		return p.Ship(p.Why)
	case p.Dir.Inode == 0:
		p.Inform("the job runs in %s on its worker", cli.Printable(p.Dir.Path))
	case p.Undecided != nil:
		return p.Ship("job " + cli.JobRef(p.Undecided) + " may run in one; if it runs in the directory, so does this job")
	case sharing >= p.Nodes || p.InPlace != nil && len(others) == 0:
		p.share(sharing, others)
	case len(others) > 0:
		p.Copy = true
		return p.Ship(fmt.Sprintf("on worker %s, %s", others[0].Worker, others[0].Problem))
	default:
		return p.leaveToWorker()
	}
	return nil
}

// share runs the job in the directory, excluding the workers that will never be able to access it.
func (p *Placement) share(sharing int, others []jobs.DirectoryAccess) {
	for _, w := range others {
		if !w.Temporary {
			p.Exclude = append(p.Exclude, w.Worker)
		}
	}
	if len(others) == 0 {
		p.Inform("the job runs in %s, which the workers share; %s can take it", cli.Printable(p.Local), human.Count(sharing, "worker"))
		return
	}
	p.Inform("the job runs in %s, which %d of %d workers share; %s would use the others too", cli.Printable(p.Local), sharing, sharing+len(others), p.ShipFlag)
}

// leaveToWorker ships the directory, if it can, in case the job's worker does not share it.
func (p *Placement) leaveToWorker() error {
	var obstacle string
	switch err := p.Ship("no worker for the job is up to say whether it shares the directory; one that does runs the job in it"); {
	case errors.Is(err, errTooLarge):
		obstacle = "is too large to ship unasked"
	case errors.Is(err, errNoRecipe):
		obstacle = "has no recipe for your environment"
	case errors.Is(err, errOutside):
		obstacle = "lacks a file that the job names"
	default:
		return err
	}
	p.App.Notef("warning: no worker for the job is up, and %s %s; only a worker that shares it can run the job", cli.Printable(p.Local), obstacle)
	return nil
}

// Outside returns the refusal of a job that names a path above its directory.
func Outside(name, advice string) error {
	return fmt.Errorf("the job names %s, %w; %s", cli.Printable(name), errOutside, advice)
}

// Snapshot lists and hashes the directory, and describes it. Its argument why is that of Ship.
func (p *Placement) Snapshot(ctx context.Context, o snapshot.Options, why string) (Files, error) {
	s, err := p.list(ctx, o, why, "")
	if err != nil {
		return nil, err
	}
	if err := s.Hash(ctx); err != nil {
		return nil, err
	}
	describeProject(p.App, s)
	return ProjectFiles(s), nil
}

// list lists the directory, unless it is too large. If the command starts in a subdirectory, the user has approved the rest.
func (p *Placement) list(ctx context.Context, o snapshot.Options, why, start string) (*snapshot.Snapshot, error) {
	s, err := snapshot.Project(ctx, p.Local, o)
	if err == nil {
		if size := ownSize(s, o.Fetched, start); size > maxAutoShip && why != "" && !o.NoIgnoreFiles {
			err = fmt.Errorf("%w (%s); to ship it anyway, add %s", errTooLarge, human.Size(size), p.ShipFlag)
		}
	} else if ctx.Err() == nil && !p.Copy {
		err = fmt.Errorf("%w: %w", errTooLarge, err)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot ship %s (%s): %w; list what the job does not need in .entropyignore", p.Local, cmp.Or(why, p.ShipFlag), err)
	}
	return s, nil
}

// ownSize returns the bytes of the files below start that neither came from jobs nor were approved in an .entropyignore. fetched is sorted.
func ownSize(s *snapshot.Snapshot, fetched []string, start string) (size int64) {
	for _, e := range s.Entries() {
		if _, found := slices.BinarySearch(fetched, e.Path); !found && !s.Approved(e.Path) && (start == "" || strings.HasPrefix(e.Path, start+"/")) {
			size += e.Size
		}
	}
	return size
}
