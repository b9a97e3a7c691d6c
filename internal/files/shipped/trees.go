package shipped

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// A job saves its state as a tree. The tree's last blob is the [State], without the hashes that the manifest has. The tree
// also lists the changes that the job inherited, in their original blobs, so it stays complete when earlier jobs are pruned.

// Continue returns the state after a run that started with s. The index given has the entries that the writes replaced.
// The index restored has the writes that came from a checkpoint, which keep their writer unless the run has changed them.
func (s *State) Continue(writes []Entry, given, restored Index) State {
	next, started := State{Conflicts: s.Conflicts, Copies: shorten(s.Copies)}, s.index()
	for _, e := range writes {
		old := started[e.Path]
		if old == nil && given[e.Path] != nil {
			old = fromProject(*given[e.Path])
		}
		if between := restored[e.Path]; between != nil {
			if old != nil {
				between.replace(old)
			}
			e.inherit(between, false)
		} else if old != nil {
			e.inherit(old, true)
		}
		started[e.Path] = &e
	}
	for _, e := range started {
		next.Entries = append(next.Entries, *e)
	}
	next.sort()
	return next
}

// FromTree converts an entry of a tree with the given blobs.
func FromTree(e *tree.Entry, blobs []tree.Blob) Entry {
	to := Entry{Kind: e.Kind, Path: e.Path, SHA256: e.SHA256, Target: e.Target, Modified: e.Modified}
	if e.Kind == tree.File {
		to.Source = &Source{Name: e.Path, SHA256: e.SHA256, Size: e.Size, Mode: e.Mode, Offset: e.Offset, inTree: true}
		if e.Size > 0 {
			to.Source.blob = blobs[e.Blob]
		}
	}
	return to
}

// Blob returns the stored content that has the entry's bytes, or the zero blob if it has none.
func (e *Entry) Blob() tree.Blob {
	if e.Source == nil || e.Source.Size == 0 {
		return tree.Blob{}
	}
	return cmp.Or(e.Source.blob, tree.Blob{SHA256: e.Source.SHA256, Size: e.Source.Size})
}

// InTree reports whether the content is part of a job's changes, rather than an artifact.
func (s *Source) InTree() bool { return s.inTree }

// ByContent orders entries as their bytes are stored, smallest blob first. Those without bytes come first, by path.
func ByContent(a, b *Entry) int {
	x, y := a.Blob(), b.Blob()
	if x.Size == 0 && y.Size == 0 {
		return strings.Compare(a.Path, b.Path)
	} else if x != y {
		return cmp.Or(cmp.Compare(x.Size, y.Size), strings.Compare(x.SHA256, y.SHA256))
	}
	return cmp.Or(cmp.Compare(a.Source.Offset, b.Source.Offset), strings.Compare(a.Path, b.Path))
}

// Apply returns the tree that results from applying s to a project. A deleted directory stays if it is not empty. Errors
// have CodeInvalid.
func (s *State) Apply(project *tree.Manifest) (*tree.Manifest, error) {
	all := Index{}
	for i := range project.Entries {
		all[project.Entries[i].Path] = new(FromTree(&project.Entries[i], project.Blobs))
	}
	maps.Copy(all, s.index())
	maps.DeleteFunc(all, func(_ string, e *Entry) bool { return e.Kind == Gone })
	for _, name := range slices.Collect(maps.Keys(all)) {
		for name = path.Dir(name); name != "." && all[name] == nil; name = path.Dir(name) {
			all[name] = &Entry{Kind: tree.Dir, Path: name}
		}
		if name != "." && all[name].Kind != tree.Dir {
			return nil, entropy.Errorf(entropy.CodeInvalid, "%q is a directory for one job and a file for another; rename it, and submit the job again", name)
		}
	}
	var ordered []*Entry // the project's order comes first, because it is part of the key of a cached environment
	for i := range project.Entries {
		if e := all[project.Entries[i].Path]; e != nil {
			ordered = append(ordered, e)
			delete(all, e.Path)
		}
	}
	m := manifestOf(append(ordered, slices.SortedFunc(maps.Values(all), ByContent)...))
	_, err := tree.Parse(m.Encode())
	return m, err
}

