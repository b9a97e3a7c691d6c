package shipped

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// equalWrites finds the files to which several jobs gave the same content without seeing each other's.
// If they appended, a shared directory would have more. Nothing tells whether they did.
type equalWrites struct {
	authors map[pathVersion]map[string]bool
	names   map[entropy.JobID]string
	parents map[string]entropy.JobID // by name
}

type pathVersion struct{ path, version string }

var emptyVersion = (&Entry{Kind: tree.File, SHA256: tree.Sum(nil)}).Version()

// IsCache reports whether a file is in a directory such as __pycache__ or .cache, where equal files are expected.
func IsCache(name string) bool {
	return slices.ContainsFunc(strings.Split(path.Dir(name), "/"), func(dir string) bool {
		return dir == "__pycache__" || strings.HasPrefix(dir, ".") && strings.HasSuffix(dir, "cache")
	})
}

func (w *equalWrites) add(e *Entry) {
	if e.Kind != tree.File || IsCache(e.Path) {
		return
	}
	if w.authors == nil {
		w.authors = map[pathVersion]map[string]bool{}
	}
	for _, v := range append([]string{e.Version()}, e.Replaces...) {
		key, author := pathVersion{e.Path, v}, e.author(v)
		if author == "" || v == emptyVersion || v == string(Gone) {
			continue
		}
		if w.authors[key] == nil {
			w.authors[key] = map[string]bool{}
		}
		w.authors[key][author] = true
	}
}

func (w *equalWrites) addJob(j *entropy.Job) {
	if w.names == nil {
		w.names, w.parents = map[entropy.JobID]string{}, map[string]entropy.JobID{}
	}
	w.names[j.ID], w.parents[Name(j)] = Name(j), j.Parent()
}

// conflicts describes all such files in at most one line.
func (w *equalWrites) conflicts() []string {
	files, jobs := map[string]bool{}, map[string]bool{}
	for key, authors := range w.authors {
		for _, author := range slices.Collect(maps.Keys(authors)) {
			job, _, _ := strings.Cut(author, onNode)
			delete(authors, w.names[w.parents[job]]) // it may have fetched that job's file
		}
		if len(authors) > 1 {
			files[key.path] = true
			maps.Copy(jobs, authors)
		}
	}
	if len(files) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("conflict: %s got the same content in the separate copies of job %s; if they appended, only one job's lines remain",
		human.Some(slices.Sorted(maps.Keys(files)), 5), human.Some(slices.Sorted(maps.Keys(jobs)), 4))}
}
