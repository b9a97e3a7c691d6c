package changes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Observer receives the messages and the progress of a fetch.
type Observer struct {
	Notef func(format string, args ...any)
	// Begin, unless nil, gets the size of the download. It returns a function that is called with each part that arrives.
	Begin func(files int, bytes int64) func(files, bytes int64)
	// Brief is for a fetch that the user did not type. It lists as replaced only the files that no other message covers,
	// and leaves out artifacts.
	Brief bool
	// Routine, unless nil, gets the messages about replaced files that need no action, in place of Notef.
	Routine func(text string)
	// Patience, unless nil, repeats requests during an outage.
	Patience *retry.Patience
	// Only, unless empty, has the paths and patterns to fetch; see [jobs.ArtifactPatterns].
	Only []string
}

// fetcher plans and runs one [Fetch].
type fetcher struct {
	*listing
	dir      *Directory
	projects map[string]*tree.Manifest // by hash; see shippedFiles

	unwritable unwritable

	alike   []*change // files that the job rewrote with the content that is here
	written []Written
	refused []string // entries that are not allowed
	apart   []string // the databases and logs that pairDatabases has set aside
	rivaled []string // the databases of which this fetch sets a version aside
	undone  []string // files of earlier jobs that the user has fetched, and then changed or deleted
}

func newFetcher(service entropy.Service, o Observer) *fetcher {
	return &fetcher{listing: newListing(service, o), projects: map[string]*tree.Manifest{}}
}

// Fetch writes the files of a job, or of an array's members, into dir: the changes to its directory, and its other
// artifacts. For a --here or batch job, "" means its own directory, and otherwise the current one. Fetch waits for files in
// transit. If some files are unavailable or cannot be written, it writes the others and returns an error. So it does if
// members did not succeed, or paths are contested; see [Doubtful].
func Fetch(ctx context.Context, service entropy.Service, j *entropy.Job, dir string, o Observer) (written []Written, _ error) {
	err := cmp.Or(o.Patience, new(retry.Patience)).Do(ctx, func() error {
		j, err := AwaitCancel(ctx, service, j, o.Notef)
		if err != nil {
			return err
		}
		f := newFetcher(service, o)
		err = f.fetch(ctx, j, dir)
		if f.partial != nil && (err == nil || entropy.ErrorCode(err) == entropy.CodeConflict) {
			err = f.either(f.partial, err)
		}
		written = append(written, f.written...)
		return err
	})
	return written, err
}

// contestedError reports paths of which a fetch has set all the jobs' versions aside.
type contestedError struct{ error }

func (e contestedError) Unwrap() error { return e.error }

// Doubtful reports whether a fetch has written all files, and failed only because of a [PartialError] or contested paths.
func Doubtful(err error) bool {
	return errors.As(err, new(PartialError)) || errors.As(err, new(contestedError))
}

func (f *fetcher) fetch(ctx context.Context, j *entropy.Job, dir string) error {
	here, name := dirid.Placement(&j.Spec), shipped.Name(j)
	if here != nil && (dir == "" || sameFile(dir, dirid.LocalPath(here.Dir.Path))) {
		f.ownDir = dirid.LocalPath(here.Dir.Path)
	}
	if err := f.add(ctx, j, true); err != nil {
		return err
	}
	if f.omitted {
		defer f.listRoutine("job %[1]s also has artifacts; to download them, run: entropy fetch %[1]s", []string{ref(j)})
	}
	if j.Array == nil && reruns.Unsuccessful(j) && !f.Brief {
		f.noteUnsuccessful(ctx, j)
	}
	switch {
	case len(f.of)+len(f.artifacts) > 0:
		return f.run(ctx, j, dir)
	case dirid.ModeOf(&j.Spec) == dirid.InPlace:
		f.Notef("job %s uses %s itself, so there is nothing to fetch", name, here.Dir.Path)
	case f.missing != nil:
		return f.missing
	case f.inPlace:
		f.Notef("job %s ran in %s itself, so there is nothing to fetch", name, here.Dir.Path)
	case j.Spec.Project == nil:
		f.Notef("job %s has no files to fetch", name)
	case f.stored == nil && here != nil && j.Spec.ArtifactsOn != jobs.ArtifactsOnSuccess:
		f.Notef("job %s has no stored changes", name)
	case f.stored == nil:
		f.Notef("job %s has no stored changes: it made none, discarded them, or ran under a release before 0.5.0", name)
	default:
		f.Notef("job %s has no changes to fetch", name)
	}
	return nil
}

