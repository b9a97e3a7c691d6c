package service

import "github.com/entropy-fabric/entropy/api/core"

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
