package jobs

import (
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
