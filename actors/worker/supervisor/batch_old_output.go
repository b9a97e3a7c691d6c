package supervisor

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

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
	if info, err := os.Lstat(name); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil //nolint:nilerr // opening the file reports it
	}
	kept := name
	for err := error(nil); err == nil; _, err = os.Lstat(kept) {
		kept += slurm.OldSuffix
	}
	if err := os.Rename(name, kept); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "the job's output would overwrite that of an earlier job of the same number: %v", err)
	}
	fmt.Fprintf(log, "[entropy: %s was from an earlier job of the same number, and is now %s]\n", filepath.Base(name), filepath.Base(kept))
	return nil
}
