package changes

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// batchRule is what a [Directory] needs to place the files of a batch job.
type batchRule struct {
	record *batchRecord
	losers []shipped.Entry // the versions that lost a write conflict
	placed []shipped.Entry // with the paths at which they are
}

// supersedes reports whether a change may replace the local version without keeping it: it was derived from that version,
// or that version lost a write conflict, so that the fetch saves it under another path.
func (b *batchRule) supersedes(ctx context.Context, c *change, local string) bool {
	return local != isDir && (b.record.mayReplace(ctx, c, local) ||
		slices.ContainsFunc(b.losers, func(e shipped.Entry) bool { return e.SHA256 == local && e.Source.Name == c.Path }))
}

// note remembers that an entry is at a path, and returns it with that path.
func (b *batchRule) note(e shipped.Entry, name string) *shipped.Entry {
	e.Path = name
	b.placed = append(b.placed, e)
	return &e
}

// fetchBatch writes into dir the changes that a batch job, or an array's members, made to a shipped directory.
func (f *fetcher) fetchBatch(ctx context.Context, j *entropy.Job, dir string) error {
	if j.Array == nil && !j.State.Terminal() {
		return cmp.Or(f.fetchLost(ctx, []*entropy.Job{j}, dir), error(entropy.Errorf(entropy.CodeConflict,
			"job %[1]s is %[2]s, and its files can be fetched when it has ended; entropy logs %[1]s shows its output so far", ref(j), j.State)))
	}
	store := batchStore{f.remote, f.Notef}
	jobs, err := store.arrived(ctx, j)
	if err != nil {
		return err
	}
	merged, err := store.merge(ctx, jobs)
	if err != nil {
		return err
	}
	state, losers := merged.Result()
	store.noteFiles(jobs, slices.Concat(merged.Notes, state.Conflicts))
	if err := f.noteIncomplete(ctx, j, jobs); err != nil {
		return err
	}
	if err := f.open(ctx, j, dir); err != nil {
		return err
	}
	record, unusable := readBatchRecord(f.dir.root.Name())
	f.dir.batch = &batchRule{record: record, losers: losers}
	entries := f.withoutUndone(ctx, jobs, merged, slices.Concat(state.Entries, losers, merged.Members))
	needed := f.planBatch(ctx, j, f.withoutGit(entries))
	err = f.either(f.downloadAll(ctx, needed), f.unwritable.err())
	if f.closeBatch(j, unusable); err != nil {
		return err
	}
	if err = cmp.Or(f.fetchLost(ctx, jobs, dir), checkComplete(j, jobs)); err != nil || j.State.Terminal() {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict, "array %s has members that have not ended; fetch it again later", ref(j))
}

// noteIncomplete says why the files of a batch job may not be those that the user expects.
func (f *fetcher) noteIncomplete(ctx context.Context, j *entropy.Job, jobs []*entropy.Job) error {
	if len(jobs) == 1 && shipped.RanInPlace(jobs[0]) {
		f.Notef("job %s ran in the directory itself, so there is nothing to fetch", ref(j))
	}
	if j.Array == nil {
		if reruns.Unsuccessful(j) && !f.Brief {
			end := string(j.State)
			if f.End != nil {
				end = f.End(j)
			}
			f.Notef("warning: job %s did not succeed (%s), so its files may be incomplete", ref(j), end)
			if id, err := reruns.NewIndex(f.service).Follow(ctx, j); err == nil && id != j.ID {
				f.Notef("warning: it has been retried; for the retry's files, run: entropy fetch %s", id)
			}
		}
		return nil
	}
	succeeded := slices.DeleteFunc(slices.Clone(jobs), func(m *entropy.Job) bool { return m.State != entropy.Succeeded })
	if n := j.Array.Count - len(succeeded); n > 0 {
		f.Notef("warning: %d of %d members have not succeeded or were pruned; see: entropy job %s", n, j.Array.Count, ref(j))
	}
	again, err := reruns.Since(ctx, f.service, j, j.CreatedAt)
	for _, id := range again {
		f.Notef("warning: work that had succeeded was run again; for the newer files, run: entropy fetch %s", id)
	}
	return err
}

// checkComplete returns an error if files of a batch job, or of an array's members, were unavailable.
func checkComplete(j *entropy.Job, jobs []*entropy.Job) error {
	err := CheckMembers(j)
	for _, m := range jobs {
		err = cmp.Or(err, m.CheckFiles(), CheckArrived(m))
		for _, d := range m.Deliveries() {
			if err == nil && d.Problem != "" {
				err = fmt.Errorf("job %s: %s", shipped.Name(m), d.Problem)
			}
		}
	}
	return err
}

// withoutUndone drops the entries that the user fetched earlier and has since changed or deleted, so that this fetch
// does not bring them back. That applies only to entries inherited from dependencies: those that the requested jobs
// wrote themselves are kept.
func (f *fetcher) withoutUndone(ctx context.Context, jobs []*entropy.Job, merged *shipped.Merge, entries []shipped.Entry) []shipped.Entry {
	asked := map[string]bool{}
	for _, j := range jobs {
		asked[shipped.Name(j)] = true
	}
	return slices.DeleteFunc(entries, func(e shipped.Entry) bool {
		undone := !merged.WrittenBy(&e, asked) && f.dir.batch.record.undone(ctx, e.Mark())
		if undone && e.Kind != shipped.Gone {
			f.undone = append(f.undone, e.Path+" (job "+e.Job()+")")
		}
		return undone
	})
}

