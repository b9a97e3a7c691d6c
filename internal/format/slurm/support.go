package slurm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// CheckStep rejects unsupported srun options that cannot be ignored without changing the tasks' behavior. job is the
// number of the job that srun runs in, or "".
func (o Options) CheckStep(job string, tasks int) error {
	if mpi := o["mpi"]; mpi != "" && mpi != "none" && tasks > 1 {
		return fmt.Errorf("--mpi=%s is not supported: start MPI programs with mpirun", mpi)
	}
	for name := range strings.FieldsSeq("bcast container epilog het-group multi-prog pack-group prolog task-epilog task-prolog") {
		if o.Has(name) {
			return fmt.Errorf("--%s is not supported", name)
		}
	}
	if id := o["jobid"]; id != "" && id != job {
		return errors.New("--jobid is not supported: srun starts tasks only in the job that it runs in")
	}
	return nil
}

// Caveats returns a warning for each option that is supported, but not with the given value.
func (o Options) Caveats() (warnings []string) {
	for _, c := range []struct{ name, supported, instead string }{
		{"cpu-bind", "no none q quiet", "tasks are not bound to CPUs"},
		{"distribution", "* block cyclic nopack", "tasks go to nodes in blocks or cyclically, and are not bound to CPUs"},
		{"propagate", "stack none", "only the stack limit is propagated"},
	} {
		unsupported := func(word string) bool { return !slices.Contains(strings.Fields(c.supported), word) }
		if o.Has(c.name) && slices.ContainsFunc(strings.Split(strings.ToLower(o[c.name]), ","), unsupported) {
			warnings = append(warnings, fmt.Sprintf("--%.80s is not supported; %s", strings.TrimSuffix(c.name+"="+o[c.name], "="), c.instead))
		}
	}
	if strings.HasSuffix(o["gpu-bind"], "closest") {
		warnings = append(warnings, "--gpu-bind=closest is not supported; each task sees all GPUs of its step, unless you use --gpu-bind=single:1")
	}
	total, _ := Options{"gpus": o["gpus"]}.Shape() // --gpus may be unset
	if s, err := o.Shape(); err == nil && total.GPUs > 0 && total.GPUs%s.Nodes != 0 {
		warnings = append(warnings, fmt.Sprintf("--gpus=%.80s is rounded up to %d, because each of the %d nodes gets the same number",
			o["gpus"], s.GPUs*s.Nodes, s.Nodes))
	}
	return warnings
}

// PropagatesStack reports whether the job gets the submitter's stack limit.
func (o Options) PropagatesStack() bool {
	return slices.ContainsFunc(strings.Split(strings.ToUpper(o["propagate"]), ","), func(s string) bool { return s == "" || s == "ALL" || s == "STACK" })
}
