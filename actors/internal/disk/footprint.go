package disk

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// footprint is the data that one job or action stores, in bytes. The tenant's other rows are sums of footprints, so a
// change is applied by adding the new footprint and subtracting the old one. Most short jobs have none.
type footprint struct {
	Group    entropy.JobID `json:"group,omitzero"`   // the job, or its array
	Deleted  bool          `json:"deleted,omitzero"` // its files were deleted
	Spec     int64         `json:"spec,omitzero"`    // counts once for an array
	Line     int64         `json:"line,omitzero"`
	Records  int64         `json:"records,omitzero"`
	Messages int64         `json:"messages,omitzero"`
	Unpruned int64         `json:"unpruned,omitzero"`
	Output   int64         `json:"output,omitzero"` // see storagerows.Output
	Files    files         `json:"files,omitzero"`  // see storagerows.Files
	Inputs   string        `json:"inputs,omitzero"` // the name of a blobList
	Trees    []string      `json:"trees,omitzero"`  // the hashes of its project and input directories

	History     history `json:"history,omitzero"`
	Checkpoints int64   `json:"checkpoints,omitzero"` // only for ranking jobs; see Service.measureCheckpoints
}

// files are a job's results.
type files struct {
	Artifacts map[string]int64 `json:"artifacts,omitzero"` // sizes by hash
	Changes   int64            `json:"changes,omitzero"`
	// PassedOn names the blobLists of a --here job's changes, which also keep the files that it inherited.
	PassedOn []string `json:"passed_on,omitzero"`
	Written  int64    `json:"written,omitzero"` // the job's own part of PassedOn; only for ranking jobs
}

// totals is the sum of a tenant's footprints.
type totals struct{ Inputs, Artifacts, Output, Messages, Records, Unpruned, Changes int64 }

// group sums the footprints of a job, or of an array's members.
type group struct {
	Jobs, WithFiles, Spec, Inputs, Lines, Bytes int64 `json:",omitzero"`
}

// The ways in which a job refers to a blob.
const (
	asInput = iota
	asArtifact
	asChange
)

// blob counts the references to stored content, so that the content counts once.
type blob struct {
	Size int64    `json:"size,omitzero"`
	Refs [3]int64 `json:"refs,omitzero"` // indexed by asInput, asArtifact and asChange
}

// blobList counts the references to a list of blobs that many jobs may share.
type blobList struct {
	Refs, Blobs, Bytes int64 `json:",omitzero"`
}

// errInconsistent means that a tenant's rows must be rebuilt, as after a tree's manifest was lost.
var errInconsistent = errors.New("the recorded disk usage does not match the stored files")

// update applies the change of one entity to its tenant's rows.
type update struct {
	*rows
	s     *Service
	total totals
	lists map[string][]string // the hashes of the blobLists that the new footprint names
}

func actionFootprint(a *actions.Action) footprint {
	if _, person := rights.User(a.Principal); person && !a.State.Terminal() {
		return footprint{Records: requestCharge(a.ID, a.Request).record}
	}
	return footprint{Unpruned: endedSize(a)}
}

func (u *update) jobFootprint(j *entropy.Job) footprint {
	f := footprint{Spec: specSize(&j.Spec)}
	if j.Submitted != nil { // it stays in the record
		f.Spec = max(f.Spec, specSize(j.Submitted))
	}
	if j.FilesDeletedAt != nil {
		f.Unpruned = mailSize(j) + resultSize(j) + editsSize(j) + LineSize(&j.Spec)
	} else {
		f.Line, f.Records, f.Messages, f.Output, f.Files = LineSize(&j.Spec), resultSize(j)+editsSize(j), mailSize(j), u.s.outputSize(j), u.filesOf(j)
		f.Inputs, f.Trees = u.inputsOf(j)
	}
	if j.Spec.Checkpoint != nil && u.s.cfg.Store != nil {
		size, err := u.s.measureCheckpoints(newUsage(nil), j.ID)
		u.fail(err)
		if f.Checkpoints = size; size > 0 || j.Lease != nil || j.Spec.RetryOf != "" && !j.State.Terminal() { // a retry may inherit checkpoints
			u.put(checkpointsKey+string(j.ID), size, 0)
		} else {
			u.put(checkpointsKey+string(j.ID), nil, 0)
		}
	}
	if !reflect.ValueOf(f).IsZero() {
		f.Group, f.Deleted = jobOrArray(j.ID, &j.Spec), j.FilesDeletedAt != nil
	}
	return f
}

