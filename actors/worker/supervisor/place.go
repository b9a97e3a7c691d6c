package supervisor

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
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
)

// makePlace makes the directories of a run, and those of its account.
func (r *run) makePlace(x *spool.Exit) (err error) {
	steps := []func() error{
		r.makeWorkspace, r.makeTemp, r.makeCheckpointDir, r.writeHosts, r.readPlan, r.enter, r.admitToEnvironment, r.mountLayers, r.makePass,
	}
	for i := 0; i < len(steps) && err == nil; i++ {
		err = r.patiently(steps[i])
	}
	if err == nil && len(r.item.Assignment.Spec.Inputs) > 0 {
		_ = r.item.As.Do(func() error { x.Completion.Notes = strangeInputs(&r.item.Assignment.Spec); return nil })
	}
	return err
}

// makeWorkspace takes over the place of an earlier run, or makes a new workspace.
func (r *run) makeWorkspace() error {
	a, as := &r.item.Assignment, &r.item.As
	if s := &a.Spec; s.HasInputs() || s.NeedsTrees() || s.Checkpoint != nil || s.Actor || s.Image != "" || a.Members > 0 {
		return r.dir.Make() // the worker itself puts files there
	}
	of := owner{a.Spec.Tenant, a.Submitter, as.UID, as.GID, as.Own}
	if r.place = r.e.spares.take(a.AssignmentID, of, r.array()); r.place != nil {
		return nil
	}
	r.place = &place{id: a.AssignmentID, owner: of}
	return r.dir.Make()
}

// array returns the array of the run's job, or "".
func (r *run) array() entropy.JobID {
	if m := r.item.Assignment.Spec.Array; m != nil {
		return m.Of
	}
	return ""
}

func (r *run) makeTemp() (err error) {
	r.temp, err = r.e.root.MakeTemp(r.item.Assignment.AssignmentID)
	return err
}

// enter gives the run its account, and the account its directories. Only the members of one array
// inherit a temporary account from each other.
func (r *run) enter() error {
	p := r.place
	if p != nil && p.array != "" && p.array == r.array() {
		r.borrow(p.user)
		return nil
	}
	if err := r.giveDirectories(); err != nil || p == nil {
		return err
	}
	r.e.users.Return(p.user)
	p.array, p.user, p.found = r.array(), r.lent(), foundProgram{}
	r.e.spares.mark(p)
	return nil
}

// leftNoTrace reports whether another run may have the run's place. Its logs are complete.
func (r *run) leftNoTrace() bool {
	return r.place != nil && !r.tree.killed && len(r.left) == 0 && r.e.spares.check(r.place, (*pristine.Mark).Holds)
}

// leavePlace passes the run's place on, or leaves only its workspace, closed to its account.
func (r *run) leavePlace() {
	switch p := r.place; {
	case r.untouched:
		r.e.spares.keep(p)
		return
	case p != nil && p.user != 0 && p.user != r.lent(): // enter failed, so the last run's account may still own it
		r.e.spares.discard(p)
	}
	r.removeTemp()
	r.exit()
}

// lookupAge is how long the members of an array use the result of one lookup.
const lookupAge = 100 * time.Millisecond

// findProgram returns the file that the job's command names for its account.
func (r *run) findProgram(spec *entropy.JobSpec) (string, error) {
	found, query := new(foundProgram), [3]string{}
	if r.place != nil && len(spec.Command) > 0 {
		found, query = &r.place.found, [...]string{spec.Command[0], searchPath(spec), spec.Cwd}
	}
	if found.query == query && time.Since(found.at) < lookupAge && unix.Access(found.path, unix.X_OK) == nil {
		return found.path, nil
	}
	path := ""
	err := r.item.As.Do(func() (err error) { path, err = lookup(spec); return err })
	*found = foundProgram{query, path, time.Now()}
	return path, err
}

func (r *run) makeCheckpointDir() error {
	a := &r.item.Assignment
	if a.Spec.Checkpoint == nil {
		return nil
	}
	return checkpoint.At(r.dir.Path()).MakeFor(a.Spec.Checkpoint, a.Members)
}

// removeTemp removes what a run left in its TMPDIR. Its processes are gone.
func (r *run) removeTemp() {
	if r.temp == "" {
		return
	}
	if r.shared != "" {
		r.e.root.ForgetScratch(r.item.Assignment.AssignmentID, r.shared)
	}
	if err := r.e.root.RemoveTemp(r.item.Assignment.AssignmentID); err != nil {
		r.e.log.Warn("cannot remove a temporary directory yet", slog.Any("error", err), slog.String("assignment_id", string(r.item.Assignment.AssignmentID)))
	}
}

// outputDelay is how long the first output of a job stays in memory. If the job succeeds before
// that, its output is spooled with its exit.
const outputDelay = 150 * time.Millisecond

func (r *run) newLog(stream string) *workspace.Log {
	log := workspace.NewLog(r.dir.Log(stream), r.item.MaxLog)
	if r.item.SpoolsOutput {
		log.Delay(outputDelay)
	}
	return log
}

// endLogs closes the logs of a run and notes what they leave out. It returns why
// output was lost, if it was.
func (r *run) endLogs(x *spool.Exit, b *slot) (lost error) {
	var short entropy.Attachment
	end := func(p *pipe, name string, whole *[]byte) int64 {
		log := p.detach()
		if x.Completion.Outcome == entropy.OutcomeSucceeded { // a failure is explained from the files
			*whole = log.Take()
		}
		r.flushLog(log)
		size := log.Finish() + int64(len(*whole))
		x.Completion.Notes = append(x.Completion.Notes, log.LeftOut(name)...)
		lost = cmp.Or(lost, log.Failed())
		return size
	}
	x.Stdout, x.Stderr = end(b.out, "standard output", &short.Stdout), end(b.err, "standard error", &short.Stderr)
	if len(short.Stdout)+len(short.Stderr) > 0 {
		x.Output = &short
	}
	return lost
}

// maxStrange is how many inputs get a note of their own.
const maxStrange = 4

// strangeInputs says where a job that runs in a directory of the user's will not find
// its inputs by their names: nothing is put into such a directory, so a name means the
// file that was there, or none.
func strangeInputs(spec *entropy.JobSpec) (notes []string) {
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
		if len(notes) == maxStrange {
			return append(notes, "the same applies to more inputs")
		}
		notes = append(notes, fmt.Sprintf(what+": with --cwd, inputs are only in ENTROPY_INPUT_DIR", in.Path, spec.Cwd))
	}
	return notes
}

// maxCompared is up to which size files are compared by content, in bytes: a job
// waits for it.
const maxCompared = 16 << 20

// isInput reports whether a file has the content of an input, as far as is looked.
func isInput(name string, size int64, in *entropy.Input) bool {
	if size != in.Size || size > maxCompared {
		return size == in.Size
	}
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, f)
	return err == nil && hex.EncodeToString(h.Sum(nil)) == in.SHA256
}
