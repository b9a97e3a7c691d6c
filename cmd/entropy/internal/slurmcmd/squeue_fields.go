package slurmcmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os/user"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

func squeueFields(ctx context.Context, s *session) fields[*record] {
	reason := func(r *record) string { return s.reason(ctx, r) }
	priority := orderBy((*record).priority)
	return append(fields[*record]{
		{letter: "i", names: "JobArrayID", header: "JOBID", value: (*record).id, order: compareIDs},
		{letter: "A", names: "JobID", header: "JOBID", value: (*record).rawID},
		{letter: "F", names: "ArrayJobID", header: "ARRAY_JOB_ID", value: (*record).arrayID},
		{letter: "K", names: "ArrayTaskID", header: "ARRAY_TASK_ID", value: (*record).taskID},
		{letter: "j", names: "Name", header: "NAME", value: func(r *record) string { return r.name }},
		{letter: "P", names: "Partition", header: "PARTITION", value: (*record).QueueName},
		{letter: "a", names: "Account", header: "ACCOUNT", value: (*record).TenantName},
		{letter: "u", names: "UserName", header: "USER", value: (*record).user},
		{letter: "U", names: "UserID", header: "UID", value: func(r *record) string { return accountOf(r.user()).uid }},
		{letter: "g", names: "GroupName", header: "GROUP", value: func(r *record) string { return accountOf(r.user()).group }},
		{letter: "G", names: "GroupID", header: "GROUP", value: func(r *record) string { return accountOf(r.user()).gid }},
		{letter: "t", names: "StateCompact", header: "ST", value: func(r *record) string { return r.state.code }},
		{letter: "T", names: "State", header: "STATE", value: func(r *record) string { return r.state.name }},
		{letter: "r", names: "Reason", header: "REASON", value: reason},
		{letter: "R", names: "ReasonList", header: "NODELIST(REASON)", value: func(r *record) string {
			if r.state == pending || endReasons[r.state] != "" {
				return "(" + reason(r) + ")"
			}
			return r.nodeList()
		}},
		{letter: "E", names: "Dependency", header: "DEPENDENCY", value: func(r *record) string { return s.dependency(ctx, r) }},
		{letter: "k", names: "Comment", header: "COMMENT", value: func(r *record) string { return orNull(r.batch().Comment) }},
		{letter: "o", names: "Command", header: "COMMAND", value: func(r *record) string { return orNull(r.batch().Script) }},
		{letter: "Z", names: "WorkDir", header: "WORK_DIR", value: (*record).workDir},
		{letter: "Q", names: "PriorityLong", header: "PRIORITY", value: func(r *record) string { return decimal(r.priority()) }, order: priority},
		{letter: "p", names: "Priority", header: "PRIORITY", order: priority, value: func(r *record) string {
			return fmt.Sprintf("%.14f", float64(r.priority())/(jobs.MaxPriority-jobs.MinPriority+1))
		}},
		{letter: "y", names: "Nice", header: "NICE", value: func(r *record) string { return decimal(-r.Priority()) },
			order: orderBy(func(r *record) int { return -r.Priority() })},
		{names: "StdOut", header: "STDOUT", value: (*record).stdout},
		{names: "StdErr", header: "STDERR", value: (*record).stderr},
		{names: "Requeue", header: "REQUEUE", value: (*record).requeue},
		{names: "RestartCnt", header: "RESTART_COUNT", value: func(r *record) string { return decimal(s.restarts(ctx, r)) }},
		{names: "exit_code", header: "EXIT_CODE", value: func(r *record) string {
			code, signal := r.exit()
			return decimal(code<<8 | signal) // encoded like a wait(2) status
		}},
	}, slices.Concat(squeueTimes(s.Now), squeueResources, squeueConstants)...)
}

func squeueTimes(now func() time.Time) fields[*record] {
	moment := func(letter, name, header string, of func(*record) time.Time) field[*record] {
		return field[*record]{letter: letter, names: name, header: header, value: func(r *record) string { return stamp(of(r), "N/A") }}
	}
	elapsed := func(r *record) time.Duration { return r.elapsed(now()).Truncate(time.Second) }
	used := func(r *record) time.Duration { return elapsed(r) - r.preparation() }
	limit := func(r *record) time.Duration { return cmp.Or(r.Spec.RunTimeout.D(), math.MaxInt64) }
	return fields[*record]{
		{letter: "M", names: "TimeUsed", header: "TIME", uncut: true, value: func(r *record) string { return shortDuration(elapsed(r)) }, order: orderBy(elapsed)},
		{letter: "l", names: "TimeLimit", header: "TIME_LIMIT", uncut: true, value: func(r *record) string { return r.limit(shortDuration) }, order: orderBy(limit)},
		{letter: "L", names: "TimeLeft", header: "TIME_LEFT", uncut: true,
			order: orderBy(func(r *record) time.Duration { return limit(r) - used(r) }), value: func(r *record) string {
				return r.limit(func(d time.Duration) string { return shortDuration(d - used(r)) })
			}},
		moment("V", "SubmitTime", "SUBMIT_TIME", func(r *record) time.Time { return r.CreatedAt }),
		moment("S", "StartTime", "START_TIME", (*record).expectedStart),
		moment("", "EligibleTime", "ELIGIBLE_TIME", (*record).eligible),
		moment("", "Deadline", "DEADLINE", func(r *record) time.Time { return timeOf(r.Spec.NotAfter) }),
		{letter: "e", names: "EndTime", header: "END_TIME", value: func(r *record) string {
			if r.run != nil {
				return stamp(r.expectedEnd(), "NONE")
			}
			return stamp(r.end(), "N/A")
		}},
		{names: "PendingTime", header: "PENDING_TIME", value: func(r *record) string { return seconds(r.waited(now())) }},
	}
}

