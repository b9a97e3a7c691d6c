package worker

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/project"
)

// awaitFiles blocks until the files that follow an attempt's completion have arrived.
func (f *fabric) awaitFiles(t testing.TB, a *attempt) *entropy.Attempt {
	t.Helper()
	f.await(t, "the files of "+string(a.job), func() bool { return a.verdict != "" && !f.job(a).AwaitsFiles(a.id) })
	return f.job(a).LastAttempt()
}

// runIn runs a script in a project until it ends, with the command "exit N" or by "cancel".
func (f *fabric) runIn(t *testing.T, id, dir, text, end string, artifacts ...string) *attempt {
	return f.runWith(t, id, dir, text, end, func(spec *entropy.JobSpec) { spec.Artifacts = artifacts })
}

// inCopyOf makes a job a --here job that runs in a copy of dir, which includes the ignored files that were fetched.
func (f *fabric) inCopyOf(dir string, after ...entropy.JobID) func(*entropy.JobSpec) {
	return func(spec *entropy.JobSpec) {
		staged := f.t.TempDir()
		fetched, _ := changes.Fetched(dir)
		for name, text := range f.contents(dir) {
			if name != ".gitignore" && !strings.HasPrefix(name, "job-") && (!strings.HasPrefix(name, "ignored") || slices.Contains(fetched, name)) {
				f.must(os.MkdirAll(filepath.Dir(staged+"/"+name), 0o755))
				f.must(os.WriteFile(staged+"/"+name, []byte(text), 0o644))
			}
		}
		var err error
		spec.Project, _, err = project.Upload(f.t.Context(), f.sys, staged, project.Options{})
		f.must(err)
		spec.Here = &entropy.Here{Dir: entropy.Directory{Path: dir}, Copy: true}
		for _, id := range after {
			spec.After = append(spec.After, entropy.Dependency{Job: id, On: jobs.OnEnd})
		}
	}
}

// runWith is like runIn, with a function that changes the job's spec.
func (f *fabric) runWith(t *testing.T, id, dir, text, end string, edit func(*entropy.JobSpec)) *attempt {
	ready := filepath.Join(t.TempDir(), "ready")
	spec := script(text + strings.Replace(end, "cancel", "touch "+ready+" || echo ready; exec sleep 1000", 1)) // a job account cannot reach the file
	var err error
	spec.Project, _, err = project.Upload(t.Context(), f.sys, dir, project.Options{})
	f.must(err)
	edit(&spec)
	a := f.submit(id, spec)
	if end == "cancel" {
		await.Until(t, "the job has written its files", func() (printed bool) {
			f.do(func() { printed = f.output(a, "stdout") != "" })
			_, err := os.Stat(ready)
			return printed || err == nil
		})
		f.cancel(a)
	}
	f.awaitDone(t, a)
	return a
}

