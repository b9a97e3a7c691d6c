package jobs

import (
	"fmt"
	"slices"
	"strings"
)

// ownResults is the directory in which a shipped job gets the files of its earlier attempts. Workers
// move the files of every input directory with resultsPrefix into the job's copy.
const (
	resultsPrefix = ".slurm-"
	ownResults    = resultsPrefix + "job-own"
)

// shipped reports whether the job may run in a copy of the submitter's directory.
func (s *JobSpec) shipped() bool { return s.Batch != nil && s.Project != nil }

// assignedDependencies returns the dependencies that the job's worker is told of. A shipped job that
// runs again depends on itself, so that workers of every release ask for its files.
func (j *Job) assignedDependencies() []Dependency {
	asks := slices.ContainsFunc(j.Spec.After, func(d Dependency) bool { return strings.HasPrefix(d.Into, resultsPrefix) })
	if runs, _ := j.EndedRuns(); asks || !j.Spec.shipped() || runs == 0 && j.Spec.RetryOf == "" {
		return j.Spec.After
	}
	return append(slices.Clip(j.Spec.After), Dependency{Job: j.ID, On: OnEnd, Into: ownResults})
}

// hasDirectory reports whether an attempt, by its index, is the last that saved a shipped directory.
// Earlier releases saved no state, so replaying their events gives the records that they stored.
func (j *Job) hasDirectory(i int) bool {
	saved := func(t Attempt) bool {
		return slices.ContainsFunc(t.Artifacts, func(a Artifact) bool { return a.Name == ".slurm-state/"+string(t.AssignmentID) })
	}
	return j.Spec.shipped() && saved(j.Attempts[i]) && !slices.ContainsFunc(j.Attempts[i+1:], saved)
}

// unsavedMembers says why an attempt in copies lacks files of its members, or returns "". Kept is
// the number of files that it has.
func (j *Job) unsavedMembers(t *Attempt, kept int) string {
	if !j.Spec.shipped() || kept == 0 {
		return ""
	}
	for rank := range t.Members {
		m := &t.Members[rank]
		if kept -= len(m.Artifacts); m.End == EndLost || m.Reason == ReasonArtifact || m.Reason != ReasonMember && m.End != EndSucceeded && len(m.Artifacts) == 0 {
			return "the files of a node were not saved: " + t.tell(rank)
		}
	}
	if kept < 0 {
		return fmt.Sprintf("its nodes wrote more than %d files; pack them into archives", MaxJobArtifacts)
	}
	return ""
}
