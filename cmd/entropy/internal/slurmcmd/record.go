package slurmcmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// record is one line of a Slurm job listing. It represents either one job, or several members of an array that have not
// started.
type record struct {
	*entropy.Job
	state state
	run   *entropy.Attempt // the run that is shown; nil while the job waits
	name  string

	array   string // the array's number, or its ID if it has none; "" for other jobs
	indexes spans  // indexes of the members that the record represents
	folded  bool   // the record represents a set of members, as in 17_[2-9]
	single  bool   // the command line named this member, so it gets its own line
	step    bool   // the record is sacct's extra line for the job's script, as in 17.batch
}

func newRecord(j *entropy.Job) *record {
	r := &record{Job: j, state: stateOf(j), name: j.Spec.Name}
	if r.name == "" {
		r.name = jobcmd.WorkOf(&j.Spec)
	}
	for i := len(j.Attempts) - 1; i >= 0 && r.state != pending && r.run == nil; i-- {
		if j.Attempts[i].StartedAt != nil {
			r.run = &j.Attempts[i]
		}
	}
	if a := j.Spec.Array; a != nil {
		r.indexes = spans{{a.Index, a.Index}}
	}
	j.Spec.Env, j.Spec.Command = nil, nil // drop these large fields, because a list may have a million jobs
	return r
}

// id returns the job ID in Slurm's notation, such as 17, 17_3 or 17_[2-9%2].
func (r *record) id() string {
	switch {
	case r.array == "":
		return cli.JobRef(r.Job)
	case r.folded:
		return r.array + "_[" + r.taskID() + "]"
	}
	return r.array + "_" + r.taskID()
}

// rawID returns the job's own number. It returns the array's number instead if the record represents a set of members,
// or a member that has not been created yet.
func (r *record) rawID() string {
	if r.folded || r.array != "" && r.Number == 0 {
		return r.array
	}
	return cli.JobRef(r.Job)
}

// arrayID returns the array's number, or the job's own if it is not an array member.
func (r *record) arrayID() string { return cmp.Or(r.array, r.rawID()) }

// taskID returns the array index or indexes, such as 3 or 2-9%2. It returns N/A for a job that is not in an array.
func (r *record) taskID() string {
	switch {
	case r.array == "":
		return "N/A"
	case r.folded && r.Spec.Array.MaxRunning > 0:
		return r.indexes.String() + "%" + strconv.Itoa(r.Spec.Array.MaxRunning)
	}
	return r.indexes.String()
}

// isWholeID reports whether value starts with the full ID of a job that has no number. Such IDs must not be truncated.
func isWholeID(r *record, value string) bool {
	id, _, _ := strings.Cut(string(r.ID), ".")
	return r.Number == 0 && strings.HasPrefix(value, id)
}

// compareIDs orders jobs by submission, and members by index.
func compareIDs(a, b *record) int {
	if x, y := a.arrayID(), b.arrayID(); x != y {
		return compareNatural(x, y)
	} else if len(a.indexes) == 0 || len(b.indexes) == 0 {
		return 0
	}
	return cmp.Compare(a.indexes[0].first, b.indexes[0].first)
}

// batch returns the job's batch settings, which are empty unless it was submitted with sbatch.
func (r *record) batch() *entropy.Batch { return cmp.Or(r.Spec.Batch, &entropy.Batch{}) }

// person returns the name of the Entropy user who submitted the job, or "" for a shared token.
func (r *record) person() string {
	if name, ok := rights.User(r.Principal); ok {
		return name
	}
	return ""
}

func (r *record) user() string { return cmp.Or(r.batch().User, r.person(), r.TenantName()) }

// hosts returns the names of the workers that ran the displayed attempt, in rank order.
func (r *record) hosts() (names []string) {
	if r.run == nil {
		return nil
	} else if r.step { // the script runs on the first node
		return []string{r.batchHost()}
	}
	for i := range r.run.Members {
		names = append(names, string(r.run.Members[i].WorkerID))
	}
	if names == nil {
		return []string{string(r.run.WorkerID)}
	}
	return names
}

