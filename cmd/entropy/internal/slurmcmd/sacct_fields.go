package slurmcmd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ofJob wraps a column's value function so that the column is empty on the batch step's line, the extra line (17.batch)
// that sacct prints for a job's script.
func ofJob(value func(*record) string) func(*record) string {
	return func(r *record) string {
		if r.step {
			return ""
		}
		return value(r)
	}
}

// ofStep wraps a usage measurement so that it appears only on the batch step's line.
func ofStep(value func(*record) string) func(*record) string {
	return func(r *record) string {
		if !r.step || r.run.Usage == nil {
			return ""
		}
		return value(r)
	}
}

// withStep wraps id to append ".batch" on the batch step's line.
func withStep(id func(*record) string) func(*record) string {
	return func(r *record) string {
		if r.step {
			return id(r) + ".batch"
		}
		return id(r)
	}
}

// accountedState returns the state that sacct shows for a job or its batch step. As in Slurm, the step is shown as
// canceled if the scheduler stopped the job, for example at its time limit.
func accountedState(r *record) string {
	if r.step && slices.Contains([]state{timedOut, nodeFailed, deadline, requeued}, r.state) {
		return canceled.name
	}
	return r.state.name
}

// accountedExit returns the CODE:SIGNAL value that sacct shows for a job or its batch step. If the scheduler stopped
// the job, the signal appears only on the step's line.
func accountedExit(r *record) string {
	switch {
	case r.state == outOfMemory:
		return "0:125"
	case r.step, r.state == failed:
		return r.exitCode()
	}
	return "0:0"
}

// fields returns the fields of sacct. Their order matters, because an abbreviated name selects the first field that it matches.
func (o *sacct) fields(ctx context.Context, s *session) fields[*record] {
	return slices.Concat(fields[*record]{
		{header: "JobID", width: -12, value: withStep((*record).id)},
		{header: "JobIDRaw", width: -12, value: withStep((*record).rawID)},
		{header: "JobName", width: 10, value: func(r *record) string {
			if r.step {
				return "batch"
			}
			return r.name
		}},
		{header: "State", width: 10, value: accountedState},
		{header: "ExitCode", width: 8, value: accountedExit},
		{header: "DerivedExitCode", width: 15, value: ofJob(fixed[*record]("0:0"))},
		{header: "Reason", width: 22, value: ofJob(func(r *record) string { return s.reason(ctx, r) })},
		{header: "Partition", width: 10, value: ofJob((*record).QueueName)},
		{header: "Account", width: 10, value: (*record).TenantName},
		{header: "Cluster", width: 10, value: fixed[*record](clusterName)},
		{header: "User", width: 9, value: ofJob((*record).user)},
		{header: "UID", width: 6, value: ofJob(func(r *record) string { return accountOf(r.user()).uid })},
		{header: "Group", width: 9, value: ofJob(func(r *record) string { return accountOf(r.user()).group })},
		{header: "GID", width: 6, value: ofJob(func(r *record) string { return accountOf(r.user()).gid })},
		{header: "Comment", width: 14, value: ofJob(func(r *record) string { return r.batch().Comment })},
		{header: "Constraints", width: 19, value: ofJob((*record).features)},
		{header: "Priority", width: 10, value: ofJob(func(r *record) string { return decimal(r.priority()) })},
		{header: "WorkDir", width: 20, value: ofJob((*record).workDir)},
	}, sacctTimes(s.Now()), o.resources(), unrecorded())
}

func sacctTimes(now time.Time) fields[*record] {
	elapsed := func(r *record) time.Duration { return r.elapsed(now).Truncate(time.Second) }
	reserved := func(r *record) time.Duration { return elapsed(r) * time.Duration(r.cpus()) }
	queued := func(r *record) time.Duration { // time spent waiting since the job became eligible
		if r.eligible().IsZero() {
			return 0
		}
		return max(0, cmp.Or(r.start(), r.end(), now).Sub(r.eligible())).Truncate(time.Second)
	}
	used := func(part func(*jobs.Usage) entropy.Duration) func(*record) string {
		return func(r *record) string {
			if r.run == nil {
				return cpuDuration(0)
			}
			if r.run.Usage == nil || totalCPU(r) == "" {
				return ""
			}
			return cpuDuration(part(r.run.Usage).D())
		}
	}
	return fields[*record]{
		{header: "Submit", width: 19, value: func(r *record) string { return stamp(r.CreatedAt, "") }},
		{header: "Elapsed", width: 10, value: func(r *record) string { return longDuration(elapsed(r)) }},
		{header: "ElapsedRaw", width: 10, value: func(r *record) string { return seconds(elapsed(r)) }},
		{header: "Eligible", width: 19, value: func(r *record) string { return stamp(r.eligible(), "Unknown") }},
		{header: "Start", width: 19, value: func(r *record) string { return stamp(cmp.Or(r.start(), r.end()), "Unknown") }},
		{header: "End", width: 19, value: func(r *record) string { return stamp(r.end(), "Unknown") }},
		{header: "Reserved", names: "Reserved Planned", width: 10, value: ofJob(func(r *record) string { return longDuration(queued(r)) })},
		{header: "ResvCPU", width: 10, value: ofJob(func(r *record) string { return longDuration(queued(r) * time.Duration(r.cpus())) })},
		{header: "ResvCPURAW", width: 10, value: ofJob(func(r *record) string { return seconds(queued(r) * time.Duration(r.cpus())) })},
		{header: "Suspended", width: 10, value: fixed[*record](longDuration(0))},
		{header: "Timelimit", width: 10, value: ofJob(func(r *record) string { return r.limit(longDuration) })},
		{header: "TimelimitRaw", width: 12, value: ofJob(func(r *record) string {
			return r.limit(func(d time.Duration) string { return decimal(int64((d + time.Minute - 1) / time.Minute)) })
		})},
		{header: "CPUTime", width: 10, value: func(r *record) string { return longDuration(reserved(r)) }},
		{header: "CPUTimeRAW", width: 10, value: func(r *record) string { return seconds(reserved(r)) }},
		{header: "TotalCPU", width: 10, value: totalCPU},
		{header: "UserCPU", width: 10, value: used(func(u *jobs.Usage) entropy.Duration { return u.UserCPU })},
		{header: "SystemCPU", width: 10, value: used(func(u *jobs.Usage) entropy.Duration { return u.SystemCPU })},
	}
}

