package supervisor

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/internal/pristine"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// place is the directories, the account and the mounts of a run.
type place struct {
	e     *Engine
	item  *StartItem // the place completes its account
	dir   workspace.Dir
	plan  workspace.Plan
	upper *os.Root // see workspace.Touched; may be nil

	reusesCopy bool         // its working directory comes from the pool of copies
	project    *projectCopy // that directory

	temp       string // the run's TMPDIR
	setupTemp  string // its setup's TMPDIR, which like the environment is outside any overlay
	homeDir    string // see makeHome
	tempHome   bool   // TMPDIR contains a home
	setupGroup int    // the GID that may read the tenant's environments; 0 if the run needs none

	spare     *spare // nil if the directories cannot be reused
	untouched bool   // the run has ended without modifying them

	shared  string   // a symlink to the working directory, with the same path on all members; "" if none
	remotes *remotes // nil unless member 0 starts the processes of the others

	mounted     time.Time // when its layers were mounted, or zero
	releaseHome func()    // nil unless it holds the home of a lasting account
}

// make sets up a run's directories, account and mounts.
func (p *place) make(x *spool.Exit, s *shortage) (err error) {
	steps := []func() error{
		p.holdHome, p.makeWorkspace, p.makeTemp, p.makeCheckpointDir, p.writeHosts, p.readPlan,
		p.assignAccount, p.admitToEnvironment, p.moveTemp, p.makeHome, p.fillWorkspace, p.makePass,
	}
	for i := 0; i < len(steps) && err == nil; i++ {
		err = s.retry(steps[i])
	}
	if err == nil && len(p.item.Assignment.Spec.Inputs) > 0 {
		_ = p.item.As.Do(func() error { x.Completion.Notes = inputWarnings(&p.item.Assignment.Spec); return nil })
	}
	return err
}

// makeWorkspace reuses the directories of an earlier run, or creates a new workspace.
func (p *place) makeWorkspace() error {
	a, as := &p.item.Assignment, &p.item.As
	if s := &a.Spec; s.HasInputs() || s.NeedsTrees() || s.Checkpoint != nil || s.Actor || s.Image != "" || s.Pool != nil || a.Members > 0 || p.item.Stdin {
		return p.dir.Make() // no reuse, because the worker itself puts files there
	}
	of := owner{a.Spec.Tenant, a.Submitter, as.UID, as.GID, as.Own}
	if p.spare = p.e.spares.take(a.AssignmentID, of, p.item.array()); p.spare != nil {
		return nil
	}
	p.spare = &spare{id: a.AssignmentID, owner: of}
	return p.dir.Make()
}

// array returns the ID of the array that the job belongs to, or "".
func (it *StartItem) array() entropy.JobID {
	if m := it.Assignment.Spec.Array; m != nil {
		return m.Of
	}
	return ""
}

func (p *place) makeTemp() (err error) {
	p.temp, err = p.e.root.MakeTemp(p.item.Assignment.AssignmentID)
	p.setupTemp = p.temp
	return err
}

// assignAccount assigns the run's account and makes it the owner of the directories. A temporary account is reused only by
// members of the same array.
func (p *place) assignAccount() error {
	spare := p.spare
	if spare != nil && spare.array != "" && spare.array == p.item.array() {
		p.borrow(spare.user)
		return nil
	}
	if err := p.giveDirectories(); err != nil || spare == nil {
		return err
	}
	if err := cmp.Or(p.makeHome(), p.shareWorkspace()); err != nil {
		return err
	}
	p.e.users.Return(spare.user)
	spare.hasHome = spare.hasHome || p.tempHome
	spare.array, spare.user, spare.found = p.item.array(), p.lent(), foundProgram{}
	p.e.spares.mark(spare)
	return nil
}

// fillWorkspace adds the job's project and inputs, and only then admits its account. A reusable workspace has neither,
// and assignAccount has shared it.
func (p *place) fillWorkspace() error {
	if err := p.mountLayers(); err != nil || p.spare != nil {
		return err
	}
	return p.shareWorkspace()
}

// leftNoTrace reports whether another run may reuse this run's directories. Its logs must be complete.
func (p *place) leftNoTrace(t *tree) bool {
	return p.spare != nil && !t.killed && p.e.spares.check(p.spare, (*pristine.Mark).Holds)
}

// leave offers the run's directories for reuse if they are untouched. Otherwise it removes TMPDIR and revokes
// the account's access to the workspace.
func (p *place) leave() {
	if p.releaseHome != nil {
		p.releaseHome()
	}
	switch spare := p.spare; {
	case p.untouched:
		p.e.spares.keep(spare)
		return
	case spare != nil && spare.user != 0 && spare.user != p.lent(): // assignAccount failed, so the last run's account may still own the directories
		p.e.spares.discard(spare)
	}
	p.removeTemp()
	p.releaseAccount()
}

