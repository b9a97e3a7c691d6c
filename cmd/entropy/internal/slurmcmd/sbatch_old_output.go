package slurmcmd

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// warnOfOldOutput warns if an output file with the new job's number predates the submission. For an array it checks
// only the first member's file.
func (b *batchJob) warnOfOldOutput(submitted time.Time) {
	spec := b.sub.Spec.Batch
	v := map[string]string{"SLURM_JOB_ID": b.ref, "SLURM_JOB_NAME": b.sub.Spec.Name, "SLURM_JOB_USER": spec.User,
		"SLURM_ARRAY_TASK_ID": spec.Variables["SLURM_ARRAY_TASK_MIN"]}
	isOld := func(path string) bool {
		info, err := os.Lstat(path)
		return err == nil && info.Mode().IsRegular() && info.Size() > 0 && info.ModTime().Before(submitted)
	}
	for _, pattern := range slices.Compact([]string{spec.Output, spec.Error}) {
		name := slurm.FileName(pattern, func(name string) string { return v[name] })
		path := filepath.FromSlash(name)
		if !filepath.IsAbs(path) {
			path = filepath.Join(b.dir, path)
		}
		// Also check the name with OldSuffix, because the job may already have started and renamed the old file.
		if !spec.Append && slurm.NamesOneJob(pattern, b.sub.Array != nil) && (isOld(path) || isOld(path+slurm.OldSuffix)) {
			b.a.Notef("warning: %s is from an earlier job of the same number, and gets the suffix %s when this one starts; "+
				"an admin can skip the old numbers, as in: entropy policy set --next-job-number 500000", cli.Printable(name), slurm.OldSuffix)
		}
	}
}
