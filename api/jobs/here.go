package jobs

import (
	"cmp"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Here makes a job run in the submitter's directory on a worker that shares it. On any other worker, the job runs in
// its project, which is a copy of that directory.
type Here struct {
	Dir     Directory       `json:"dir"`
	Parents string          `json:"parents,omitempty"` // identifies Dir's ancestors, so that Dir may be deleted and created again
	Copy    bool            `json:"copy,omitempty"`    // run in the project even on a worker that shares Dir
	Exclude []core.WorkerID `json:"exclude,omitempty"` // workers that must not run the job

	// SetupForCopy skips the job's setup if the job runs in Dir, where the submitter's own environment works.
	SetupForCopy bool `json:"setup_for_copy,omitempty"`
	// Declined identifies files of dependencies that the submitter has fetched and then changed or deleted, so that the
	// job does not inherit them. The format is internal.
	Declined string `json:"declined,omitempty"`
}

// ChangeDirectory is the shell script with which the command of a job begins if it starts below [Here.Dir]. Workers of any
// release can run it. Unlike env -C, the shell exists everywhere, and it updates PWD.
const ChangeDirectory = `cd "./$0" && exec "$@"`

// Subdirectory returns the directory below [Here.Dir] in which the command starts, or "".
func (s *JobSpec) Subdirectory() string {
	if c := s.Command; len(c) > 4 && (c[0] == "sh" || c[0] == "bash") && c[1] == "-c" && c[2] == ChangeDirectory {
		return c[3]
	}
	return ""
}

// SubmittedDir returns the directory in which the job was submitted to start, followed by a slash. It returns "" for a job
// that gets a scratch directory. Edits do not change it.
func (j *Job) SubmittedDir() string {
	switch s := cmp.Or(j.Submitted, &j.Spec); {
	case s.Here != nil && s.Subdirectory() != "":
		return s.Here.Dir.Path + "/" + s.Subdirectory() + "/"
	case s.Here != nil:
		return s.Here.Dir.Path + "/"
	case s.Batch != nil:
		return s.Batch.Dir.Path + "/"
	case s.Cwd != "":
		return s.Cwd + "/"
	}
	return ""
}

func (s *JobSpec) validateHere(bad plain.Report) {
	h := s.Here
	if h == nil {
		return
	}
	if err := h.Dir.Validate(); err != nil {
		bad("here: %w", err)
	}
	switch {
	case s.Handler != "" || s.Cwd != "" || s.Batch != nil:
		bad("here cannot be combined with handler, cwd or batch")
	case h.Copy && s.Project == nil:
		bad("here.copy needs a project")
	case !batchText(h.Parents) || !batchText(h.Declined) || len(h.Exclude) > maxBatchExcluded:
		bad("here allows at most %d bytes of parents and of declined, and %d excluded workers", maxBatchText, maxBatchExcluded)
	}
	for _, w := range h.Exclude {
		s.validateID(bad, "excluded worker", string(w))
	}
}

// wouldStartOver reports whether a job with [Here] has reached its time limit without a checkpoint. Another attempt
// would overwrite its results, and reach the limit again.
func (c *Complete) wouldStartOver(j *Job) bool {
	return j.Spec.Here != nil && c.Reason == ReasonTimeout && len(j.Checkpoints) == 0
}