// proves J-14: a canceled job ends before a large file is uploaded, and its files arrive after restarts of both sides.
func TestFilesFollowAcrossRestarts(t *testing.T) {
	testenv.Integration(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	f, dir := newFabric(t), t.TempDir()
	f.must(os.WriteFile(dir+"/code", []byte("unchanged"), 0o644))
	f.fault = always("stage", refused)
	n := f.startNode(Config{Exec: true})
	a := f.runIn(t, "a", dir, "touch code; head -c 20000000 /dev/zero >model; echo 1 >log; ", "cancel", "model")
	if j := f.job(a); j.State != entropy.Canceled || !j.AwaitsFiles(a.id) {
		t.Fatalf("%+v", j)
	}
	f.must(n.stop())
	f.stopControl()
	f.startControl()
	f.do(func() { f.fault = nil })
	f.startNode(n.given)
	if got := f.awaitFiles(t, a); len(got.Artifacts) != 1 || got.Artifacts[0].Size != 20_000_000 || got.Deliveries[0].Changes.Files != 2 {
		t.Errorf("%+v", got)
	}
	if paths, _, err := project.Fetch(t.Context(), f.sys, a.job, dir); err != nil || !slices.Equal(paths, []string{"log", "model"}) {
		t.Error(paths, err)
	}
}

// A canceled job ends while nothing can be uploaded, and its dependent starts only when the files have arrived.
func TestDependentsWaitForFilesInTransit(t *testing.T) {
	testenv.Integration(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	for _, kind := range []string{"here", "batch"} {
		t.Run(kind, func(t *testing.T) {
			f, dir := newFabric(t), t.TempDir()
			f.must(os.WriteFile(dir+"/code", nil, 0o644))
			f.fault = always("stage", refused)
			f.startNode(Config{Exec: true})
			place := func(after ...entropy.JobID) func(*entropy.JobSpec) {
				return func(spec *entropy.JobSpec) {
					if f.inCopyOf(dir, after...)(spec); kind == "batch" {
						spec.Batch, spec.Here = &entropy.Batch{Dir: spec.Here.Dir, Copy: true, Output: "out"}, nil
						text := []byte("#!/bin/sh\n" + spec.Command[2])
						spec.Command, spec.Inputs = []string{"./job"}, []entropy.Input{{Path: "job", SHA256: f.putBlob(text), Size: int64(len(text)), Mode: 0o755}}
						for i := range spec.After {
							spec.After[i].Into = slurm.ResultDir(i, false)
						}
					}
				}
			}
			a := f.runWith(t, "a", dir, "rm code; head -c 20000000 /dev/zero >model; echo 1 >log; ", "cancel", place())
			if j := f.job(a); j.State != entropy.Canceled || !j.AwaitsFiles(a.id) {
				t.Fatalf("%+v", j)
			}
			spec := script("test -s model -a -s log -a ! -e code")
			if place("a")(&spec); kind == "here" {
				spec.Here.Copy = false // the worker shares the directory, but must follow the dependency into a copy
			}
			b := f.submitEdited("b", spec, func(a *jobs.Assignment) { a.AckTimeout = entropy.Duration(time.Hour) })
			if f.awaitDone(t, b); b.refusal == nil || !b.refusal.Transient || !reasons.TransitWait.In(b.refusal.Message) {
				t.Fatalf("refusal %+v, completion %+v", b.refusal, b.completion)
			}
			f.do(func() { f.fault = nil })
			f.awaitState(t, b, entropy.Succeeded)
		})
	}
}

func TestFilesFromBeforeARebootAreNotVouchedFor(t *testing.T) {
	testenv.Integration(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	f, dir := newFabric(t), t.TempDir()
	f.must(os.WriteFile(dir+"/code", nil, 0o644))
	f.fault = always("stage", refused)
	n := f.startNode(Config{Exec: true})
	a := f.runIn(t, "a", dir, "echo 1 >log; ", "exit 0")
	f.must(n.stop())
	f.do(func() { f.fault = nil })
	n.given.bootID = "next"
	f.startNode(n.given)
	f.awaitFiles(t, a)
	if paths, _, err := project.Fetch(t.Context(), f.sys, a.job, dir); len(paths) != 1 || err == nil || !strings.Contains(err.Error(), "may be damaged") {
		t.Error(paths, err)
	}
}

func TestSmallArtifactsArriveWithTheCancel(t *testing.T) {
	testenv.Integration(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	f, dir := newFabric(t), t.TempDir()
	f.must(os.WriteFile(dir+"/code", nil, 0o644))
	f.startNode(Config{Exec: true})
	for large, text := range []string{"", "head -c 20000000 /dev/zero >large; "} {
		a := f.runIn(t, fmt.Sprint("j", large), dir, "cd $ENTROPY_ARTIFACT_DIR; printf 1 >small; "+text, "cancel")
		if c := a.completion; len(c.Artifacts) != 1 || c.Artifacts[0].SHA256 != digest([]byte("1")) || c.FilesFollow != (large > 0) {
			t.Errorf("the job ended with %+v", c)
		}
		if got := f.awaitFiles(t, a).Artifacts; len(got) != 1+large {
			t.Errorf("after the delivery: %+v", got)
		}
	}
}

func TestKeptFilesExpire(t *testing.T) {
	root, err := workspace.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	d, err := root.Make("a")
	if err != nil {
		t.Fatal(err)
	}
	dir, until, err := undeclared.Keep(d)
	for _, after := range []time.Duration{-time.Hour, time.Hour} {
		_, sweepErr := undeclared.Sweep(root, until.Add(after))
		if _, gone := os.Stat(dir + "/scratch"); err != nil || sweepErr != nil || (gone != nil) != (after > 0) {
			t.Errorf("%v after the stated time: %v, %v, %v", after, err, sweepErr, gone)
		}
	}
}

// contents returns the content of each file below dir.
func (f *fabric) contents(dir string) map[string]string {
	files := map[string]string{}
	f.must(fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(text)
		return err
	}))
	return files
}

// projectRun is what one job of TestNoVersionIsLost saw and wrote.
type projectRun struct {
	id         entropy.JobID
	saw, wrote map[string]string
	failed     bool
	fetched    bool
}

// fetch checks that the job's versions arrive, that no edit that the job did not see is replaced, and that a note
// names each file that is replaced or set aside. A replaced version must be recoverable as the notes say, unless it is an
// edit that a successful job started from. A failed job's version arrives only once.
func (r *projectRun) fetch(t *testing.T, f *fabric, dir string) {
	before := f.contents(dir)
	_, notes, err := project.Fetch(t.Context(), f.sys, r.id, dir)
	f.must(err)
	after := f.contents(dir)
	noted := func(prefix, name string) bool {
		return slices.ContainsFunc(notes, func(n string) bool { return strings.HasPrefix(n, prefix) && strings.Contains(n, name) })
	}
	for name, old := range before {
		unseen := strings.HasPrefix(old, "edit") && r.saw[name] != old
		if after[name] != old && (unseen || !noted("replaced", name)) {
			t.Fatalf("fetching %s replaced %q in %s; notes: %q", r.id, old, name, notes)
		}
		if after[name] != old && (r.failed || !strings.HasPrefix(old, "edit")) && !f.recoverable(dir, name, old, notes) {
			t.Fatalf("fetching %s lost %q in %s; notes: %q", r.id, old, name, notes)
		}
	}
	for name, version := range r.wrote {
		aside := false
		for other, text := range after {
			aside = aside || text == version && strings.HasSuffix(other, ".files/"+name) && noted("warning", other)
		}
		unedited := before[name] == r.saw[name]
		undone := r.failed && r.fetched && noted("changed or deleted since an earlier fetch", name)
		if after[name] != version && (unedited || !aside) && !undone {
			t.Fatalf("%s of %s did not arrive: %q; notes: %q", name, r.id, after, notes)
		}
	}
	r.fetched = true
}

// recoverable reports whether a version of a file is at a path, or in a job, that the notes name.
func (f *fabric) recoverable(dir, name, version string, notes []string) bool {
	said := strings.Join(notes, "\n")
	for other, text := range f.contents(dir) {
		if text == version && strings.HasSuffix(other, ".files/"+name) && strings.Contains(said, other) {
			return true
		}
	}
	step, _ := strconv.Atoi(strings.TrimPrefix(version, "job-"))
	j, err := f.sys.Job(f.t.Context(), entropy.JobID(fmt.Sprint("j", step)))
	if err != nil || !strings.Contains(said, "entropy fetch "+shipped.Name(j)+" -O") {
		return false
	}
	dir = f.t.TempDir()
	_, _, err = project.Fetch(f.t.Context(), f.sys, j.ID, dir)
	return err == nil && f.contents(dir)[name] == version
}

func TestNoVersionIsLost(t *testing.T) {
	testenv.Integration(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	names := []string{"one.txt", "two.txt", "sub/three.txt", "ignored/four.txt"}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			f, dir, random := newFabric(t), t.TempDir(), rand.New(rand.NewPCG(seed, 0))
			f.must(os.WriteFile(dir+"/.gitignore", []byte("ignored\n"), 0o644))
			f.must(os.WriteFile(dir+"/.entropyignore", []byte("# stays: /ignored/\n"), 0o644))
			f.must(os.WriteFile(dir+"/code", nil, 0o644))
			f.startNode(Config{Exec: true})
			var runs []*projectRun
			for step := range 80 {
				name := filepath.Join(dir, names[random.IntN(len(names))])
				switch n := random.IntN(10); {
				case n < 2:
					f.must(os.MkdirAll(filepath.Dir(name), 0o755))
					f.must(os.WriteFile(name, fmt.Appendf(nil, "edit%03d", step), 0o644))
				case n < 3:
					f.must(os.RemoveAll(name))
				case n < 6 || len(runs) == 0:
					r, text := &projectRun{saw: f.contents(dir), wrote: map[string]string{}}, "mkdir -p sub ignored; "
					for _, i := range random.Perm(len(names))[:2] {
						r.wrote[names[i]] = fmt.Sprintf("job-%03d", step) // as long as an edit, so that the size shows no change
						text += "printf " + r.wrote[names[i]] + " >" + names[i] + "; "
					}
					end, edit := []string{"exit 0", "exit 1", "cancel"}[random.IntN(3)], func(*entropy.JobSpec) {}
					fetched, _ := changes.Fetched(dir)
					if random.Uint64N(3) < seed { // from no --here jobs to only those
						edit = f.inCopyOf(dir)
					} else if changes.Edited(dir)(t.Context(), "ignored/four.txt") {
						fetched = nil
					}
					if !slices.Contains(fetched, "ignored/four.txt") {
						delete(r.saw, "ignored/four.txt")
					}
					r.id, r.failed = f.runWith(t, fmt.Sprint("j", step), dir, text, end, edit).job, end != "exit 0"
					runs = append(runs, r)
				default:
					runs[max(0, len(runs)-1-random.IntN(3))].fetch(t, f, dir)
				}
			}
			for _, r := range runs {
				r.fetch(t, f, dir)
			}
		})
	}
}
