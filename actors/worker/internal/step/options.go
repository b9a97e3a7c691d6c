package step

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// obeyedOptions lists the srun options that are implemented, or that request the default behavior.
var obeyedOptions = strings.Fields(`chdir cpu-bind cpus-per-task distribution error exact exclude exclusive export gpu-bind gpus gpus-per-node
	gpus-per-socket gpus-per-task gres input job-name jobid kill-on-bad-exit label mpi nodelist nodes ntasks ntasks-per-gpu ntasks-per-node
	open-mode output overcommit overlap preserve-env pty quiet relative test-only time unbuffered wait`)

// inheritedOptions returns the options that environment variables set, as in Slurm.
func inheritedOptions() slurm.Options {
	o := slurm.Options{}
	for option, name := range map[string]string{"cpus-per-task": "SRUN_CPUS_PER_TASK", "distribution": "SLURM_DISTRIBUTION", "export": "SRUN_EXPORT_ENV",
		"kill-on-bad-exit": "SLURM_KILL_BAD_EXIT", "label": "SLURM_LABELIO",
		"mpi": "SLURM_MPI_TYPE", "overlap": "SLURM_OVERLAP", "unbuffered": "SLURM_UNBUFFEREDIO", "wait": "SLURM_WAIT"} {
		if value := os.Getenv(name); value != "" && value != "0" {
			o[option] = value
		}
	}
	return o
}

// ignoredVariables lists the environment variables that Slurm's srun reads but this srun ignores, so that users can be
// warned. It omits those that sbatch sets to describe the job.
const ignoredVariables = `SLURM_ACCTG_FREQ SLURM_BCAST SLURM_COMPRESS SLURM_CONSTRAINT SLURM_CONTAINER SLURM_CORE_SPEC SLURM_CPU_BIND
	SLURM_CPU_FREQ_REQ SLURM_DISABLE_STATUS SLURM_DIST_PLANESIZE SLURM_EPILOG SLURM_EXIT_ERROR SLURM_EXIT_IMMEDIATE SLURM_GPU_FREQ SLURM_GRES
	SLURM_GRES_FLAGS SLURM_HINT SLURM_HOSTFILE SLURM_IMMEDIATE SLURM_MEM_BIND SLURM_NETWORK SLURM_NO_KILL SLURM_PROFILE SLURM_PROLOG
	SLURM_REMOTE_CWD SLURM_RESV_PORTS SLURM_SEND_LIBS SLURM_SIGNAL SLURM_SRUN_MULTI SLURM_STDERRMODE SLURM_STDINMODE SLURM_STDOUTMODE
	SLURM_STEP_GRES SLURM_TASK_EPILOG SLURM_TASK_PROLOG SLURM_THREAD_SPEC SLURM_TIMELIMIT SLURM_UMASK SLURM_WHOLE SLURM_WORKING_DIR
	SRUN_CONTAINER SRUN_ERROR SRUN_INPUT SRUN_OUTPUT`

func warnOfVariables() {
	for name := range strings.FieldsSeq(ignoredVariables) {
		if value := os.Getenv(name); value != "" && (name != "SLURM_CPU_BIND" || value != "none") {
			warnf("the environment variable %s is ignored", name)
		}
	}
}

func warnf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "srun: warning: "+format+"\n", args...)
}

// warnOfOptions warns about the srun options that are ignored.
func warnOfOptions(o slurm.Options, command []string) {
	for _, name := range o.Names() {
		switch {
		case slices.Contains(obeyedOptions, name), name == "mem" && o[name] == "0", name == "propagate" && o.PropagatesStack():
		case name == "mem" || strings.HasPrefix(name, "mem-per-"):
			warnf("--%s is ignored; all steps share the job's memory", name)
		default:
			warnf("--%s is ignored inside a job", name)
		}
	}
	if s, err := o.Shape(); err == nil && len(s.Resources) > 0 {
		warnf("--gres is ignored except for GPUs; all steps share the job's other resources")
	}
	for _, caveat := range o.Caveats() {
		warnf("%s", caveat)
	}
	if slices.Contains(command, ":") {
		warnf(`heterogeneous steps are not supported; ":" and the words after it are arguments of %s`, command[0])
	}
}

// limits holds the conditions under which srun stops its tasks. A zero value disables one.
type limits struct {
	step time.Duration   // measured from the start of the tasks
	wait time.Duration   // measured from the exit of the first task
	mpi  <-chan struct{} // a task has called MPI_Init
}

func parseLimits(o slurm.Options) (limits, error) {
	seconds, err := strconv.ParseUint(cmp.Or(o["wait"], "0"), 10, 31)
	if err != nil {
		return limits{}, fmt.Errorf("invalid --wait %.80q: write a number of seconds", o["wait"])
	}
	step, err := slurm.ParseLimit(cmp.Or(o["time"], "0"))
	return limits{step: step, wait: time.Duration(seconds) * time.Second}, err
}
