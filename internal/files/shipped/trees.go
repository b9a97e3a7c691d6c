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

// A job that is not a batch job saves its state as a tree instead of as artifacts. The tree's last blob is the [State],
// without the hashes that the manifest has. The tree of a --here job also lists the changes that the job inherited, in
// their original blobs, so it stays complete when earlier jobs are pruned.

// Continue returns the state after a run that started with s. The index has the entries that the writes replaced.
func (s *State) Continue(writes []Entry, given Index) State {
	next, started := State{Conflicts: s.Conflicts}, s.index()
	for _, e := range writes {
		if old := started[e.Path]; old != nil {
			e.inherit(old, true)
		} else if old := given[e.Path]; old != nil {
			e.inherit(fromProject(*old), true)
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
		to.Source = &Source{Artifact: entropy.Artifact{Name: e.Path, SHA256: e.SHA256, Size: e.Size, Mode: e.Mode}, Offset: e.Offset, inTree: true}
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
	short := State{Entries: slices.Clone(s.Entries), Conflicts: s.Conflicts}
	for i := range short.Entries {
		short.Entries[i].SHA256, short.Entries[i].Changed = "", 0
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
			e.SHA256, e.Target, e.Source, e.Changed = found.SHA256, found.Target, found.Source, e.Modified
		}
	}
	for _, e := range s.Entries {
		if e.Source == nil && e.Kind != tree.Dir && e.Kind != tree.Link && e.Kind != Gone {
			return errDamaged()
		}
	}
	return nil
}

// ReadTree reads the state that one node of an attempt delivered. The function read passes a blob's content to its callback.
func ReadTree(j *entropy.Job, t *entropy.Attempt, d *jobs.FileDelivery, read func(sum string, use func(io.Reader) error) error) (s State, _ error) {
	var m *tree.Manifest
	if err := read(d.Changes.SHA256, func(r io.Reader) (err error) { m, err = tree.Read(r, d.Changes.SHA256); return err }); err != nil {
		return s, err
	}
	if len(m.Blobs) == 0 || t.EndedAt == nil {
		return s, errDamaged()
	}
	err := read(m.Blobs[len(m.Blobs)-1].SHA256, func(r io.Reader) (err error) { s, err = readState(r); return err })
	if err = cmp.Or(err, s.Locate(m)); err != nil {
		return State{}, err
	}
	name, writer := Name(j), writerName(j, t.Member(d.AssignmentID))
	for i := range s.Entries {
		e := &s.Entries[i]
		if strings.ContainsAny(e.Writer, "/\\\n") { // it becomes part of a path
			return State{}, errDamaged()
		} else if e.Writer == "" {
			e.sign(writer, *t.EndedAt, shippedAt(j))
		}
		if e.Job() == name {
			e.Failed = j.State.Terminal() && j.State != entropy.Succeeded
		}
		if e.Source != nil {
			e.Source.Job = j.ID
		}
	}
	return s, nil
}

// addTrees merges the trees that the nodes of a --here job delivered.
func (m *Merge) addTrees(j *entropy.Job, t *entropy.Attempt) error {
	for rank := range max(1, len(t.Members)) {
		d := deliveryOf(t, rank)
		if d.Changes == nil || m.ReadTree == nil {
			m.notef("the files of job %s are not available", writerName(j, rank))
			continue
		}
		s, err := m.ReadTree(j, t, &d)
		if err != nil {
			return err
		}
		m.addState(&s)
	}
	return nil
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
