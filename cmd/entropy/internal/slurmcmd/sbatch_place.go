package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/activeenv"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// place decides whether the job runs in the submitter's directory or in a copy. The chosen parameter is the directory
// from an #ENTROPY --cwd line, or "".
func (b *batchJob) place(ctx context.Context, chosen string) error {
	spec := &b.sub.Spec
	if err := b.identify(chosen); err != nil {
		return err
	}
	chain, err := b.joinChain(ctx)
	if err != nil {
		return err
	}
	p := &submit.Placement{Here: dirid.Placement(spec), App: b.a, Local: b.dir, Nodes: b.script.Translation.Shape.Nodes, ShipFlag: "--ship",
		Why: chain.why, Undecided: chain.undecided, InPlace: chain.inPlace, Inform: b.inform}
	p.Ship = func(why string) error { return b.ship(ctx, p, why) }
	report, err := p.Probe(ctx, spec)
	if err != nil {
		return err
	}
	b.applyPolicy(report)
	err = p.Decide(report)
	spec.Batch.Copy, spec.Batch.Exclude = p.Copy, p.Exclude
	b.locateEnvironment()
	if err == nil && b.outer != nil && !spec.Batch.Copy {
		b.warnOfTemporaryDir()
		// The new job learns that the calling job's attempt has ended when that attempt's TMPDIR disappears. A worker
		// would reuse an empty TMPDIR instead of removing it, so create a file there.
		_ = submit.ChangeCounter(b.a, "sbatch", func(*uint64) (uint64, error) { return 0, nil }) // a missing or modified TMPDIR is not reused either
	}
	if err != nil {
		return err
	}
	b.warnOfLimits()
	if err := b.takeResults(chain); err != nil {
		return err
	}
	return b.declineChanged(ctx)
}

// inform adds an informational remark, unless the output should be quiet.
func (b *batchJob) inform(format string, args ...any) {
	if !b.brief && !b.script.Options.Has("quiet") {
		b.a.Remarkf(format, args...)
	}
}

// identify determines the job's working directory. It records the path and the file system identity by which a worker
// can tell whether it shares that directory.
func (b *batchJob) identify(chosen string) error {
	here, err := submit.CurrentDir()
	if err != nil {
		return err
	}
	spec := b.sub.Spec.Batch
	if b.dir = cmp.Or(b.script.Flags.ProjectDir, b.script.Options["chdir"], chosen); !filepath.IsAbs(b.dir) {
		b.dir = filepath.Join(here, b.dir)
	}
	b.dir = filepath.Clean(b.dir)
	if _, inCopy := originalPath(b.outer, b.dir); inCopy { // only the outer job has its copy at the submitter's path
		b.dir, _ = filepath.EvalSymlinks(b.dir) // originalPath has resolved it too
	}
	spec.Variables["SLURM_SUBMIT_DIR"], spec.Copy = submit.WorkerPath(here), b.script.Options.Has("ship") || b.sub.Spec.Project != nil
	spec.Dir, err = dirid.Of(b.dir)
	switch absent := errors.Is(err, fs.ErrNotExist); {
	case !spec.Copy && (b.script.Options.Has("shared") || chosen != "" || absent && filepath.IsAbs(b.script.Options["chdir"])): // a path on the workers
		spec.Dir = entropy.Directory{}
	case err != nil:
		return cli.Usagef("cannot use the working directory: %v", err)
	case spec.Dir.Inode == 0:
		spec.Copy = true
	}
	spec.Dir.Path = submit.WorkerPath(b.dir)
	return nil
}

// locateEnvironment makes a shipped job find its built environment where the script looks for the user's own. It warns
// if there is no setup to build one.
func (b *batchJob) locateEnvironment() {
	spec := &b.sub.Spec
	if !shipped.Is(spec) {
		return
	}
	variables := submit.Overlay(map[string]string{"HOME": b.a.Env("HOME")}, spec.Env)
	switch env := activeenv.Find(activeenv.Command{Dir: b.dir, Argv: spec.Command, Env: variables, Script: string(b.text)}); {
	case env == nil || filepath.Base(env.Path) == "node_modules":
	case spec.Setup != nil:
		spec.Setup.Path = submit.WorkerPath(env.Path)
	case env.Needed:
		b.inform("the environment %s is not shipped; unless the workers have it, add a line such as: #ENTROPY --setup requirements.txt",
			cli.Printable(env.Path))
	}
}