func (o *sacct) resources() fields[*record] {
	unit := func(exact string) string {
		if o.exact {
			return cmp.Or(o.unit, exact)
		}
		return o.unit
	}
	cpus := func(r *record) string { return decimal(r.cpus()) }
	nodes := func(r *record) string { return decimal(r.nodes()) }
	tres := func(r *record) string { return strings.Join(slices.Sorted(slices.Values(r.tres(unit("M")))), ",") }
	rss := ofStep(func(r *record) string {
		if peak := peakRSS(r.run); peak > 0 {
			return size(peak>>10, unit("K"))
		}
		return ""
	})
	return append(fields[*record]{
		{header: "NodeList", width: 15, value: func(r *record) string { return cmp.Or(r.nodeList(), "None assigned") }},
		{header: "AllocCPUS", width: 10, value: cpus},
		{header: "NCPUS", width: 10, value: cpus},
		{header: "ReqCPUS", width: 8, value: cpus},
		{header: "AllocNodes", width: 10, value: func(r *record) string { return decimal(len(r.hosts())) }},
		{header: "NNodes", width: 8, value: nodes},
		{header: "ReqNodes", width: 8, value: nodes},
		{header: "NTasks", width: 8, value: func(r *record) string { return map[bool]string{true: "1"}[r.step] }},
		{header: "ReqMem", width: 10, value: ofJob(func(r *record) string { return size(r.memory()*r.nodes(), unit("M")) })},
		{header: "ReqTRES", width: 10, value: ofJob(tres)},
		{header: "AllocTRES", width: 10, value: func(r *record) string {
			if r.run == nil {
				return ""
			}
			return tres(r)
		}},
		{header: "MaxRSS", width: 10, value: rss},
		{header: "AveRSS", width: 10, value: rss}, // the batch step has one task
		{header: "MaxRSSNode", width: 10, value: ofStep((*record).batchHost)},
		{header: "MaxRSSTask", width: 10, value: ofStep(fixed[*record]("0"))},
		{header: "AveCPU", width: 10, value: ofStep(func(r *record) string {
			if d := r.used().CPUTime; d != nil {
				return longDuration(d.D())
			}
			return ""
		})},
	}, sampledFields(unit("K"))...)
}

// unrecorded returns the sacct fields for which Entropy has no data. They are always empty, as they are on a Slurm
// cluster that does not collect them.
func unrecorded() (empty fields[*record]) {
	for name := range strings.FieldsSeq(`AdminComment AssocID AveCPUFreq AvePages AveVMSize BlockID
		ConsumedEnergy ConsumedEnergyRaw Container DBIndex Flags Layout MaxDiskReadNode MaxDiskReadTask MaxDiskWriteNode
		MaxDiskWriteTask MaxPages MaxPagesNode MaxPagesTask MaxVMSize MaxVMSizeNode MaxVMSizeTask McsLabel MinCPU MinCPUNode MinCPUTask QOS QOSRAW
		ReqCPUFreq ReqCPUFreqGov ReqCPUFreqMax ReqCPUFreqMin Reservation ReservationId SubmitLine SystemComment TRESUsageInAve TRESUsageInMax
		TRESUsageInMaxNode TRESUsageInMaxTask TRESUsageInMin TRESUsageInMinNode TRESUsageInMinTask TRESUsageOutAve TRESUsageOutMax
		TRESUsageOutMaxNode TRESUsageOutMaxTask TRESUsageOutMin TRESUsageOutMinNode TRESUsageOutMinTask TRESUsageOutTot WCKey WCKeyID`) {
		empty = append(empty, field[*record]{header: name, width: max(10, len(name)), value: fixed[*record]("")})
	}
	return empty
}