func manifestOf(entries []*Entry) *tree.Manifest {
	m, numbers := new(tree.Manifest), map[tree.Blob]int{{}: -1}
	for _, e := range entries {
		to, blob := tree.Entry{Kind: e.Kind, Path: e.Path, SHA256: e.SHA256, Target: e.Target, Modified: e.Modified}, e.Blob()
		if _, listed := numbers[blob]; !listed {
			numbers[blob], m.Blobs = len(m.Blobs), append(m.Blobs, blob)
		}
		if from := e.Source; from != nil {
			to.Mode, to.Size, to.Blob, to.Offset = cmp.Or(from.Mode, 0o644), from.Size, numbers[blob], from.Offset
		}
		m.Entries = append(m.Entries, to)
	}
	return m
}

// EncodeTree returns the manifest of the tree that stores s, and the content of its last blob.
func (s *State) EncodeTree() (manifest, state []byte, _ error) {
	m, err := s.Apply(new(tree.Manifest))
	if err != nil {
		return nil, nil, err
	}
	short := State{Entries: slices.Clone(s.Entries), Conflicts: s.Conflicts, Copies: s.Copies}
	for i := range short.Entries {
		short.Entries[i].SHA256 = ""
	}
	if state, err = json.Marshal(short); len(state) > tree.MaxManifest || !fewValues(state) {
		err = fmt.Errorf("the list of %d changes is too long", len(s.Entries))
	}
	m.Blobs = append(m.Blobs, tree.Blob{SHA256: tree.Sum(state), Size: int64(len(state))})
	return m.Encode(), state, err
}

// Locate completes the files of s from a tree that has them.
func (s *State) Locate(m *tree.Manifest) error {
	entries := s.index()
	for i := range m.Entries {
		if e := entries[m.Entries[i].Path]; e != nil && e.Kind == m.Entries[i].Kind {
			found := FromTree(&m.Entries[i], m.Blobs)
			e.SHA256, e.Target, e.Source = found.SHA256, found.Target, found.Source
		}
	}
	for _, e := range s.Entries {
		if e.Source == nil && e.Kind != tree.Dir && e.Kind != tree.Link && e.Kind != Gone {
			return errDamaged()
		}
	}
	return nil
}

// Reader returns the content of a job's stored file, which is one of its artifacts or a blob of its changes.
type Reader func(*Source) (io.ReadCloser, error)

// Manifest returns a manifest among a job's changes, or that of its project.
func (open Reader) Manifest(job entropy.JobID, sum string) (*tree.Manifest, error) {
	r, err := open(blobSource(job, sum))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return tree.Read(r, sum)
}

func (open Reader) state(file *Source) (State, error) {
	r, err := open(file)
	if err != nil {
		return State{}, err
	}
	defer r.Close()
	return ReadState(r)
}

func blobSource(job entropy.JobID, sum string) *Source {
	return &Source{Name: sum, SHA256: sum, Job: job, inTree: true}
}

// ReadTree reads the state that one node of an attempt delivered.
func ReadTree(j *entropy.Job, t *entropy.Attempt, d *jobs.FileDelivery, open Reader) (State, error) {
	m, err := open.Manifest(j.ID, d.Changes.SHA256)
	if err != nil {
		return State{}, err
	}
	if len(m.Blobs) == 0 || t.EndedAt == nil {
		return State{}, errDamaged()
	}
	s, err := open.state(blobSource(j.ID, m.Blobs[len(m.Blobs)-1].SHA256))
	if err = cmp.Or(err, s.Locate(m), s.sign(j, t, t.Member(d.AssignmentID))); err != nil {
		return State{}, err
	}
	for i := range s.Entries {
		if from := s.Entries[i].Source; from != nil {
			from.Job = j.ID
		}
	}
	return s, nil
}

// deliveryOf returns the delivery of one node of an attempt, or the zero value. Recovered files do not count.
func deliveryOf(t *entropy.Attempt, rank int) jobs.FileDelivery {
	for _, d := range t.Deliveries {
		if d.AssignmentID == jobs.MemberAssignment(t.AssignmentID, rank) && !d.Recovered {
			return d
		}
	}
	return jobs.FileDelivery{}
}

// SinceSaved returns the last attempt that saved a job's directory and all later ones, or every attempt if none did.
func SinceSaved(j *entropy.Job) []entropy.Attempt {
	saved, _ := LastSaved(j)
	return j.Attempts[max(0, slices.IndexFunc(j.Attempts, func(t entropy.Attempt) bool { return saved != nil && t.Number == saved.Number })):]
}