// noteUnsuccessful warns that a job did not succeed, unless its files get that warning, and names its retry.
func (f *fetcher) noteUnsuccessful(ctx context.Context, j *entropy.Job) {
	if len(f.failed) == 0 {
		f.Notef("warning: job %s did not succeed; see: entropy job %s", shipped.Name(j), ref(j))
	}
	if id, err := reruns.NewIndex(f.service).Follow(ctx, j); err == nil && id != j.ID { // the note is optional
		f.Notef("warning: it has been retried; for the retry's files, run: entropy fetch %s", id)
	}
}

// open opens the directory into which a job's files go.
func (f *fetcher) open(ctx context.Context, j *entropy.Job, dir string) (err error) {
	if from := dirid.Placement(&j.Spec); dir == "" && (from != nil || j.Spec.Project == nil) {
		own, err := IsOwnJob(ctx, f.service, j)
		switch {
		case err != nil:
			return err
		case from == nil && !own:
			return entropy.Errorf(entropy.CodeInvalid, "job %s was submitted by another user; choose a directory, as with -O", shipped.Name(j))
		case from != nil:
			dir = OwnDirectory(j)
		}
		if from != nil && (dir == "" || !own) {
			return entropy.Errorf(entropy.CodeInvalid, "job %s was submitted by another user or on another host, or its directory %s is gone; "+
				"choose a directory, as with -O", shipped.Name(j), from.Dir.Path)
		}
	}
	if f.dir, err = OpenDirectory(dir); err != nil {
		return err
	}
	f.dir.submitted, f.dir.recovery = j.CreatedAt.UnixMilli(), (&recovery{remote: f.remote}).command
	return nil
}

// close closes the directory.
func (f *fetcher) close() {
	f.written = f.dir.written
	f.list("warning: this file system ignores case, so results whose names are taken in another spelling are at %s", f.dir.respelled)
	if err := f.dir.Close(); err != nil {
		f.Notef("warning: %v", err)
	}
}

// list prints a message about some names, if there are any.
func (f *fetcher) list(format string, names []string) {
	if len(names) > 0 {
		f.Notef(format, human.Some(names, 5))
	}
}

// listRoutine is like list, for a message that needs no action.
func (f *fetcher) listRoutine(format string, names []string) {
	if f.Routine == nil {
		f.list(format, names)
	} else if len(names) > 0 {
		f.Routine(fmt.Sprintf(format, human.Some(names, 3)))
	}
}

