package batch

import (
	"errors"
	"fmt"
	"os"
)

type variable struct{ name, value string }

// mpiWithoutSlurm keeps mpirun from using Slurm's libraries and daemons when it sees the SLURM_ variables.
var mpiWithoutSlurm = []variable{{"OMPI_MCA_ras", "^slurm"}, {"OMPI_MCA_plm", "^slurm"},
	{"PRTE_MCA_ras", "^slurm"}, {"PRTE_MCA_plm", "^slurm"}, {"HYDRA_RMK", "user"}}

// writeLocalHostFiles tells mpirun how many tasks a batch job with one node has.
func (j *Job) writeLocalHostFiles() error {
	a := j.Assignment
	if len(a.Places) > 0 {
		return nil
	}
	return errors.Join(os.WriteFile(j.OpenMPIHosts, fmt.Appendf(nil, "localhost slots=%d\n", Tasks(a.Spec.Batch, 0)), 0o644),
		os.WriteFile(j.MPICHHosts, fmt.Appendf(nil, "localhost:%d\n", Tasks(a.Spec.Batch, 0)), 0o644))
}

// mpiVariables returns the settings of mpirun for a batch job. For a multi-node job, the supervisor adds further settings.
func (j *Job) mpiVariables() []variable {
	if len(j.Assignment.Places) > 0 {
		return mpiWithoutSlurm
	}
	hosts := j.OpenMPIHosts
	return append([]variable{{"OMPI_MCA_orte_default_hostfile", hosts}, {"PRTE_MCA_prte_default_hostfile", hosts},
		{"OMPI_MCA_hwloc_base_binding_policy", "none"}, {"PRTE_MCA_hwloc_default_binding_policy", "none"},
		{"HYDRA_HOST_FILE", j.MPICHHosts}}, mpiWithoutSlurm...)
}
