package shipped

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// Writes collects the writes of several jobs, or of the nodes of one, to a directory.
type Writes struct {
	byPath map[string][]*Entry
	known  map[write]*Entry
}

// write identifies an entry, as [Entry.Mark] does.
type write struct {
	path, writer, version string
	at                    int64
}

// Add adds an entry, and reports whether it is new. Jobs that inherited one write all have it.
func (w *Writes) Add(e *Entry) bool {
	if w.known == nil {
		w.byPath, w.known = map[string][]*Entry{}, map[write]*Entry{}
	}
	key := write{e.Path, e.Writer, e.Version(), e.At.UnixMilli()}
	same := w.known[key]
	if same == nil {
		w.known[key], w.byPath[e.Path] = e, append(w.byPath[e.Path], e)
	} else if !slices.Equal(same.Follows, e.Follows) { // one branch has merged it with other writes
		same.replace(e)
	}
	return same == nil
}

// Of returns the writes to a path.
func (w *Writes) Of(name string) []*Entry { return w.byPath[name] }

// Resolve passes each entry of the combined directory to emit, with the write that it came from. A write replaces those
// that its job started from. If the remaining writes to a path differ, the path is contested: it gets a deletion, and each
// version goes aside. Contents are never merged. Resolve returns one such deletion for each contested path.
func (w *Writes) Resolve(emit func(e Entry, from *Entry)) (contested []Entry) {
	databases := w.contestedDatabases()
	for _, name := range slices.Sorted(maps.Keys(w.byPath)) {
		all := w.byPath[name]
		kept, aside := resolve(all)
		if kept != nil && kept.Kind == tree.File && databases[tree.DatabaseOf(name)] {
			kept, aside = nil, slices.DeleteFunc(unreplaced(all), func(e *Entry) bool { return e.Kind != tree.File })
		}
		for _, from := range aside {
			if e := from.SetAside(); from.Kind != Gone && jobs.LocalPath(e.Path) && w.byPath[e.Path] == nil {
				emit(e, from)
			}
		}
		if len(aside) > 0 {
			contested = append(contested, contest(all, aside))
		}
		if kept == nil {
			emit(contested[len(contested)-1], aside[0])
			continue
		}
		e := *kept
		if len(all) > 1 {
			e.replace(all...)
		}
		if emit(e, kept); e.Contested() {
			contested = append(contested, e)
		}
	}
	return contested
}

// contestedDatabases returns the databases with a log or an index of which the file or a log is contested.
func (w *Writes) contestedDatabases() map[string]bool {
	contested := map[string]bool{}
	for name := range w.byPath {
		if database := tree.DatabaseOf(name); database != name {
			contested[database] = slices.ContainsFunc(tree.WithLogs(database), w.isContested)
		}
	}
	return contested
}

func (w *Writes) isContested(name string) bool {
	if len(w.byPath[name]) < 2 {
		return false
	}
	kept, _ := resolve(w.byPath[name])
	return kept == nil
}

// resolve takes the writes to one path, and sorts them by age. It returns the one that stays there, if any, and those that contest it.
func resolve(all []*Entry) (kept *Entry, aside []*Entry) {
	if len(all) == 1 {
		return all[0], nil
	}
	slices.SortFunc(all, byAge)
	rivals := unreplaced(all)
	if i := slices.IndexFunc(rivals, func(e *Entry) bool { return e.Kind == tree.Dir }); i >= 0 { // the files in it need it
		kept = rivals[i]
		return kept, slices.DeleteFunc(slices.Clone(rivals), func(e *Entry) bool { return e.Kind == tree.Dir || e.Kind == Gone })
	}
	rivals = slices.DeleteFunc(slices.Clone(rivals), func(e *Entry) bool { return e.Kind == Gone && !e.Contested() && e.yields(rivals) })
	last := rivals[len(rivals)-1]
	if IsCache(last.Path) || !slices.ContainsFunc(rivals, func(e *Entry) bool { return e.Version() != last.Version() }) {
		return last, nil
	}
	return nil, rivals
}

// yields reports whether a deletion gives way to its rivals: they created the file anew, or are nodes of the same attempt.
func (e *Entry) yields(rivals []*Entry) (yields bool) {
	for _, other := range rivals {
		if other.Kind == Gone {
			continue
		}
		changed := slices.ContainsFunc(other.Replaces, func(version string) bool { return slices.Contains(e.Replaces, version) })
		if yields = !changed || other.Job() == e.Job(); !yields {
			break
		}
	}
	return yields
}

