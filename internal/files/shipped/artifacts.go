package shipped

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Up to release 0.6.0, a batch job saved its changed files as artifacts, and its [State] as one more. Release 0.3.0 saved
// no state.

const stateDir = ".slurm-state/" // duplicated in package jobs, which cannot import this package

// InArtifacts reports whether an attempt saved its directory as artifacts.
func InArtifacts(j *entropy.Job, t *entropy.Attempt) bool {
	files, _ := artifactsOf(j, t)
	if !Is(&j.Spec) || len(files) == 0 || t.EndedAt == nil || len(t.Members) > 0 && t.Members[0].End == entropy.EndLost {
		return false
	}
	d := deliveryOf(t, 0)
	hasState := func(a entropy.Artifact) bool { return a.Name == stateDir+string(t.AssignmentID) }
	return d.AssignmentID == "" || !d.Pending && d.Changes == nil && slices.ContainsFunc(files, hasState)
}

func artifactsOf(j *entropy.Job, t *entropy.Attempt) (files []entropy.Artifact, attempt int) {
	if t.End == entropy.EndSucceeded {
		return j.Artifacts, 0
	}
	return t.Artifacts, t.Number
}

// ReadArtifacts reads the states of an attempt's nodes, if [InArtifacts] is true.
func ReadArtifacts(j *entropy.Job, t *entropy.Attempt, open Reader) (states []State, err error) {
	for rank, files := range filesByNode(j, t) {
		s := deriveState(files)
		if file := files[stateDir+string(jobs.MemberAssignment(t.AssignmentID, rank))]; file != nil {
			s, err = open.state(file)
		}
		if err = cmp.Or(err, s.sign(j, t, rank)); err != nil {
			return nil, err
		}
		var whole []Entry
		for _, e := range s.Entries {
			if e.Batch = true; e.Kind == tree.File {
				if e.Source = files[e.Path]; e.Source == nil {
					s.Conflicts = appendNew(s.Conflicts, fmt.Sprintf("job %s could not save %s", Name(j), e.Path))
					continue
				}
				e.SHA256 = e.Source.SHA256
			}
			whole = append(whole, e)
		}
		s.Entries = whole
		states = append(states, s)
	}
	return states, nil
}

// filesByNode returns the artifacts of an attempt by rank, and by their path on that node.
func filesByNode(j *entropy.Job, t *entropy.Attempt) []map[string]*Source {
	nodes := make([]map[string]*Source, max(1, len(t.Members)))
	for rank := range nodes {
		nodes[rank] = map[string]*Source{}
	}
	files, attempt := artifactsOf(j, t)
	first := slices.IndexFunc(files, func(a entropy.Artifact) bool { return a.Name == stateDir+string(t.AssignmentID) }) // the first node's last file
	for i, a := range files {
		dir, name, _ := strings.Cut(a.Name, "/")
		number, member := strings.CutPrefix(dir, "member-")
		rank, _ := strconv.Atoi(number) // 0 if the text is not a number
		if !member || i <= first || name == "" || rank < 1 || rank >= len(nodes) {
			rank, name = 0, a.Name
		}
		nodes[rank][name] = &Source{Artifact: a, Job: j.ID, Attempt: attempt, Index: i}
	}
	return nodes
}

// deriveState returns a state in which a node has written all its files.
func deriveState(files map[string]*Source) (s State) {
	for name, file := range files {
		e := Entry{Kind: tree.File, Path: name}
		if file.Replaces != "" {
			e.replace(fromProject(Entry{Kind: tree.File, SHA256: file.Replaces}))
		}
		s.Entries = append(s.Entries, e)
	}
	return s
}