// inputsOf returns a footprint's Inputs and Trees. They include those from before an edit, which are kept too.
func (u *update) inputsOf(j *entropy.Job) (list string, trees []string) {
	var inputs []string
	released := u.s.cfg.Released != nil && u.s.cfg.Released(j) && !u.s.cfg.Policy().Retention.Pins(j)
	for _, spec := range j.Specs() {
		inputs = append(inputs, sealed.Hashes(spec.Env)...)
		for _, in := range spec.Inputs {
			inputs = append(inputs, in.SHA256)
		}
		for _, t := range spec.Trees() {
			if released && spec.Project != nil && t.SHA256 == spec.Project.SHA256 {
				inputs = append(inputs, t.SHA256) // only its list of files is kept
			} else {
				trees = append(trees, t.SHA256)
			}
			if t.Times != "" {
				inputs = append(inputs, t.Times)
			}
		}
	}
	slices.Sort(inputs)
	slices.Sort(trees)
	return u.nameList("inputs.", slices.Compact(inputs)), slices.Compact(trees)
}

func (u *update) filesOf(j *entropy.Job) (f files) {
	for _, a := range j.AllArtifacts() {
		if size := u.s.storedSize(a.SHA256, a.Size); size > 0 { // retention may have removed it
			if f.Artifacts == nil {
				f.Artifacts = map[string]int64{}
			}
			f.Artifacts[a.SHA256] = size
		}
	}
	for _, d := range j.Deliveries() {
		switch {
		case d.Changes == nil || u.s.storedSize(d.Changes.SHA256, 1) == 0:
		case j.Spec.Here == nil && j.Spec.Batch == nil:
			f.Changes += d.Changes.Size
		default:
			f.Written += d.Changes.Size
			f.PassedOn = append(f.PassedOn, u.nameList("changes.", u.s.cfg.InputHashes(&entropy.JobSpec{Project: d.Changes})))
		}
	}
	return f
}

// nameList returns the name of the blobList with these hashes, or "" if there are none.
func (u *update) nameList(prefix string, hashes []string) string {
	if len(hashes) == 0 {
		return ""
	}
	sum := sha256.Sum256([]byte(strings.Join(hashes, " ")))
	name := prefix + hex.EncodeToString(sum[:16])
	u.lists[name] = hashes
	return name
}

// replace makes f the footprint of an entity, and returns the previous one.
func (u *update) replace(entity string, f footprint) footprint {
	old := get[footprint](u.rows, entity)
	if reflect.DeepEqual(old, f) {
		return old
	}
	u.total = get[totals](u.rows, totalKey)
	inputs := u.add(&f, 1) // first, so that content which both use is not released
	u.addToGroup(&old, -1, u.add(&old, -1))
	u.addToGroup(&f, 1, inputs)
	u.put(entity, f, 0)
	u.put(totalKey, u.total, 0)
	return old
}

// add adds a footprint n times, where n is 1 or -1. It returns the size of the footprint's inputs.
func (u *update) add(f *footprint, n int64) (inputs int64) {
	u.total.Records += n * (f.Records + f.Line)
	u.total.Messages += n * f.Messages
	u.total.Unpruned += n * (f.Unpruned + f.History.Old)
	u.total.Output += n * f.Output
	u.total.Changes += n * f.Files.Changes
	for hash, size := range f.Files.Artifacts {
		u.referBlob(hash, size, asArtifact, n)
	}
	for _, name := range f.Files.PassedOn {
		u.referList(name, asChange, n)
	}
	for _, tree := range f.Trees {
		inputs += u.referList(tree, asInput, n)
	}
	return inputs + u.referList(f.Inputs, asInput, n)
}