// run writes the listed changes.
func (f *fetcher) run(ctx context.Context, j *entropy.Job, dir string) error {
	all, contested, err := f.selected()
	if f.lack(err); len(all) == 0 {
		return f.missing
	}
	if err := f.open(ctx, j, dir); err != nil {
		return err
	}
	if sent := f.dir.record.submittedAt(j); sent != 0 {
		if files, err := f.shippedFiles(ctx, all); err == nil { // chooseTimes reports an error
			f.dir.sent, f.dir.shipped = sent, map[string]bool{}
			for i := range files {
				f.dir.shipped[files[i].Path] = true
			}
		}
	}
	own := dirid.Placement(&j.Spec)
	needed := f.plan(ctx, all, own != nil && sameFile(f.dir.root.Name(), dirid.LocalPath(own.Dir.Path)))
	f.lack(f.unwritable.err())
	err = f.chooseTimes(ctx, slices.Concat(needed, f.alike))
	for _, c := range f.alike {
		f.dir.touch(c)
	}
	if err == nil {
		err = f.downloadAll(ctx, needed)
	}
	if err == nil {
		err = f.settleDatabases(ctx)
	}
	if err = f.either(err, f.missing); err == nil && len(f.Only) == 0 {
		f.dir.record.settle(j.ID)
		if !f.Brief && len(f.dir.written)+len(f.dir.removed)+len(f.undone)+len(f.refused) == 0 {
			f.Notef("nothing new to fetch: you have all the files of job %s", shipped.Name(j))
		}
	}
	if len(contested) > 0 {
		err = f.either(err, contestedError{entropy.Errorf(entropy.CodeConflict, "%s", shipped.Describe(contested)).
			WithHint("give each job its own file, or copy the version that you want into place")})
	}
	if len(f.apart) > 0 {
		err = f.either(err, contestedError{entropy.Errorf(entropy.CodeConflict, "your database has changed, so it was kept; the job's version is %s",
			human.Some(f.apart, 5)).WithHint("to adopt that version, replace your database and its logs with those files")})
	}
	f.summarize()
	return err
}

// shippedFiles lists the projects that produced some changes. After an edit or a retry there may be several.
func (f *fetcher) shippedFiles(ctx context.Context, changes []*change) (files []tree.Entry, _ error) {
	listed := map[string]bool{}
	for _, c := range changes {
		if c.project == nil || listed[c.project.SHA256] {
			continue
		}
		hash := c.project.SHA256
		if f.projects[hash] == nil {
			m, err := f.reader(ctx).Manifest(c.from.ID, hash)
			if err != nil {
				return nil, err
			}
			f.projects[hash] = m
		}
		listed[hash], files = true, append(files, f.projects[hash].Entries...)
	}
	return files, nil
}

// OwnDirectory returns the directory of a --here or batch job if it is the current one, as ".", or exists on this host and was
// submitted from here. Otherwise it returns "".
func OwnDirectory(j *entropy.Job) string {
	dir := dirid.Placement(&j.Spec).Dir
	if dir.Path = dirid.LocalPath(dir.Path); sameFile(".", dir.Path) {
		return "."
	}
	if local, err := dirid.Of(dir.Path); err != nil || local.Host != dir.Host {
		return ""
	}
	return dir.Path
}

func sameFile(a, b string) bool {
	x, xErr := os.Stat(a)
	y, yErr := os.Stat(b)
	return xErr == nil && yErr == nil && os.SameFile(x, y)
}

// IsOwnJob reports whether the caller submitted a job. Another user's job must not choose where this process writes.
func IsOwnJob(ctx context.Context, service entropy.Service, j *entropy.Job) (bool, error) {
	client, ok := service.(interface {
		Session(ctx context.Context) (core.SessionInfo, error)
	})
	if !ok {
		return core.PrincipalFrom(ctx).String() == j.Principal, nil
	}
	who, err := client.Session(ctx)
	return err == nil && (who.Role == core.RoleJob || core.Principal{Role: who.Role, Name: who.Name}.String() == j.Principal), err
}

// plan applies the deletions, creates the directories, and returns the other changes that have not arrived. If keepUndone
// is true, it leaves out the files of earlier or unsuccessful jobs that the user has changed or deleted since fetching them.
func (f *fetcher) plan(ctx context.Context, all []*change, keepUndone bool) (needed []*change) {
	all = slices.DeleteFunc(all, func(c *change) bool {
		if !allowed(&c.Entry) {
			f.refused = append(f.refused, c.Path)
			return true
		}
		return f.unwritable.refuses(&c.Entry)
	})
	undone := func(c *change) bool { return keepUndone && f.dir.undone(ctx, c) && (c.Failed || !f.askedWrote(c)) }
	all = f.pairDatabases(ctx, all, undone)
	f.dir.removeAll(ctx, all, f.unwritable.failed)
	for _, c := range all {
		switch {
		case c.Kind == shipped.Gone:
		case c.Kind == tree.Dir:
			f.unwritable.failed(c.Path, f.dir.makeDir(ctx, c))
		case undone(c):
			f.undone = append(f.undone, c.Path+" (job "+c.Job()+")")
		case f.dir.rewrittenAlike(ctx, c) && f.dir.has(ctx, c):
			f.alike = append(f.alike, c)
		case !f.dir.has(ctx, c):
			needed = append(needed, c)
		}
	}
	return needed
}

