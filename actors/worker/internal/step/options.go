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

// obeyedOptions have an effect on a step, or ask for what every step does.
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

func warnf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "srun: warning: "+format+"\n", args...)
}

// warnOfOptions names what srun's command line asks for in vain.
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

// limits are the times after which srun ends its tasks. 0 means never.
type limits struct {
	step time.Duration // from their start
	wait time.Duration // from the exit of the first
}

func parseLimits(o slurm.Options) (limits, error) {
	seconds, err := strconv.ParseUint(cmp.Or(o["wait"], "0"), 10, 31)
	if err != nil {
		return limits{}, fmt.Errorf("invalid --wait %.80q: write a number of seconds", o["wait"])
	}
	step, err := slurm.ParseLimit(cmp.Or(o["time"], "0"))
	return limits{step, time.Duration(seconds) * time.Second}, err
}
