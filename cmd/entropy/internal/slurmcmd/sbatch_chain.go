package slurmcmd

import (
	"cmp"
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// chain holds the batch jobs that a new job depends on and whose files it needs. To see each other's files, the jobs
// must either all run in the submit directory itself, or all run in shipped (uploaded) copies of it.
type chain struct {
	after []*entropy.Job // one per dependency; nil if that is not a batch job
	why   string         // why the chain requires shipping, for messages

	// Each of these is a dependency that has the same submit directory as the new job, or nil if none fits.
	inPlace   *entropy.Job // an unfinished job that runs in the submit directory
	undecided *entropy.Job // a job whose worker chooses between the directory and a copy
}

// joinChain looks up the new job's dependencies and returns them as a chain. It makes the new job run in an uploaded
// copy of the directory if one of those dependencies does, or if sbatch itself runs inside a job that does.
func (b *batchJob) joinChain(ctx context.Context) (*chain, error) {
	spec := &b.sub.Spec
	service, err := b.a.Connect()
	if err != nil {
		return nil, err
	}
	c := new(chain)
	if err := b.joinOuter(ctx, service, c); err != nil {
		return nil, err
	}
	c.after = make([]*entropy.Job, len(spec.After))
	for i, d := range spec.After {
		up, err := service.Job(ctx, d.Job)
		if entropy.ErrorCode(err) == entropy.CodeNotFound && b.outer == nil {
			err = entropy.AsError(err).WithHint("if the dependency was pruned, submit it again, or leave it out if you have its files")
		}
		if err != nil {
			return nil, err
		}
		if up.Spec.Batch != nil && d.Into == "" {
			c.after[i] = up
		} else if up.Spec.Here != nil && !ranInPlace(up) {
			if d.Into == "" && !up.State.Terminal() && dirid.ModeOf(&up.Spec) == dirid.InCopy && up.Spec.Here.Dir.Path == spec.Batch.Dir.Path {
				return nil, cli.Usagef("job %s was shipped with --here, so this job would start without its files", cli.JobRef(up)).
					WithHint("submit this job with entropy submit --here --after %s, or after you have fetched them", cli.JobRef(up))
			}
			b.a.Remarkf("job %s was shipped with --here, so this job gets only those of its files that you have fetched", cli.JobRef(up))
		}
	}
	if err := b.addImplied(ctx, service, c); err != nil {
		return nil, err
	}
	for _, up := range c.after {
		switch {
		case up == nil || !b.sameDirectory(up):
		case ranInPlace(up):
			if !up.State.Terminal() {
				c.inPlace = up
			}
		case spec.Batch.Copy || b.trustsPath():
		case dirid.ModeOf(&up.Spec) == dirid.InCopy:
			spec.Batch.Copy, c.why = true, "it continues with the files of job "+cli.JobRef(up)
		default:
			c.undecided = up
		}
	}
	return c, nil
}

func ranInPlace(j *entropy.Job) bool {
	return dirid.ModeOf(&j.Spec) == dirid.InPlace || shipped.RanInPlace(j)
}

// trustsPath reports whether the user has asserted that the path exists on the workers, as with --shared.
func (b *batchJob) trustsPath() bool {
	return b.sub.Spec.Batch.Dir.Inode == 0 && !b.sub.Spec.Batch.Copy
}

func (b *batchJob) sameDirectory(up *entropy.Job) bool {
	return b.anyAttempt(up.Spec.Batch.Dir.Path) == b.anyAttempt(b.sub.Spec.Batch.Dir.Path)
}

// joinOuter handles the case in which sbatch is called from another job (the outer job), in that job's temporary
// directory. The directory is deleted when the outer job ends, so a new job that starts only after that gets an
// uploaded copy. The new job also gets a copy if the outer job itself runs in one.
func (b *batchJob) joinOuter(ctx context.Context, service cli.Client, c *chain) error {
	if b.outer == nil || !b.inTemporaryDir() {
		return nil
	}
	spec, ref := &b.sub.Spec, cli.JobRef(b.outer)
	follows, err := b.followsOuter(ctx, service, func(*entropy.Job) bool { return true })
	switch {
	case err != nil:
		return err
	case follows && b.trustsPath():
		return cli.Usagef("the job would start after job %s, whose end deletes the directory %s", ref, cli.Printable(b.dir)).WithHint("use --ship, and not --shared")
	case b.trustsPath() || !follows && copyOf(b.a, b.outer) == "":
		return nil
	case !spec.Batch.Copy:
		spec.Batch.Copy, c.why = true, "this directory ends with job "+ref
	}
	dir, ok := originalPath(b.outer, b.dir)
	if !ok {
		return nil
	}
	outer, v := b.outer.Spec.Batch, spec.Batch.Variables
	spec.Batch.Dir, v["SLURM_SUBMIT_HOST"] = entropy.Directory{Path: dir}, outer.Variables["SLURM_SUBMIT_HOST"]
	if here, ok := originalPath(b.outer, v["SLURM_SUBMIT_DIR"]); ok {
		v["SLURM_SUBMIT_DIR"] = here
	}
	v[shipped.OriginVariable] = strings.Join(b.dirNames(), "\n")
	if !follows || dir != outer.Dir.Path || spec.Project != nil {
		return nil
	}
	spec.Project = b.outer.Spec.Project // inherit the outer job's final files
	passed, err := b.followsOuter(ctx, service, func(up *entropy.Job) bool { return shipped.Is(&up.Spec) && b.sameDirectory(up) })
	if !passed {
		b.dependOnOuter()
	}
	return err
}

// isOuter reports whether d is a dependency on the outer job (the job that runs sbatch) or on that job's array.
func (b *batchJob) isOuter(d entropy.Dependency) bool {
	array := b.outer.Spec.Array
	return d.Job == b.outer.ID || array != nil && d.Job == array.Of
}

func (b *batchJob) dependOnOuter() {
	if spec := &b.sub.Spec; !slices.ContainsFunc(spec.After, b.isOuter) {
		spec.After = append(spec.After, entropy.Dependency{Job: b.outer.ID, On: jobs.OnEnd})
	}
}

// followsOuter reports whether the new job depends on the job that runs sbatch, either directly or through unfinished
// jobs that satisfy the given predicate.
func (b *batchJob) followsOuter(ctx context.Context, service cli.Client, through func(*entropy.Job) bool) (bool, error) {
	seen := map[entropy.JobID]bool{}
	for queue := slices.Clone(b.sub.Spec.After); len(queue) > 0; queue = queue[1:] {
		d := queue[0]
		if b.isOuter(d) {
			return true, nil
		}
		if seen[d.Job] {
			continue
		}
		seen[d.Job] = true
		up, err := service.Job(ctx, d.Job)
		switch code := entropy.ErrorCode(err); {
		case code == entropy.CodeNotFound || code == entropy.CodeForbidden: // pruned, or hidden from an actor
		case err != nil:
			return false, err
		case !up.State.Terminal() && through(up):
			queue = append(queue, up.Spec.After...)
		}
	}
	return false, nil
}

// copyName is the subdirectory of a job's workspace that holds the uploaded copy of its submit directory.
const copyName = "scratch"

// copyOf takes the job that runs this command, which may be nil. If that job runs in an uploaded copy of its submit
// directory, copyOf returns the copy's path. Otherwise it returns "".
func copyOf(a *cli.App, outer *entropy.Job) string {
	if outer == nil || !shipped.Is(&outer.Spec) {
		return ""
	}
	dir := filepath.Join(filepath.Dir(a.Env("ENTROPY_ARTIFACT_DIR")), copyName)
	if files, _ := os.ReadDir(dir); len(files) == 0 && dirid.ModeOf(&outer.Spec).MayBeInPlace() { // the worker ran it in the shared directory
		return ""
	}
	return dir
}

// originalPath maps a path in j's shipped copy to the corresponding path in the original submit directory. j may be nil.
func originalPath(j *entropy.Job, dir string) (string, bool) {
	dir, _ = filepath.EvalSymlinks(dir) // on failure dir is "", which matches no workspace
	below, _ := belowWorkspace(j, dir)
	parts := strings.SplitN(below+"/", "/", 3) // parts[0] identifies the node
	if len(parts) < 3 || parts[1] != copyName || !shipped.Is(&j.Spec) {
		return "", false
	}
	return path.Join(j.Spec.Batch.Dir.Path, parts[2]), true
}

// takeResults applies to jobs that run in shipped (uploaded) copies of the submit directory: it makes the new job
// inherit the files that its dependencies write in their copies. It returns an error if the new job would miss a
// dependency's files, for example because only one of the two runs in a copy.
func (b *batchJob) takeResults(c *chain) error {
	spec := &b.sub.Spec
	for i, up := range c.after {
		if up == nil || ranInPlace(up) && (!shipped.Is(spec) || up.State.Terminal()) {
			continue
		}
		switch ref := cli.JobRef(up); {
		case !b.sameDirectory(up) || up.TenantName() != cmp.Or(spec.Tenant, up.TenantName()):
			b.a.Remarkf("this job will not see the files that job %s writes, because they differ in their directory or tenant", ref)
		case ranInPlace(up):
			return cli.Usagef("job %s runs in the directory itself, so a copy that is shipped now would lack its files", ref).
				WithHint("submit both jobs with --ship, or this one when job %s has ended", ref)
		case !shipped.Is(spec) && up.State.Terminal():
			b.a.Remarkf("job %s ran in a copy; this job sees its files only after entropy fetch %[1]s", ref)
		case !shipped.Is(spec):
			return cli.Usagef("job %s was shipped, so the directory itself will lack its files", ref).WithHint("use --ship, and not --shared")
		case up.FilesDeletedAt != nil:
			return cli.Usagef("the files of job %s were deleted, so this job cannot continue with them", ref).
				WithHint("if you have fetched them, leave out the dependency; otherwise submit job %s again", ref)
		case spec.After[i].On == jobs.OnFailure: // an OnFailure dependency cannot supply files, so add an OnEnd one
			spec.After = append(slices.Clip(spec.After), entropy.Dependency{Job: up.ID, On: jobs.OnEnd, Into: slurm.ResultDir(i, up.Array != nil)})
		default:
			spec.After[i].Into = slurm.ResultDir(i, up.Array != nil)
		}
	}
	return nil
}

// declineChanged keeps the new job from inheriting the files that the user fetched from a dependency, and then changed or deleted.
func (b *batchJob) declineChanged(ctx context.Context) error {
	service, err := b.a.Connect()
	if err != nil || !shipped.Is(&b.sub.Spec) {
		return err
	}
	tooMany, err := changes.Decline(ctx, service, &b.sub.Spec, b.dir)
	if tooMany > 0 {
		return cli.Usagef("%d fetched files of its dependencies were changed or deleted, and at most %d can be left out", tooMany, shipped.MaxDeclined).
			WithHint("leave out the dependency to ship the directory as it is")
	}
	return err
}
