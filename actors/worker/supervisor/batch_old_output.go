package supervisor

import (
	"fmt"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// keepOldOutput renames an output file that has the job's number before its first start: another
// cluster's job wrote it. The caller has the account's rights.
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