var squeueResources = fields[*record]{
	{letter: "N", names: "NodeList", header: "NODELIST", value: (*record).nodeList},
	{letter: "B", names: "BatchHost", header: "EXEC_HOST", value: func(r *record) string { return cmp.Or(r.batchHost(), "n/a") }},
	{letter: "n", names: "ReqNodes", header: "REQ_NODES", value: (*record).requestedNodes},
	{letter: "x", names: "ExcNodes", header: "EXC_NODES", value: (*record).excludedNodes},
	{letter: "f", names: "Feature", header: "FEATURES", value: func(r *record) string { return orNull(r.features()) }},
	{letter: "D", names: "NumNodes", header: "NODES", value: func(r *record) string { return decimal(r.nodes()) }},
	{letter: "C", names: "NumCPUs", header: "CPUS", value: func(r *record) string { return decimal(r.cpus()) }},
	{letter: "c", names: "MinCpus", header: "MIN_CPUS", value: func(r *record) string { return decimal(r.cpusPerTask()) }},
	{letter: "m", names: "MinMemory", header: "MIN_MEMORY", value: func(r *record) string { return size(r.memory(), "") }, order: orderBy((*record).memory)},
	{letter: "b", names: "tres-per-node gres", header: "TRES_PER_NODE", value: (*record).gres},
	{names: "tres-alloc", header: "TRES_ALLOC", value: func(r *record) string { return strings.Join(r.tres(""), ",") }},
	{names: "NumTasks", header: "TASKS", value: func(r *record) string { return decimal(r.tasks()) }},
	{names: "cpus-per-task", header: "CPUS_PER_TASK", value: func(r *record) string { return decimal(r.cpusPerTask()) }},
}

// squeueConstants are settings that Entropy does not have, as Slurm prints them when they are unset.
var squeueConstants = fields[*record]{
	{letter: "q", names: "QOS", header: "QOS", value: fixed[*record]("(null)")},
	{letter: "v", names: "Reservation", header: "RESERVATION", value: fixed[*record]("(null)")},
	{letter: "w", names: "WCKey", header: "WCKEY", value: fixed[*record]("(null)")},
	{letter: "W", names: "Licenses", header: "LICENSES", value: fixed[*record]("(null)")},
	{letter: "Y", names: "SchedNodes", header: "SCHEDNODES", value: fixed[*record]("(null)")},
	{letter: "d", names: "MinTmpDisk", header: "MIN_TMP_DISK", value: fixed[*record]("0")},
	{letter: "h", names: "OverSubscribe", header: "OVER_SUBSCRIBE", value: fixed[*record]("OK")},
	{letter: "O", names: "Contiguous", header: "CONTIGUOUS", value: fixed[*record]("0")},
	{letter: "X", names: "CoreSpec", header: "CORE_SPEC", value: fixed[*record]("N/A")},
	{letter: "H", names: "Sockets", header: "SOCKETS_PER_NODE", value: fixed[*record]("*")},
	{letter: "I", names: "Cores", header: "CORES_PER_SOCKET", value: fixed[*record]("*")},
	{letter: "J", names: "Threads", header: "THREADS_PER_CORE", value: fixed[*record]("*")},
	{letter: "z", names: "SCT", header: "S:C:T", value: fixed[*record]("*:*:*")},
	{names: "StdIn", header: "STDIN", value: fixed[*record]("/dev/null")},
	{names: "Cluster", header: "CLUSTER", value: fixed[*record](clusterName)},
}

// account is a login on this machine.
type account struct{ uid, gid, group string }

var accounts sync.Map // by login name

// accountOf looks up a local login name. An unknown name maps to the user "nobody".
func accountOf(login string) account {
	if a, ok := accounts.Load(login); ok {
		return a.(account)
	}
	a := account{"65534", "65534", "nobody"}
	if u, err := user.Lookup(login); err == nil {
		a = account{u.Uid, u.Gid, u.Gid}
		if g, err := user.LookupGroupId(u.Gid); err == nil {
			a.group = g.Name
		}
	}
	accounts.Store(login, a)
	return a
}
