package admission

import (
	"time"

	"github.com/entropy-fabric/entropy"
)

// checkStrippedBatch rejects a copy of an sbatch job that was made by "entropy clone" from a release without sbatch.
// Such a client drops the fields that it does not know, so the script would run in an empty directory and keep no
// files. The copy is recognized by the script name and the defaults that sbatch sets.
func checkStrippedBatch(spec *entropy.JobSpec) error {
	if spec.Batch != nil || spec.Project != nil || spec.Cwd != "" || len(spec.Command) == 0 || spec.Command[0] != "./slurm_script" ||
		spec.Retry.MaxAttempts != 1 && spec.Grace.D() != 30*time.Second || len(spec.Artifacts) > 0 {
		return nil
	}
	return entropy.Errorf(entropy.CodeInvalid, "this is a copy of an sbatch job without its directory, as an earlier release of entropy clone makes it; "+
		"its files would be lost").WithHint("upgrade entropy, or use entropy retry; if it is no clone, give slurm_script another name")
}