// applyPolicy makes --no-requeue the default if the cluster's policy requires it.
func (b *batchJob) applyPolicy(report jobs.DirectoryReport) {
	spec := &b.sub.Spec
	if report.NoRequeue && !b.script.Options.Has("requeue") && spec.Retry.MaxAttempts <= 1 && !spec.Preemptible && !spec.RestartStuck && spec.Checkpoint == nil {
		spec.Retry.NoRetry, spec.Retry.LostTimeout = true, cmp.Or(spec.Retry.LostTimeout, entropy.Duration(submit.NoRequeueTimeout))
	}
}

// anyAttempt makes paths comparable across attempts of the job that runs sbatch, each of which has a different
// workspace directory. If dir is in one of those workspaces, anyAttempt replaces that prefix with $WORKSPACE. It
// returns other paths unchanged.
func (b *batchJob) anyAttempt(dir string) string {
	if below, ok := belowWorkspace(b.outer, dir); ok {
		return "$WORKSPACE" + below
	}
	return dir
}

// belowWorkspace returns the part of dir that follows the workspace prefix, if dir is in the workspace of any attempt
// of j. j may be nil.
func belowWorkspace(j *entropy.Job, dir string) (below string, ok bool) {
	for i := 0; j != nil && i < len(j.Attempts) && !ok; i++ {
		_, below, ok = strings.Cut(dir, string(j.Attempts[i].AssignmentID))
	}
	return below, ok
}

// inTemporaryDir reports whether the new job's directory will be deleted when the current attempt of the job that runs
// sbatch ends.
func (b *batchJob) inTemporaryDir() bool {
	dir, _ := filepath.EvalSymlinks(b.dir) // the directory may exist only on the workers
	temp, _ := filepath.EvalSymlinks(submit.AttemptDir(b.a))
	_, ok := belowWorkspace(b.outer, b.dir)
	return ok || submit.PathBelow(temp, dir) != ""
}

func (b *batchJob) warnOfTemporaryDir() {
	if b.inTemporaryDir() {
		b.a.Remarkf("the job runs in the temporary directory of job %s; it fails if that job ends or restarts first, "+
			"and a restart submits it again. Wait for it, or add --ship", cli.JobRef(b.outer))
	}
}

// ship attaches a snapshot of the working directory to the job, to be uploaded as its project. The "why" argument is
// the reason to show the user, or "" if the user asked for the upload.
func (b *batchJob) ship(ctx context.Context, p *submit.Placement, why string) error {
	spec := &b.sub.Spec
	if err := b.checkParentPaths(); err != nil {
		return err
	}
	if why = cli.Printable(why); spec.Project == nil {
		options := submit.ProjectOptions(b.a, map[string]string{"": snapshot.Keep})
		_, options.NoIgnoreFiles = originalPath(b.outer, b.dir) // ignore patterns would hide the outer job's output
		if options.NoIgnoreFiles {
			spec.Batch.Variables[shipped.TimeVariable] = strconv.FormatInt(b.a.Now().UnixNano(), 10)
		}
		options.Fetched, options.Omit = changes.Fetched(b.dir)
		options.Edited = changes.Edited(b.dir)
		project, err := p.Snapshot(ctx, options, why)
		if err != nil {
			return err
		}
		b.files = append(b.files, project...)
	}
	b.a.Remarkf("the directory is shipped, and the job runs in a copy (%s)", cmp.Or(why, "as requested"))
	b.warnOfOwnPath()
	if spec.Nodes != nil {
		b.a.Remarkf("each node has its own copy, and does not see what the others write while the job runs")
	}
	b.relocate(&spec.Batch.Output, "--output")
	b.relocate(&spec.Batch.Error, "--error")
	if below := submit.PathBelow(b.dir, filepath.FromSlash(spec.Batch.Input)); below != "" && path.IsAbs(spec.Batch.Input) {
		spec.Batch.Input = below
	}
	return b.files.Describe(spec)
}

// dirNames returns the real path of the job's directory. If the user's shell reached that directory through a symbolic
// link, it returns the shell's path too.
func (b *batchJob) dirNames() []string {
	here, _ := os.Getwd() // b.identify has already checked for an error
	if real, _ := filepath.EvalSymlinks(here); real == b.dir && here != real {
		return []string{b.dir, here}
	}
	return []string{b.dir}
}

