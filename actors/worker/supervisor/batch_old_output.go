package supervisor

import (
	"fmt"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// keepOldOutput renames an existing output file so that it is not overwritten. It does so only on the job's first
// start, and only if the file's name contains the job's number. Such a file must come from a job with the same number
// on another cluster. Call it with the job's permissions.
func (r *run) keepOldOutput(pattern string, log io.Writer) error {
	a, name := &r.item.Assignment, r.batchFileName(pattern)
	if a.Restarts > 0 || a.Spec.Batch.Append || !slurm.NamesOneJob(pattern, a.Spec.Array != nil) {
		return nil
	}
	note, err := slurm.KeepOld(name)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "%v", err)
	}
	if note != "" {
		fmt.Fprintf(log, "[entropy: %s]\n", note)
	}
	return nil
}
