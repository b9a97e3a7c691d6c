package jobs

import (
	"slices"
	"strings"
)

// A batch job that runs in a copy of the submitter's directory starts with the changes of the dependencies whose Into has
// resultsPrefix. The dependency ownResults stands for its own earlier attempts.
const (
	resultsPrefix = ".slurm-"
	ownResults    = resultsPrefix + "job-own"
)

// shipped reports whether the job may run in a copy of the submitter's directory.
func (s *JobSpec) shipped() bool { return s.Batch != nil && s.Project != nil }

// assignedDependencies returns the dependencies to send to the job's worker. A batch job that runs in a copy of the
// submitter's directory needs its earlier files when it runs again. It therefore gets a dependency on itself, which
// makes the worker ask for them.
func (j *Job) assignedDependencies() []Dependency {
	asks := slices.ContainsFunc(j.Spec.After, func(d Dependency) bool { return strings.HasPrefix(d.Into, resultsPrefix) })
	if runs, _ := j.EndedRuns(); asks || !j.Spec.shipped() || runs == 0 && j.Spec.RetryOf == "" {
		return j.Spec.After
	}
	return append(slices.Clip(j.Spec.After), Dependency{Job: j.ID, On: OnEnd, Into: ownResults})
}

// hasDirectory reports whether j.Attempts[i] is the last attempt that saved the job's copy of the submitter's
// directory. Up to release 0.6.0, a batch job saved it as artifacts, with a .slurm-state file.
func (j *Job) hasDirectory(i int) bool {
	saved := func(t Attempt) bool {
		d := t.delivery(t.AssignmentID)
		return d != nil && d.Changes != nil && !d.Recovered ||
			j.Spec.Batch != nil && slices.ContainsFunc(t.Artifacts, func(a Artifact) bool { return a.Name == ".slurm-state/"+string(t.AssignmentID) })
	}
	return (j.Spec.shipped() || j.Spec.Here != nil) && saved(j.Attempts[i]) && !slices.ContainsFunc(j.Attempts[i+1:], saved)
}

// unsavedMembers explains why the files of some nodes are missing from a multi-node attempt, or returns "". It applies
// only to batch jobs that ran in a copy of the submitter's directory.
func (j *Job) unsavedMembers(t *Attempt) string {
	saved := func(m JobMember) bool { return len(m.Artifacts) > 0 || t.delivery(m.AssignmentID) != nil }
	if !j.Spec.shipped() || !slices.ContainsFunc(t.Members, saved) {
		return ""
	}
	for rank, m := range t.Members {
		if m.End == EndLost || m.Reason == ReasonArtifact || m.Reason != ReasonMember && m.End != EndSucceeded && !saved(m) {
			return "the files of a node were not saved: " + t.describeMemberEnd(rank)
		}
	}
	return ""
}