// clockTick is how far the kernel's clock for files can be behind. An edit right after a fetch must still be newer than its files.
const clockTick = 10 * time.Millisecond

// chooseTimes sets the modification times of the needed files by this host's clock, in the order that they had in the job.
// They end now, or before the first edit that the job did not see, so that make rebuilds what depends on that edit.
func (f *fetcher) chooseTimes(ctx context.Context, needed []*change) error {
	files, err := f.shippedFiles(ctx, needed)
	if err != nil && entropy.ErrorCode(err) != entropy.CodeForbidden { // a colleague may get a batch job's files, but not its project
		return err
	}
	limit, edited := time.Now(), ""
	for i := range files {
		e := &files[i]
		if ext := path.Ext(e.Path); e.Kind != tree.File || InGit(e.Path) || ext == ".log" || ext == ".out" { // a log, such as that of tee, is not edited
			continue
		}
		local := f.dir.version(ctx, e.Path)
		if local == e.SHA256 || local == untouchable || f.wrote(e.Path, local) {
			continue
		}
		if info, err := f.dir.root.Lstat(e.Path); err == nil && info.ModTime().Before(limit) {
			limit, edited = info.ModTime(), e.Path
		}
	}
	if edited != "" {
		f.Notef("the job ran without your latest edit of %s", edited)
	}
	if earlier := time.Now().Add(-clockTick); earlier.Before(limit) {
		limit = earlier
	}
	newestFirst := slices.SortedFunc(slices.Values(needed), func(a, b *change) int { return cmp.Compare(b.Modified, a.Modified) })
	for i, c := range newestFirst {
		if i == 0 || c.Modified != newestFirst[i-1].Modified {
			limit = limit.Add(-time.Microsecond)
		}
		c.dated = limit
	}
	return nil
}

// summarize closes the directory, and reports everything other than new files.
func (f *fetcher) summarize() {
	f.close()
	list := f.list
	for _, text := range f.conflicts {
		f.Notef("warning: %s", text)
	}
	list("warning: job %s did not succeed, so its files may be incomplete", f.failed)
	list("warning: files from before a crash or a power cut may be half written, so they are in %s", f.lost)
	list("the files that only earlier attempts wrote are in %s", f.earlier)
	if f.Brief {
		f.listRoutine("replaced %s", f.dir.rewritten)
	} else {
		f.listRoutine("replaced %s", f.dir.replaced)
	}
	f.listRoutine("moved earlier results to %s", f.dir.moved)
	f.listRoutine("previous results: %s", f.dir.recoverable)
	f.listRoutine("kept your earlier versions as %s", f.dir.saved)
	list("warning: the job created files that you had but did not ship; your versions have moved to %s", f.dir.unseen)
	list("warning: the job started without files that its dependencies changed in different ways, and created new ones; "+
		"your versions have moved to %s", f.dir.missed)
	list("changed or deleted since an earlier fetch, and not fetched again: %s; to get them back, fetch into another directory with -O", f.undone)
	f.listRoutine("moved what the job deleted to %s", f.dir.removed)
	list("warning: the job deleted %s; your versions differ from those that it had, so they stay", f.dir.spared)
	list("warning: files that you or another job changed were kept; this job's versions are %s; "+
		"to adopt one, move or copy it over your file", f.dir.aside)
	list("warning: the files of several jobs are mixed in %s; to get one job's files alone, run: entropy fetch JOB -O DIR", f.dir.sharedWithOtherJobs())
	list("warning: skipped what leads into .git or outside the directory: %s", f.refused)
}
