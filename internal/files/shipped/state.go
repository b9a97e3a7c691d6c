// Package shipped merges the copies in which batch and --here jobs run into one persistent directory.
//
// That directory is the job's project tree plus the changes listed in a [State]. When a node's processes have stopped,
// it saves its state as a tree; see [ReadTree]. The next attempt, or a dependent job, starts with those changes applied.
//
// The control plane and entropy fetch combine states by the same rule; see [Writes.Resolve].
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
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Gone is the kind of an entry that was deleted. The other kinds are those of package tree.
const Gone = 'x'

// State lists how a directory differs from the project.
type State struct {
	Entries []Entry `json:"entries"` // sorted by path
	// Conflicts describes writes that a job did not get, and files that may be missing. Dependent jobs inherit it.
	Conflicts []string `json:"conflicts,omitempty"`
	// Copies lists the absolute paths of earlier copies of the directory, which its files may still mention.
	Copies []string `json:"copies,omitempty"`
}

// Entry is one write of a path, or its deletion.
type Entry struct {
	Kind     byte   `json:"kind"`
	Path     string `json:"path"`
	SHA256   string `json:"sha256,omitempty"`
	Target   string `json:"target,omitempty"`   // the target of a symlink; see also [Entry.Contested]
	Modified int64  `json:"modified,omitempty"` // Unix nanoseconds

	// Follows holds the [Entry.Mark] of each write that this one is based on, oldest first.
	Follows []string `json:"follows,omitempty"`
	// Replaces holds the [Entry.Version] of each earlier content of the path. It is used for comparison with the
	// submitter's local files, which can be identified only by their content.
	Replaces []string `json:"replaces,omitempty"`
	// Shipped covers the versions in Replaces that came from an uploaded project. It maps each to the time of that
	// upload, in Unix nanoseconds. The attempt that writes the entry saves the time as zero, and [Merge] fills it in.
	Shipped map[string]int64 `json:"shipped,omitempty"`
	// Writer names the job that wrote the entry, and At is when the control plane saw that attempt end.
	// The writing attempt saves both as zero; [Merge] fills them in.
	Writer string    `json:"writer,omitempty"`
	At     time.Time `json:"at,omitzero"`
	Failed bool      `json:"failed,omitempty"` // the writer did not succeed
	Batch  bool      `json:"batch,omitempty"`  // the writer is a batch job

	Source *Source `json:"-"` // set for files in a [Merge]
	array  string  // stands in Follows for the writes of all members of the writer's array, if they are too many to list
}

// Source is the artifact, or the part of a tree, that has a file's content.
type Source struct {
	entropy.Artifact
	Job     entropy.JobID
	Attempt int // 0 for the job's result
	Index   int // the index in the list of artifacts

	Offset int64 // in [Entry.Blob]
	blob   tree.Blob
	inTree bool
}

// Start is the initial state of an attempt's directory, as sent by the control plane.
type Start struct {
	State
	Notes []string `json:"notes,omitempty"` // for the job's output
	// SavedAt is when an earlier attempt saved this state, if one did. If the job has a newer checkpoint, the state in
	// that checkpoint is used instead.
	SavedAt time.Time `json:"saved_at,omitzero"`
	Lost    string    `json:"lost,omitempty"` // describes a later attempt that saved nothing
	// InCopy and InPlace record whether the job's predecessors ran in a copy or in the submitter's directory.
	InCopy  bool `json:"in_copy,omitempty"`
	InPlace bool `json:"in_place,omitempty"`
	// Tree is the manifest, followed by the times, of the job's project with the entries applied. It is nil without entries.
	Tree []byte `json:"tree,omitempty"`
	// Problem explains why the job cannot get its files on any worker.
	Problem string `json:"problem,omitempty"`
}

const maxReplaced = 64

// InCheckpoint is the subdirectory of a batch job's checkpoint that holds its changed files and their [State].
const InCheckpoint = ".slurm-directory"

// IsCache reports whether a file is in a directory such as __pycache__ or .cache.
func IsCache(name string) bool {
	return slices.ContainsFunc(strings.Split(path.Dir(name), "/"), func(dir string) bool {
		return dir == "__pycache__" || strings.HasPrefix(dir, ".") && strings.HasSuffix(dir, "cache")
	})
}

// ReadState decodes and validates a state, which a job may have tampered with. It returns CodeInvalid if it is damaged.
func ReadState(r io.Reader) (s State, err error) {
	text, err := io.ReadAll(io.LimitReader(r, tree.MaxManifest))
	if err != nil {
		return s, err
	}
	if !fewValues(text) {
		return s, entropy.Errorf(entropy.CodeInvalid, "the list of the directory's files exceeds the limit of %d entries or %d values", maxListed, maxValues)
	}
	if json.Unmarshal(text, &s) != nil || slices.ContainsFunc(s.Entries, func(e Entry) bool { return !jobs.LocalPath(e.Path) }) {
		return s, errDamaged()
	}
	return s, nil
}

func errDamaged() error {
	return entropy.Errorf(entropy.CodeInvalid, "the list of the directory's files is damaged")
}

// Limits on the JSON text of a state. Two bytes of it can decode to a whole [Entry].
const (
	maxListed = 2 * jobs.MaxTreeEntries // items in the state's own lists
	maxValues = 5_000_000
)

