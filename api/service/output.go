package service

import (
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// OutputQuery selects an [OutputPage]. Attempt and Member are as in [LogQuery].
type OutputQuery struct {
	Stream  string // "stdout", "stderr", or "" for both
	Attempt int
	Member  int
	Tail    int64  // read only so many bytes from the end of each stream; 0 reads from the start
	OmitEnv bool   // omit the members' environment variables
	Cursor  string // Next from the previous page
}

// OutputPage has the output of a job, or of some members of an array.
type OutputPage struct {
	Job     *jobs.Job `json:"job"`            // the job or array
	Outputs []Output  `json:"outputs"`        // the job, or the latest runs of the members in order
	Next    string    `json:"next,omitempty"` // "" on the last page
}

// Output is a job with the first chunks of its streams. Unless the last chunk is empty or has EOF, read the rest with a [LogQuery].
type Output struct {
	Job    *jobs.Job  `json:"job"`
	Stdout []LogChunk `json:"stdout,omitempty"`
	Stderr []LogChunk `json:"stderr,omitempty"`
	Notes  []string   `json:"notes,omitempty"` // the notes of its explanation, while it is on a worker
}

// CheckWhole returns CodeConflict if c, the response to q, shows that output is missing: it was longer than the limit,
// the worker could not write it, or retention has removed it.
func (c *LogChunk) CheckWhole(q LogQuery) error {
	switch {
	case c.Pruned:
		return core.Errorf(core.CodeConflict, "the output of job %s was pruned under the retention rules", q.JobID)
	case c.Cut:
		return core.Errorf(core.CodeConflict, "the %s of job %s is not complete: part of it was cut or lost, or is still being uploaded", q.Stream, q.JobID)
	}
	return nil
}