// contest returns the deletion that stands for a contested path. It does not replace the rivals' versions, so that the
// user can adopt one.
func contest(all, rivals []*Entry) Entry {
	versions := slices.DeleteFunc(slices.Clone(rivals), func(r *Entry) bool { return r.Kind == Gone })
	first, last := versions[0], versions[len(versions)-1]
	e := Entry{Kind: Gone, Path: last.Path, Target: first.SetAside().Path, Writer: last.Writer, At: last.At, Batch: last.Batch}
	e.replace(all...)
	e.Replaces = nil
	for _, r := range rivals {
		e.Replaces = shorten(append(e.Replaces, r.Replaces...))
	}
	return e
}

// Contested reports whether e stands for a contested path. Its Target is then the path of one of the versions.
func (e *Entry) Contested() bool { return e.Kind == Gone && e.Target != "" }

// Describe names some contested paths, and where their versions are.
func Describe(contested []Entry) string {
	names := make([]string, len(contested))
	for i := range contested {
		names[i] = contested[i].Path
	}
	return fmt.Sprintf("%s got different changes in separate copies, so each version is set aside, as in %s", human.Some(names, 5), contested[0].Target)
}

// SetFailedAside takes the state of an array's member that did not succeed. It moves the files that unsuccessful runs wrote
// aside, except a batch job's output, and drops their other changes.
func (s *State) SetFailedAside(j *entropy.Job) {
	var kept []Entry
	for _, e := range s.Entries {
		switch b := j.Spec.Batch; {
		case !e.Failed || FolderOf(e.Path) != "":
			kept = append(kept, e)
		case e.Kind == Gone || e.Kind == tree.Dir:
		case b != nil && (slurm.MayName(b.Output, e.Path) || slurm.MayName(b.Error, e.Path)):
			kept = append(kept, e)
		default:
			kept = append(kept, e.SetAside())
		}
	}
	s.Entries = kept
}

// SetAside returns e with a path in the folder of its job, and without the history of its own path.
func (e *Entry) SetAside() Entry {
	aside, folder := *e, e.Owner()+".files/"
	if _, rank, member := strings.Cut(e.Writer, onNode); member {
		folder += "member-" + rank + "/"
	}
	aside.Path, aside.Follows, aside.Replaces, aside.Shipped = folder+e.Path, nil, nil, nil
	return aside
}

// Owner returns the name, without .files, of the folder of e's job.
func (e *Entry) Owner() string {
	if e.Batch {
		return "slurm-" + e.Job()
	}
	return "job-" + e.Job()
}

// FolderOf returns the job's folder that a path is in, or "".
func FolderOf(name string) string {
	top, _, below := strings.Cut(name, "/")
	if below && strings.HasSuffix(top, ".files") && (strings.HasPrefix(top, "job-") || strings.HasPrefix(top, "slurm-")) {
		return top
	}
	return ""
}

// Job returns the [Name] of the job that wrote e.
func (e *Entry) Job() string {
	job, _, _ := strings.Cut(e.Writer, onNode)
	return job
}

// onNode separates the job and the rank in Entry.Writer.
const onNode = " on node "

// byAge orders writes by the time at which they were saved, oldest first.
func byAge(a, b *Entry) int {
	return cmp.Or(a.At.Compare(b.At), strings.Compare(a.Writer, b.Writer), strings.Compare(a.Version(), b.Version()))
}

// unreplaced takes the writes to one path, and returns those that no other write was based on.
//
// A job may also get an earlier write through its uploaded project, whose files carry no history. A project's file is
// therefore assumed to come from any write that has the same content and was made before the upload.
func unreplaced(all []*Entry) []*Entry {
	followed, shipped := map[string]bool{}, map[string]int64{}
	for _, e := range all {
		for _, mark := range e.Follows {
			followed[mark] = true
		}
		for version, at := range e.Shipped {
			if version != e.Version() || !e.before(at) { // a write cannot replace itself
				shipped[version] = max(shipped[version], at)
			}
		}
	}
	left := slices.DeleteFunc(slices.Clone(all), func(e *Entry) bool {
		withArray := followed[e.array] && !slices.Contains(e.Follows, e.array)
		return withArray || len(followed) > 0 && followed[e.Mark()] || e.before(shipped[e.Version()])
	})
	if len(left) == 0 { // possible if the hosts' clocks disagree
		return slices.Clone(all)
	}
	return left
}

// before reports whether e was written before the given time in Unix nanoseconds. It returns false if that time is 0.
func (e *Entry) before(at int64) bool {
	return at != 0 && (e.At.UnixNano() < at || e.Modified != 0 && e.Modified < at)
}