var homePath = lazyregexp.New(`(?m)^[^#\n]*?(?:^|[\s"=<>:])((?:~|\$HOME|\$\{HOME\})/\w[\w.-]*)([\w./-]*)`)

// warnOfOwnPath warns if the job names paths that may not lead to its copy.
func (b *batchJob) warnOfOwnPath() {
	own := b.sub.Spec.Batch.Dir.Path
	who := shipped.NamedBy(&b.sub.Spec, b.text, own)
	for _, m := range homePath().FindAllStringSubmatch(string(b.text), -1) {
		_, below, _ := strings.Cut(m[1]+m[2], "/")
		if submit.PathBelow(own, filepath.Join(b.a.Env("HOME"), below)) == "" {
			b.a.Remarkf("the script names %s, which is on the worker and not in the copy; files written there do not come back", m[1])
			break
		}
		who = "the script"
	}
	if who != "" {
		b.a.Remarkf("%s names %s, which is the copy only on a worker that runs as root and has nothing there; relative paths and $SLURM_SUBMIT_DIR always work",
			cli.Printable(who), cli.Printable(own))
	}
	for _, dir := range b.dirNames() {
		if who := shipped.NamedBy(&b.sub.Spec, b.text, dir); who != "" && dir != own {
			b.a.Remarkf("%s names %s, which is not the copy; files written there do not come back. Use relative paths, or $SLURM_SUBMIT_DIR in the script",
				cli.Printable(who), cli.Printable(dir))
		}
	}
}

// warnOfLimits warns about the ways in which the job will behave differently because it runs in an uploaded copy rather
// than in a shared directory.
func (b *batchJob) warnOfLimits() {
	spec := &b.sub.Spec
	if !shipped.Is(spec) {
		return
	}
	if array := b.sub.Array; array != nil && (array.MaxRunning == 1 || b.script.Translation.IsSingleton()) {
		b.a.Remarkf("the members of a shipped array do not get each other's files, even one at a time; " +
			"to continue from the previous run, submit separate jobs with --dependency=singleton")
	}
	if spec.Nodes != nil && spec.Checkpoint != nil {
		b.a.Remarkf("checkpoints do not include the directories of the nodes after the first")
	}
}

var parentPath = lazyregexp.New(`(?m)^[^#\n]*?(?:^|[\s"'=<>:]|SUBMIT_DIR\}?"?/)((?:\.\./)+\w[\w.-]*)`)

// checkParentPaths refuses a ../ path in the script or its arguments that leads to an existing file outside the copy. If the
// directory has that name too, the script may change to a subdirectory first.
func (b *batchJob) checkParentPaths() error {
	exists := func(name string) bool { _, err := os.Stat(filepath.Join(b.dir, name)); return err == nil }
	for _, m := range parentPath().FindAllStringSubmatch(string(b.text)+"\n"+strings.Join(b.sub.Spec.Command, "\n"), -1) {
		if exists(m[1]) && !exists(path.Base(m[1])) && submit.PathBelow(b.dir, filepath.Join(b.dir, m[1])) == "" && b.outer == nil {
			return submit.Outside(m[1], "submit the script from a directory that contains all its files")
		}
	}
	return nil
}

// relocate makes an output file's name relative to the shipped copy, so that the file can be fetched.
func (b *batchJob) relocate(pattern *string, option string) {
	local := filepath.FromSlash(*pattern)
	if *pattern == "" || filepath.IsLocal(local) || strings.HasPrefix(*pattern, "/dev/") {
		return
	}
	if !filepath.IsAbs(local) {
		local = filepath.Join(b.dir, local)
	}
	if real, err := filepath.EvalSymlinks(filepath.Dir(local)); err == nil && submit.PathBelow(b.dir, local) == "" {
		local = filepath.Join(real, filepath.Base(local))
	}
	below := submit.PathBelow(b.dir, local)
	if below == "" {
		below = path.Base(*pattern)
		b.a.Remarkf("%s %s is outside the shipped directory; the file is written inside it, as %s", option, cli.Printable(*pattern), cli.Printable(below))
	}
	*pattern = below
}
