package changes

import (
	"cmp"
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// PoolResult is the artifact in which a Python pool's call returns its value.
const PoolResult = "entropy-result.pickle"

// ChildResult is the artifact in which the child of a named actor returns its value or its error.
const ChildResult = "entropy-result.json"

// poolFiles are the artifacts of a call that are not the user's files.
var poolFiles = []string{PoolResult, ChildResult, "entropy-raised"}

// ArtifactAttempt returns the attempt whose artifacts stand for a job: 0 for the result of a successful job, and otherwise
// the newest attempt that has any.
func ArtifactAttempt(j *entropy.Job) (number int) {
	for i := range j.Attempts {
		if j.State != entropy.Succeeded && len(j.Attempts[i].Artifacts) > 0 {
			number = j.Attempts[i].Number
		}
	}
	return number
}

// artifactsOf returns the artifacts of an attempt as entries.
func artifactsOf(j *entropy.Job, attempt int) (entries []shipped.Entry, _ error) {
	files, err := new(entropy.ArtifactQuery{Attempt: attempt}).Select(j)
	for i, a := range files {
		entries = append(entries, shipped.Entry{Kind: tree.File, Path: a.Name, SHA256: a.SHA256, Writer: shipped.Name(j), Batch: j.Spec.Batch != nil,
			Failed: j.State != entropy.Succeeded, At: *cmp.Or(j.FinishedAt, &j.CreatedAt), Source: &shipped.Source{Artifact: a, Job: j.ID, Attempt: attempt, Index: i}})
	}
	return entries, err
}

// addArtifacts lists the artifacts of a finished job, except those that are among its changes, or that it wrote in the
// user's directory itself. Those of an array's member go into a folder if it has succeeded, and otherwise aside.
func (l *listing) addArtifacts(j *entropy.Job, folder string) {
	if saved, _ := shipped.LastSaved(j); saved != nil && shipped.InArtifacts(j, saved) {
		return
	}
	entries, _ := artifactsOf(j, ArtifactAttempt(j)) // the attempt exists
	inPlace := l.ownDir != "" && shipped.RanInPlace(j)
	for _, e := range entries {
		listed := func(name string) bool {
			return slices.ContainsFunc(l.writes.Of(name), func(w *shipped.Entry) bool { return w.SHA256 == e.SHA256 })
		}
		switch {
		case slices.Contains(poolFiles, e.Path) || listed(e.Path) || listed(withoutNode(j, e.Path)) || inPlace && exists(l.ownDir, e.Path):
			continue
		case l.Brief:
			l.omitted = l.omitted || !exists(l.ownDir, e.Path)
			continue
		case e.Failed && folder != "":
			if e = e.SetAside(); listed(e.Path) {
				continue
			}
		case e.Failed && !slices.Contains(l.failed, e.Writer):
			l.failed = append(l.failed, e.Writer)
		default:
			e.Path = path.Join(folder, e.Path)
		}
		l.artifacts = append(l.artifacts, &change{Entry: e, from: j})
	}
}

// Artifacts returns the artifacts of an attempt; 0 means the job's result. For a batch job, they include the files and
// deletions that it saved with its directory.
func Artifacts(ctx context.Context, service entropy.Service, j *entropy.Job, attempt int) ([]shipped.Entry, error) {
	entries, err := artifactsOf(j, attempt)
	i := slices.IndexFunc(j.Attempts, func(t entropy.Attempt) bool { return t.Number == attempt })
	t, _ := shipped.LastSaved(j)
	if i >= 0 {
		t = &j.Attempts[i]
	}
	if err != nil || !shipped.Is(&j.Spec) || t == nil || shipped.InArtifacts(j, t) || j.FilesDeletedAt != nil {
		return entries, err
	}
	l, names := newListing(service, Observer{Notef: func(string, ...any) {}}), map[string]bool{}
	states, err := l.readAttempt(ctx, j, t)
	for i := range states {
		l.addState(j, t, &states[i])
	}
	for _, e := range entries {
		names[e.Path] = true
	}
	all, _ := l.changes()
	for _, c := range all {
		if c.Kind == shipped.Gone || c.Kind == tree.File && !names[c.Path] {
			entries = append(entries, c.Entry)
		}
	}
	return entries, cmp.Or(err, l.missing)
}

// Place writes some [Artifacts] of jobs into dir, at the entries' paths, by the rules of [Fetch]. It also returns those that were there.
func Place(ctx context.Context, service entropy.Service, dir string, jobs []*entropy.Job, entries [][]shipped.Entry, o Observer) (_ []Written, err error) {
	f := newFetcher(service, o)
	if f.dir, err = OpenDirectory(dir); err != nil {
		return nil, err
	}
	f.dir.recovery = (&recovery{remote: f.remote}).command
	var all, needed []*change
	for i, j := range jobs {
		for _, e := range entries[i] {
			switch {
			case InGit(e.Path):
				f.refused = append(f.refused, e.Path)
			case f.unwritable.refuses(&e):
			case !filepath.IsLocal(e.Path):
				f.lack(entropy.Errorf(entropy.CodeInvalid, "artifact %q would be written outside the output directory", e.Path))
			default:
				all, f.left[e.Path] = append(all, &change{Entry: e, from: j, project: j.SpecOf(j.LastAttempt()).Project}), versionOf(&e)
			}
		}
	}
	all = f.pairDatabases(ctx, all, func(*change) bool { return false })
	f.dir.removeAll(ctx, all, f.unwritable.failed)
	var present []Written
	for _, c := range all {
		if c.Kind == tree.File && f.dir.has(ctx, c) {
			present = append(present, Written{f.dir.placed[c.SHA256], &c.Source.Artifact})
		} else if c.Kind == tree.File {
			needed = append(needed, c)
		}
	}
	f.dir.written = present
	f.lack(f.unwritable.err())
	err = f.either(f.downloadAll(ctx, needed), f.missing)
	f.summarize()
	return f.written, err
}

// withoutNode returns the path that an artifact had on its node, for a multi-node job.
func withoutNode(j *entropy.Job, name string) string {
	if dir, rest, ok := strings.Cut(name, "/"); ok && j.Spec.Nodes != nil && strings.HasPrefix(dir, "member-") {
		return rest
	}
	return name
}

func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, filepath.FromSlash(name)))
	return err == nil
}
