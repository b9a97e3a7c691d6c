package retention

import (
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
)

// treeSet collects the hashes of stored directory trees, so that each tree's list of files is read only once.
type treeSet map[string]bool

func (t treeSet) add(sum string) { t[sum] = true }

// addContent calls f with the hashes of a job's inputs, directory trees and results. It also adds the trees to t.
func (t treeSet) addContent(j *entropy.Job, f func(sum string)) {
	t.addInputs(j, false, f)
	t.addResults(j, f)
}

// addInputs is like addContent without the results. Of a released project, it includes only the list of its files.
func (t treeSet) addInputs(j *entropy.Job, released bool, f func(sum string)) {
	for _, spec := range j.Specs() {
		for _, sum := range sealed.Hashes(spec.Env) {
			f(sum)
		}
		for i := range spec.Inputs {
			f(spec.Inputs[i].SHA256)
		}
		for _, x := range spec.Trees() {
			if f(x.SHA256); !released || spec.Project == nil || x.SHA256 != spec.Project.SHA256 {
				t.add(x.SHA256)
			}
			if x.Times != "" {
				f(x.Times)
			}
		}
	}
}

// addResults is like addContent for a job's artifacts and changes.
func (t treeSet) addResults(j *entropy.Job, f func(sum string)) {
	for _, a := range j.AllArtifacts() {
		f(a.SHA256)
	}
	for _, d := range j.Deliveries() {
		if d.Changes != nil {
			f(d.Changes.SHA256)
			t.add(d.Changes.SHA256)
		}
	}
}

// addProjects adds the projects of a job to t.
func (t treeSet) addProjects(j *entropy.Job) {
	for _, spec := range j.Specs() {
		if spec.Project != nil {
			t.add(spec.Project.SHA256)
		}
	}
}

// eachBlob calls f with the hashes that the trees list. It skips trees that are missing, and content that is not a
// valid tree. After any other error the caller must not remove anything.
func (t treeSet) eachBlob(store tree.Store, f func(sum string)) error {
	for sum := range t {
		blobs, err := tree.StoredBlobs(store, sum)
		if code := entropy.ErrorCode(err); err != nil && code != entropy.CodeNotFound && code != entropy.CodeInvalid {
			return fmt.Errorf("list the content of tree %s: %w", sum, err)
		}
		for _, b := range blobs {
			f(b.SHA256)
		}
	}
	return nil
}