// withoutGit drops the entries that are in .git, or that a link leads there.
func (f *fetcher) withoutGit(entries []shipped.Entry) []shipped.Entry {
	base := f.dir.root.Name()
	links := map[string]bool{}
	for _, e := range entries {
		links[e.Path] = links[e.Path] || e.Kind == tree.Link
	}
	var skipped []string
	entries = slices.DeleteFunc(entries, func(e shipped.Entry) bool {
		skip := InGit(e.Path) || InGit(e.Target)
		for above := path.Dir(e.Path); above != "." && !skip && e.Kind != shipped.Gone; above = path.Dir(above) {
			resolved, _ := filepath.EvalSymlinks(filepath.Join(base, above)) // "" if it does not exist yet
			skip = links[above] || InGit(strings.TrimPrefix(resolved, base+string(filepath.Separator)))
		}
		if skip && e.Kind != tree.Dir {
			skipped = append(skipped, e.Path)
		}
		return skip
	})
	if len(skipped) > 0 {
		f.Notef("warning: skipped what may lead into .git: %s; entropy artifacts get downloads such files", human.Some(skipped, 5))
	}
	return entries
}

// planBatch creates the directories, and returns the other entries that have not arrived, in the order in which they are stored.
func (f *fetcher) planBatch(ctx context.Context, j *entropy.Job, entries []shipped.Entry) (needed []*change) {
	d, taken := f.dir, map[string]bool{}
	for _, e := range entries {
		c, local := &change{Entry: e, from: j}, d.version(ctx, e.Path)
		switch {
		case taken[e.Path], (e.Kind != tree.Link || staysInside(&e)) && f.unwritable.refuses(&e):
		case e.Kind == shipped.Gone:
			if d.batch.note(e, e.Path); local != absent {
				f.deleted = append(f.deleted, e.Path)
			}
		case e.Kind == tree.Dir:
			f.unwritable.failed(e.Path, d.makeBatchDir(ctx, c, local))
		case e.Kind == tree.Link && local != versionOf(&e) && !staysInside(&e): // the job's notes mention it
		case e.Kind == tree.Link && local != absent && local != versionOf(&e) && !d.unedited(ctx, c, local):
			f.Notef("warning: %s was not replaced by the job's link to %s", e.Path, e.Target)
		case !d.has(ctx, c):
			needed = append(needed, c)
		}
		taken[e.Path] = true
	}
	slices.SortStableFunc(needed, func(a, b *change) int {
		x, y := cmp.Or(a.Source, new(shipped.Source)), cmp.Or(b.Source, new(shipped.Source))
		return cmp.Or(cmp.Compare(x.Job, y.Job), cmp.Compare(x.Index, y.Index))
	})
	return needed
}

// makeBatchDir creates a directory that a batch job made. It can replace a file or a link.
func (d *Directory) makeBatchDir(ctx context.Context, c *change, local string) (err error) {
	if local != absent && local != isDir {
		if !d.unedited(ctx, c, local) {
			return nil
		}
		if err = d.keepReplaced(ctx, c, local); err != nil {
			return err
		}
		_ = d.root.Remove(c.Path) // it may have been moved
	}
	if err = d.root.MkdirAll(c.Path, 0o755); err == nil {
		d.batch.note(c.Entry, c.Path)
	}
	return err
}

func staysInside(link *shipped.Entry) bool {
	return !path.IsAbs(link.Target) && !strings.HasPrefix(path.Join(path.Dir(link.Path), link.Target)+"/", "../")
}

// closeBatch gives the fetched entries the modification times that they had in the job, records them, and reports
// everything other than new files. If the record could not be read, unusable says why.
func (f *fetcher) closeBatch(j *entropy.Job, unusable error) {
	d, b := f.dir, f.dir.batch
	for _, e := range b.placed {
		if (e.Kind == tree.File || e.Kind == tree.Dir) && e.Modified != 0 {
			_ = d.root.Chtimes(e.Path, time.Time{}, time.Unix(0, e.Modified)) // some file systems do not allow setting times
		}
	}
	if unusable == nil {
		unusable = b.record.add(slices.DeleteFunc(b.placed, b.record.has))
	}
	if unusable != nil {
		f.Notef("cannot record the fetch, so a dependent job will get these files even if you delete them: %v", unusable)
	}
	f.close()
	f.list("changed or deleted since an earlier fetch, and not fetched again: %s; "+
		"to get a file back, fetch the job that wrote it, or use entropy fetch -O DIR", f.undone)
	f.list("warning: job "+ref(j)+" or its chain deleted %s; a fetch deletes nothing, so remove your copies before another job uses them", f.deleted)
	f.list("moved earlier results to %s", d.moved)
	if len(d.aside) > 0 {
		_, name, _ := strings.Cut(d.aside[0], "/")
		f.Notef("warning: %s of job %s, such as %s, would overwrite files that the job did not get; see %s",
			human.Count(len(d.aside), "file"), ref(j), name, filepath.Join(f.dirName, d.aside[0]))
	}
}