func (r *record) nodeList() string { return slurm.CompressHosts(r.hosts()) }

func (r *record) batchHost() string {
	if r.run == nil {
		return ""
	}
	return string(r.run.WorkerID)
}

func (r *record) excludedNodes() string {
	var names []string
	for _, w := range r.batch().Exclude {
		names = append(names, string(w))
	}
	return slurm.CompressHosts(names)
}

func (r *record) requestedNodes() string { return r.Spec.Require[jobs.LabelWorker] }

// features returns the labels that the job requires, other than its worker.
func (r *record) features() string {
	labels := maps.Clone(r.Spec.Require)
	delete(labels, jobs.LabelWorker)
	return strings.Join(featureNames(labels), "&")
}

// featureNames writes labels as features: NAME for NAME=yes, else NAME=VALUE.
func featureNames(labels map[string]string) (names []string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		names = append(names, strings.TrimSuffix(key+"="+labels[key], "=yes"))
	}
	return names
}

func (r *record) nodes() int64 {
	if r.Spec.Nodes == nil {
		return 1
	}
	return int64(cmp.Or(len(r.hosts()), r.Spec.Nodes.Most))
}

// held returns how much of a resource the job has, or asks for, on each node.
func (r *record) held(resource string) entropy.Amount {
	if r.run != nil && r.run.Resources[resource] > 0 {
		return r.run.Resources[resource]
	}
	return r.Spec.Resources[resource]
}

// variable returns the job's variable SLURM_<name> as an integer, or the given default if it is missing or not a number.
func (r *record) variable(name string, unset int64) int64 {
	if n, err := strconv.ParseInt(r.batch().Variables["SLURM_"+name], 10, 32); err == nil {
		return n
	}
	return unset
}

func (r *record) tasks() int64       { return r.variable("NTASKS", r.nodes()) }
func (r *record) cpusPerTask() int64 { return r.variable("CPUS_PER_TASK", 1) }
func (r *record) cpusPerNode() int64 { return max(1, count(r.held(entropy.ResourceCPU))) }
func (r *record) cpus() int64        { return r.cpusPerNode() * r.nodes() }

// memory returns the job's memory per node, in KiB.
func (r *record) memory() int64 { return mebibytes(r.held(jobs.ResourceMemory)) << 10 }

// gres returns the GPUs of one node, as gres:gpu:2.
func (r *record) gres() string {
	switch n := r.held(jobs.ResourceGPU); {
	case n == 0:
		return "N/A"
	case r.Spec.GPU != "":
		return "gres:gpu:" + r.Spec.GPU + ":" + n.String()
	default:
		return "gres:gpu:" + n.String()
	}
}

// tres returns the resources of all nodes, as in cpu=2,mem=1G,node=1,billing=2.
func (r *record) tres(unit string) []string {
	parts := []string{"cpu=" + decimal(r.cpus())}
	if kib := r.memory() * r.nodes(); kib > 0 {
		parts = append(parts, "mem="+size(kib, unit))
	}
	parts = append(parts, "node="+decimal(r.nodes()), "billing="+decimal(r.cpus()))
	if n := r.held(jobs.ResourceGPU); n > 0 {
		parts = append(parts, "gres/gpu="+(n*entropy.Amount(r.nodes())).String())
	}
	return parts
}

// priority returns the job's priority in Slurm's terms: a positive number, or 0 for a held job.
func (r *record) priority() int {
	if r.Held {
		return 0
	}
	return r.Priority() - jobs.MinPriority + 1
}

// eligible returns when the job became eligible to run, or zero while it is held or waits for dependencies.
func (r *record) eligible() time.Time {
	if r.state == pending && (r.Held || r.Blocked) {
		return time.Time{}
	}
	return *cmp.Or(r.EligibleAt, r.Spec.NotBefore, &r.CreatedAt)
}

// start returns when the run began; zero if there is none.
func (r *record) start() time.Time {
	if r.run == nil {
		return time.Time{}
	}
	return *r.run.StartedAt
}

// end returns when the job ended; zero if it has not.
func (r *record) end() time.Time { return timeOf(r.FinishedAt) }

