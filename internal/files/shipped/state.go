// Package shipped makes one lasting directory of the copies in which batch jobs run.
//
// The directory is the job's project, a tree, with the changes that a [State] lists. When a node's
// processes have stopped, the changed files become artifacts, and the state is one more. It adds what
// artifacts lack: directories, links, deletions, times, and the versions that each file replaced.
// A checkpoint holds the same files. The next attempt, or a dependent job, gets them as inputs.
//
// The control plane and entropy slurm fetch combine states by the same rule; see [Merge].
package shipped

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Gone is the kind of an entry that was deleted. The other kinds are those of package tree.
const Gone = 'x'

// State lists how a directory differs from the project.
type State struct {
	Entries []Entry `json:"entries"` // sorted by path
	// Conflicts describe versions that were overwritten unseen. They pass down a chain.
	Conflicts []string `json:"conflicts,omitempty"`
}

// Entry is one version of a path.
type Entry struct {
	Kind     byte   `json:"kind"`
	Path     string `json:"path"`
	SHA256   string `json:"sha256,omitempty"`
	Target   string `json:"target,omitempty"`   // of a link
	Modified int64  `json:"modified,omitempty"` // Unix nanoseconds

	// Replaces has the versions from which this one descends, the oldest first.
	Replaces []string `json:"replaces,omitempty"`
	// Authors names the job that first wrote each of those. One from the project has none.
	Authors map[string]string `json:"authors,omitempty"`
	// Writer names the job that wrote it, and At is when the control plane saw that attempt end.
	// Both are zero in the state that this attempt saves.
	Writer string    `json:"writer,omitempty"`
	At     time.Time `json:"at,omitzero"`

	Source *Source `json:"-"` // of a file in a [Merge]
}

// Source is the artifact that has a file's content.
type Source struct {
	entropy.Artifact
	Job     entropy.JobID
	Attempt int // 0 for the job's result
	Index   int // among its artifacts
}

// Start is what the control plane tells a worker about the directory of an attempt.
type Start struct {
	State
	Notes []string `json:"notes,omitempty"` // for the job's output
	// SavedAt is when an earlier attempt saved the state, if one did. A later checkpoint replaces it.
	SavedAt time.Time `json:"saved_at,omitzero"`
	Lost    string    `json:"lost,omitempty"` // says which later attempt saved nothing
	// InCopy and InPlace say where the job's predecessors ran.
	InCopy  bool `json:"in_copy,omitempty"`
	InPlace bool `json:"in_place,omitempty"`
	// Problem says why the job cannot get its files on any worker.
	Problem string `json:"problem,omitempty"`
}

const (
	stateDir    = ".slurm-state/" // package jobs repeats it, because it cannot import this one
	maxReplaced = 64
)

// StateName returns the name of the artifact with an assignment's state. It is unique, because
// earlier releases pass it on like any other file.
func StateName(id entropy.AssignmentID) string { return stateDir + string(id) }

// Saved reports whether a completion has the state of a directory.
func Saved(c *entropy.Completion) bool {
	return len(c.Artifacts) > 0 && c.Artifacts[len(c.Artifacts)-1].Name == StateName(c.AssignmentID)
}

// AsideDir returns the directory for the files of a job that cannot take their own place.
func AsideDir(job string) string { return "slurm-" + job + ".files" }

// readState decodes a state that a job may have tampered with. CodeInvalid.
func readState(r io.Reader) (s State, err error) {
	text, err := io.ReadAll(io.LimitReader(r, tree.MaxManifest))
	if err != nil {
		return s, err
	}
	if json.Unmarshal(text, &s) != nil || slices.ContainsFunc(s.Entries, func(e Entry) bool { return !entropy.LocalPath(e.Path) }) {
		return s, entropy.Errorf(entropy.CodeInvalid, "the list of the directory's files is damaged")
	}
	return s, nil
}

// Version identifies the content of an entry.
func (e *Entry) Version() string {
	switch e.Kind {
	case tree.File:
		return fmt.Sprintf("%.16s", e.SHA256)
	case tree.Link:
		return "l" + tree.Sum([]byte(e.Target))[:15]
	}
	return string(e.Kind)
}

// DeclinedVariable is the entry of a batch job's variables with the [Entry.Mark] of each entry that
// it does not take from its dependencies, because the submitter has fetched and then changed it.
const DeclinedVariable = "SLURM_DECLINED_FILES"

// Mark is a short name for one job's version of one path.
func (e *Entry) Mark() string {
	return tree.Sum([]byte(e.Writer + "/" + e.Version() + "/" + e.Path))[:11]
}

// Supersedes reports whether e descends from another version.
func (e *Entry) Supersedes(old *Entry) bool { return slices.Contains(e.Replaces, old.Version()) }

// replace records that e descends from old. A long history loses its middle.
func (e *Entry) replace(old *Entry) {
	var all []string
	for _, v := range slices.Concat(old.Replaces, []string{old.Version()}, e.Replaces) {
		if !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	all = slices.Delete(all, 1, 1+max(0, len(all)-maxReplaced))
	authors := map[string]string{}
	for _, v := range all {
		if author := cmp.Or(old.author(v), e.author(v)); author != "" {
			authors[v] = author
		}
	}
	e.Replaces, e.Authors = all, authors
}

// author returns the job that first wrote a version in the history of e, or "".
func (e *Entry) author(version string) string {
	if version == e.Version() && !e.Supersedes(e) {
		return e.Writer
	}
	return e.Authors[version]
}

// inherit relates e to the version that its job started with. It reports whether the job changed it.
func (e *Entry) inherit(old *Entry) (changed bool) {
	if e.Version() != old.Version() {
		e.replace(old)
		return true
	}
	e.Replaces, e.Authors = old.Replaces, old.Authors
	if changed = e.Kind == tree.File && e.Modified != 0 && e.Modified != old.Modified; changed {
		e.replace(old)
	} else if old.Writer != "" {
		e.Writer, e.At = old.Writer, old.At
	}
	return changed
}

// Index has entries by path.
type Index map[string]*Entry

// AddTree adds the entries of a tree, in place of those with the same paths.
func (x Index) AddTree(m *tree.Manifest) {
	for _, e := range m.Entries {
		x[e.Path] = &Entry{Kind: e.Kind, Path: e.Path, SHA256: e.SHA256, Target: e.Target}
	}
}

func (s *State) index() Index {
	x := make(Index, len(s.Entries))
	for i := range s.Entries {
		x[s.Entries[i].Path] = &s.Entries[i]
	}
	return x
}

func (s *State) sort() {
	slices.SortFunc(s.Entries, func(a, b Entry) int { return strings.Compare(a.Path, b.Path) })
}