// lookupAge is how long the members of an array reuse the result of a program lookup.
const lookupAge = 100 * time.Millisecond

// findProgram resolves the job's command with the permissions of its account.
func (p *place) findProgram(spec *entropy.JobSpec) (string, error) {
	found, query := new(foundProgram), [3]string{}
	if p.spare != nil && len(spec.Command) > 0 {
		found, query = &p.spare.found, [...]string{spec.Command[0], searchPath(spec), spec.Cwd}
	}
	if found.query == query && time.Since(found.at) < lookupAge && unix.Access(found.path, unix.X_OK) == nil {
		return found.path, nil
	}
	path := ""
	err := p.item.As.Do(func() (err error) { path, err = lookup(spec); return err })
	*found = foundProgram{query, path, time.Now()}
	return path, err
}

func (p *place) makeCheckpointDir() error {
	a := &p.item.Assignment
	if a.Spec.Checkpoint == nil {
		return nil
	}
	return checkpoint.At(p.dir.Path()).MakeFor(a.Spec.Checkpoint, a.Members)
}

// removeTemp removes a run's TMPDIR. Its processes must be gone.
func (p *place) removeTemp() {
	if p.temp == "" {
		return
	}
	if p.shared != "" {
		p.e.root.ForgetScratch(p.item.Assignment.AssignmentID, p.shared)
	}
	if err := p.e.root.RemoveTemp(p.item.Assignment.AssignmentID); err != nil {
		p.e.log.Warn("cannot remove a temporary directory yet", slog.Any("error", err), slog.String("assignment_id", string(p.item.Assignment.AssignmentID)))
	}
}

// openStdin opens the job's standard input with the rights of its account, because its setup may have replaced the file.
func (p *place) openStdin() (f *os.File, err error) {
	err = p.item.As.Do(func() (err error) { f, err = jobfs.Open(p.dir.Stdin()); return err })
	return f, err
}

// maxInputWarnings limits how many inputs get a warning of their own.
const maxInputWarnings = 4

// inputWarnings warns a job with --cwd about inputs that are missing from that directory or differ from the files
// there. Inputs are never copied into a directory that the user chose.
func inputWarnings(spec *entropy.JobSpec) (notes []string) {
	if spec.Cwd == "" || spec.Batch != nil {
		return nil
	}
	knows := slices.ContainsFunc(spec.Command, func(arg string) bool { return strings.Contains(arg, "ENTROPY_INPUT_DIR") })
	for i := range spec.Inputs {
		in := &spec.Inputs[i]
		fi, err := os.Stat(filepath.Join(spec.Cwd, in.Path))
		what := ""
		switch {
		case in.Dir:
		case err != nil && !knows && slices.ContainsFunc(spec.Command, func(arg string) bool { return filepath.Clean(arg) == in.Path }):
			what = "%s is not in %s"
		case err == nil && fi.Mode().IsRegular() && !isInput(filepath.Join(spec.Cwd, in.Path), fi.Size(), in):
			what = "%s in %s differs from the input"
		}
		if what == "" {
			continue
		}
		if len(notes) == maxInputWarnings {
			return append(notes, "the same applies to more inputs")
		}
		notes = append(notes, fmt.Sprintf(what+": with --cwd, inputs are only in ENTROPY_INPUT_DIR", in.Path, spec.Cwd))
	}
	return notes
}

// maxCompared is the largest file size, in bytes, that is compared by content. The comparison delays the job.
const maxCompared = 16 << 20

// isInput reports whether a file matches an input. Files above maxCompared are compared by size only.
func isInput(name string, size int64, in *entropy.Input) bool {
	if size != in.Size || size > maxCompared {
		return size == in.Size
	}
	f, err := jobfs.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, io.LimitReader(f, size+1))
	return err == nil && hex.EncodeToString(h.Sum(nil)) == in.SHA256
}

// filledDisk reports whether the run's own files take up most of the disk of its logs.
func (p *place) filledDisk() bool {
	var disk unix.Statfs_t
	if unix.Statfs(p.dir.Path(), &disk) != nil {
		return false
	}
	var size uint64
	for _, dir := range []string{p.dir.Path(), p.setupTemp} {
		_ = jobfs.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // unreadable files are not counted
			var st unix.Stat_t
			if unix.Lstat(path, &st) == nil && time.Unix(st.Ctim.Unix()).After(p.mounted) { // older files are in the cache
				size += uint64(st.Blocks) * 512
			}
			return nil
		})
	}
	return size > disk.Blocks*uint64(disk.Bsize)/2
}

func (p *place) workdir() string {
	if cwd := p.item.Assignment.Spec.Cwd; cwd != "" {
		return cwd
	}
	return p.dir.Scratch()
}