// expectedStart is like start, but returns the --begin time of a job that is waiting for it.
func (r *record) expectedStart() time.Time {
	if r.State == entropy.Scheduled && !r.Blocked {
		return timeOf(r.Spec.NotBefore)
	}
	return r.start()
}

// expectedEnd is like end, but returns the time at which a running job will reach its limit.
func (r *record) expectedEnd() time.Time {
	if r.FinishedAt == nil && r.run != nil && r.Spec.RunTimeout > 0 {
		return r.start().Add(r.preparation() + r.Spec.RunTimeout.D())
	}
	return r.end()
}

// preparation returns how long a running job's download and setup took, which does not count toward its time limit.
func (r *record) preparation() time.Duration {
	if r.Activity == nil || r.run == nil || r.Activity.PreparedAt.IsZero() {
		return 0
	}
	return max(0, r.Activity.PreparedAt.Sub(r.start())).Truncate(time.Second)
}

func (r *record) elapsed(now time.Time) time.Duration {
	if r.run == nil {
		return 0
	}
	return accounting.Ran(r.run, *cmp.Or(r.FinishedAt, &now))
}

// waited returns the time from submission until the start, or until now.
func (r *record) waited(now time.Time) time.Duration {
	return max(0, cmp.Or(r.start(), r.end(), now).Sub(r.CreatedAt))
}

// limit formats the job's time limit with the given function.
func (r *record) limit(write func(time.Duration) string) string {
	if r.Spec.RunTimeout == 0 {
		return "UNLIMITED"
	}
	return write(r.Spec.RunTimeout.D())
}

// exit returns the exit code and signal of the job's first process.
func (r *record) exit() (code, signal int) {
	if r.FinishedAt == nil {
		return 0, 0
	}
	if r.run != nil {
		if signal = signalNumber(r.run.Signal); signal == 0 && r.run.ExitCode != nil {
			code = *r.run.ExitCode
		}
	}
	if r.state == failed && code == 0 && signal == 0 { // the job could not start, or its results were not saved
		code = 1
	}
	return code, signal
}

func (r *record) exitCode() string {
	code, signal := r.exit()
	return fmt.Sprintf("%d:%d", code, signal)
}

// restarts counts the earlier runs, as SLURM_RESTART_COUNT does.
func (s *session) restarts(ctx context.Context, r *record) int {
	j := r.Job
	if j.Attempt > len(j.Attempts) { // listings include only the last attempt
		if whole, err := s.service.Job(ctx, j.ID); err == nil {
			j = whole
		}
	}
	n, last := j.EndedRuns()
	if last != nil && r.run != nil && last.Number == r.run.Number {
		n--
	}
	return n
}

func (r *record) requeue() string {
	if r.Spec.Retry.NoRetry {
		return "0"
	}
	return "1"
}

func (r *record) workDir() string { return orNull(cmp.Or(r.batch().Dir.Path, r.Spec.Cwd)) }

func (r *record) stdout() string { return r.outputFile(r.batch().Output) }
func (r *record) stderr() string { return r.outputFile(cmp.Or(r.batch().Error, r.batch().Output)) }

// outputFile expands a Slurm file name pattern to a path.
func (r *record) outputFile(pattern string) string {
	if pattern == "" {
		return orNull("")
	}
	variables := map[string]string{"SLURM_JOB_ID": r.rawID(), slurm.ArrayJobID: cmp.Or(slurm.RetriedArray(&r.Spec), r.array),
		"SLURM_JOB_NAME": r.name, "SLURM_JOB_USER": r.user(),
		"SLURMD_NODENAME": cmp.Or(r.batchHost(), "%N"), "SLURM_NODEID": "0", "SLURM_PROCID": "0"}
	if r.array != "" && !r.folded {
		variables["SLURM_ARRAY_TASK_ID"] = r.taskID()
	}
	name := slurm.FileName(pattern, func(name string) string { return variables[name] })
	if path.IsAbs(name) {
		return name
	}
	return path.Join(r.batch().Dir.Path, name)
}