func (u *update) addToGroup(f *footprint, n, inputs int64) {
	if f.Group == "" {
		return
	}
	key := groupKey + string(f.Group)
	g := get[group](u.rows, key)
	u.total.addSpec(g, -1)
	g.Spec, g.Inputs = max(g.Spec, f.Spec), max(g.Inputs, inputs)
	g.Lines += n * f.Line
	g.Bytes += n * (f.Line + f.Records + f.Messages + f.Output + f.Checkpoints + f.Files.Changes + f.Files.Written)
	for _, size := range f.Files.Artifacts {
		g.Bytes += n * size
	}
	if !f.Deleted {
		g.WithFiles += n
	}
	if g.Jobs += n; g.Jobs == 0 {
		g = group{}
	}
	u.total.addSpec(g, 1)
	u.put(key, g, g.Bytes+min(g.WithFiles, 1)*(g.Spec+g.Inputs))
}

func (t *totals) addSpec(g group, n int64) {
	if g.WithFiles > 0 {
		t.Records += n * g.Spec
	} else {
		t.Unpruned += n * g.Spec
	}
}

// referList adds n references to a blobList, and returns its size. Only its first and last reference reach its blobs.
func (u *update) referList(name string, as int, n int64) int64 {
	if name == "" {
		return 0
	}
	l := get[blobList](u.rows, listKey+name)
	if l.Refs += n; l.Refs == max(n, 0) {
		hashes := u.hashesOf(name, n > 0)
		if n < 0 && int64(len(hashes)) != l.Blobs {
			u.fail(errInconsistent)
		}
		l.Blobs, l.Bytes = l.Refs*int64(len(hashes)), 0
		for _, hash := range hashes {
			l.Bytes += l.Refs * u.referBlob(hash, 0, as, n)
		}
	} else if n > 0 && l.Blobs == 1 && core.ValidSHA256(name) { // the tree's manifest may have been unreadable until now
		hashes := u.hashesOf(name, true)
		l.Blobs, l.Bytes = int64(len(hashes)), 0
		for _, hash := range hashes {
			l.Bytes += u.referBlob(hash, 0, as, 1)
		}
		u.referBlob(name, 0, as, -1) // the manifest already had its reference
	}
	u.put(listKey+name, l, 0)
	return l.Bytes
}

// hashesOf returns the blobs of a list that is being created or deleted. Those of an input tree come from its
// manifest, which is kept for as long as a job uses it. Other lists have a row.
func (u *update) hashesOf(name string, create bool) []string {
	switch {
	case core.ValidSHA256(name):
		return u.s.cfg.InputHashes(&entropy.JobSpec{Project: &entropy.Tree{SHA256: name}})
	case create:
		u.put(hashesKey+name, u.lists[name], 0)
		return u.lists[name]
	}
	defer u.put(hashesKey+name, nil, 0)
	return get[[]string](u.rows, hashesKey+name)
}

// referBlob adds n references to a blob, and returns its size.
func (u *update) referBlob(hash string, stated int64, as int, n int64) int64 {
	b := get[blob](u.rows, blobKey+hash)
	u.total.addBlob(b, -1)
	if b.Refs[as] += n; b.Refs == [3]int64{} {
		b.Size = 0
	} else if b.Size == 0 {
		b.Size = u.s.storedSize(hash, stated)
	}
	u.total.addBlob(b, 1)
	u.put(blobKey+hash, b, 0)
	return b.Size
}

func (t *totals) addBlob(b blob, n int64) {
	if b.Refs[asArtifact] > 0 {
		t.Artifacts += n * b.Size
	} else if b.Refs[asInput] > 0 {
		t.Inputs += n * b.Size
	}
	if b.Refs[asChange] > 0 {
		t.Changes += n * b.Size
	}
}
