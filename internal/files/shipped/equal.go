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

// equalWrites finds files to which several jobs, each in its own copy, wrote the same content. That looks harmless, but
// if the jobs were appending, a shared directory would have kept the lines of all of them. There is no way to know
// whether they were, so the user gets a warning.
type equalWrites struct {
	files, jobs map[string]bool
	names       map[entropy.JobID]string
	parents     map[string]entropy.JobID // maps a job's name to its parent's ID
}

var emptyVersion = (&Entry{Kind: tree.File, SHA256: tree.Sum(nil)}).Version()

// IsCache reports whether a file is in a directory such as __pycache__ or .cache, where equal files are expected.
func IsCache(name string) bool {
	return slices.ContainsFunc(strings.Split(path.Dir(name), "/"), func(dir string) bool {
		return dir == "__pycache__" || strings.HasPrefix(dir, ".") && strings.HasSuffix(dir, "cache")
	})
}

// add examines the concurrent writes to one path. It records the path if at least two writers produced the same content
// as the winning write.
func (w *equalWrites) add(winner *Entry, others []Entry) {
	version := winner.Version()
	if len(others) == 0 || winner.Kind != tree.File || version == emptyVersion || IsCache(winner.Path) {
		return
	}
	writers, changed := map[string]int64{}, false // maps each writer to its file's modification time
	for _, e := range append(slices.Clip(others), *winner) {
		if e.Version() == version {
			writers[e.Writer], changed = e.Modified, changed || !e.Same
		}
	}
	for writer, modified := range maps.Clone(writers) {
		job, _, _ := strings.Cut(writer, onNode)
		if parent := w.names[w.parents[job]]; writers[parent] == modified { // the parent only fetched this job's file
			delete(writers, parent)
		}
	}
	if !changed || len(writers) < 2 {
		return
	}
	if w.files == nil {
		w.files, w.jobs = map[string]bool{}, map[string]bool{}
	}
	w.files[winner.Path] = true
	for writer := range writers {
		w.jobs[writer] = true
	}
}

func (w *equalWrites) addJob(j *entropy.Job) {
	if w.names == nil {
		w.names, w.parents = map[entropy.JobID]string{}, map[string]entropy.JobID{}
	}
	w.names[j.ID], w.parents[Name(j)] = Name(j), j.Parent()
}

// conflicts returns at most one warning, which covers all files that several jobs wrote with identical content.
func (w *equalWrites) conflicts() []string {
	if len(w.files) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("conflict: %s got the same content in the separate copies of job %s; if they appended, only one job's lines remain",
		human.Some(slices.Sorted(maps.Keys(w.files)), 5), human.Some(slices.Sorted(maps.Keys(w.jobs)), 4))}
}