// fewValues reports whether the JSON text of a state is within maxListed and maxValues.
func fewValues(text []byte) bool {
	depth, listed, values, quoted := 0, 0, 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		case c == ',' && depth == 2:
			listed++
		case c == ',':
			values++
		}
	}
	return listed <= maxListed && values <= maxValues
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

// DeclinedVariable names a batch job variable that lists writes, by [Entry.Mark], that the job must not inherit from
// its dependencies. The submitter has already fetched those files and changed them since.
const DeclinedVariable = "SLURM_DECLINED_FILES"

// MaxDeclined limits the number of writes that a job can decline, so that their list fits into its spec.
const MaxDeclined = 300

// Declined returns a function that reports whether a job declines a write. A mark may omit the writer's node.
func Declined(spec *entropy.JobSpec) func(*Entry) bool {
	marks := strings.Fields(dirid.Placement(spec).Declined)
	if spec.Batch != nil {
		marks = strings.Fields(spec.Batch.Variables[DeclinedVariable])
	}
	return func(e *Entry) bool {
		anyNode := *e
		anyNode.Writer = e.Job()
		return len(marks) > 0 && (slices.Contains(marks, anyNode.Mark()) || slices.Contains(marks, e.Mark()))
	}
}

// TimeVariable names a variable of a batch job that was submitted by another job. It holds the time at which the
// submitting job uploaded the directory, in Unix nanoseconds, on the same clock as that job's Entry.Modified.
const TimeVariable = "SLURM_SHIPPED_AT"

// Mark returns a unique identifier for the write. It includes a time, to distinguish attempts and the jobs of
// different control planes.
func (e *Entry) Mark() string {
	return tree.Sum(fmt.Appendln(nil, e.Writer, e.At.UnixMilli(), e.Version(), e.Path))[:11]
}

// Supersedes reports whether e was derived from the content of old, a file in the submitter's directory.
func (e *Entry) Supersedes(old *Entry) bool { return slices.Contains(e.Replaces, old.Version()) }

// contestedVersion marks the last point in [Entry.Replaces] at which a job found nothing at a contested path.
const contestedVersion = "contested"

// Missed reports whether a version in e's history never reached e's job, because later jobs contested the path.
func (e *Entry) Missed(version string) bool {
	i := slices.Index(e.Replaces, fmt.Sprintf("%.16s", version))
	return i >= 0 && slices.Contains(e.Replaces[i:], contestedVersion)
}

// replace records that e replaces the given entries, which are ordered oldest first, and everything that they replaced.
func (e *Entry) replace(olds ...*Entry) {
	var follows, replaces []string
	shipped, self := map[string]int64{}, e.Mark()
	for _, old := range append(slices.Clip(olds), e) {
		follows, replaces = append(follows, old.Follows...), append(replaces, old.Replaces...)
		for version, at := range old.Shipped {
			shipped[version] = max(shipped[version], at)
		}
		if old != e {
			replaces = append(replaces, old.Version())
		}
		if old != e && old.Contested() {
			replaces = append(slices.DeleteFunc(replaces, func(v string) bool { return v == contestedVersion }), contestedVersion)
		}
		if len(olds) > maxReplaced/2 && old.array != "" {
			follows = append(follows, old.array)
		} else if mark := old.Mark(); old.Writer != "" && mark != self {
			follows = append(follows, mark)
		}
	}
	e.Follows, e.Replaces, e.Shipped = shorten(follows), shorten(replaces), shipped
	maps.DeleteFunc(shipped, func(version string, _ int64) bool { return !slices.Contains(e.Replaces, version) })
}

// shorten removes duplicates from a history. If it is too long, it keeps only the first and the newest items.
func shorten(history []string) (short []string) {
	seen := map[string]bool{}
	for _, v := range history {
		if !seen[v] {
			seen[v], short = true, append(short, v)
		}
	}
	if extra := len(short) - maxReplaced; extra > 0 {
		return slices.Delete(short, 1, 1+extra)
	}
	return short
}

// inherit adds the entry that the path had when the job started to e's history. If the job has left that entry as it was,
// e becomes a copy of it.
func (e *Entry) inherit(old *Entry, touched bool) {
	if source := e.Source; !touched && e.Version() == old.Version() {
		*e = *old
		e.Source = source
		return
	}
	e.replace(old)
}

// fromProject marks an entry as coming from the uploaded project rather than from a job. The result is the starting
// point of that path's history.
func fromProject(e Entry) *Entry {
	e.Shipped = map[string]int64{e.Version(): 0}
	return &e
}

// sign fills in what the worker does not know when it saves a state: the writer, the times, and how the job ended.
func (s *State) sign(j *entropy.Job, t *entropy.Attempt, rank int) error {
	name, uploaded := Name(j), shippedAt(j)
	for i := range s.Entries {
		e := &s.Entries[i]
		if strings.ContainsAny(e.Writer, "/\\\n") { // it becomes part of a path
			return errDamaged()
		} else if e.Writer == "" {
			e.sign(writerName(j, rank), *t.EndedAt, uploaded)
		}
		if e.Job() == name {
			e.Batch, e.Failed = j.Spec.Batch != nil, j.State.Terminal() && j.State != entropy.Succeeded
			if m := j.Spec.Array; m != nil {
				e.array = string(m.Of)
			}
		}
	}
	return nil
}

func (e *Entry) sign(writer string, ended time.Time, shipped int64) {
	e.Writer, e.At = writer, ended
	for version, at := range e.Shipped {
		e.Shipped[version] = cmp.Or(at, shipped)
	}
}

// Index maps paths to entries.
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
