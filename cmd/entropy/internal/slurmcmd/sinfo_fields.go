package slurmcmd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// marked returns the name, with * for the default partition.
func (p partition) marked() string {
	if p.name == jobs.DefaultQueue {
		return p.name + "*"
	}
	return p.name
}

// common returns a column function for a value that all nodes of a group share.
func common(of func(*node) string) func(*group) string {
	return func(g *group) string {
		if len(g.nodes) == 0 {
			return "n/a"
		}
		return of(g.nodes[0])
	}
}

// least returns a column function for the minimum over a group's nodes, followed by "+" if the values differ.
func least(of func(*node) int64) func(*group) string {
	return func(g *group) string {
		if len(g.nodes) == 0 {
			return "0"
		}
		low, high := of(slices.MinFunc(g.nodes, orderBy(of))), of(slices.MaxFunc(g.nodes, orderBy(of)))
		if low < high {
			return decimal(low) + "+"
		}
		return decimal(low)
	}
}

// extremes returns a column function for the range over a group's nodes, as LOW-HIGH.
func extremes(of func(*node) string) func(*group) string {
	return func(g *group) string {
		if len(g.nodes) == 0 {
			return "N/A"
		}
		order := func(a, b *node) int { return cmp.Or(cmp.Compare(len(of(a)), len(of(b))), cmp.Compare(of(a), of(b))) }
		low, high := of(slices.MinFunc(g.nodes, order)), of(slices.MaxFunc(g.nodes, order))
		if low != high {
			return low + "-" + high
		}
		return low
	}
}

// tally counts the nodes or CPUs of a group that are allocated, idle, and neither.
func (g *group) tally(all, used func(*node) int64) (allocated, idle, other int64) {
	for _, n := range g.nodes {
		if allocated += used(n); n.Schedulable() {
			idle += all(n) - used(n)
		} else {
			other += all(n) - used(n)
		}
	}
	return allocated, idle, other
}

func (g *group) tallyNodes() (allocated, idle, other int64) {
	return g.tally(func(*node) int64 { return 1 }, func(n *node) int64 { return int64(min(1, n.jobs)) })
}

func withTotal(allocated, idle, other int64) string {
	return fmt.Sprintf("%d/%d/%d/%d", allocated, idle, other, allocated+idle+other)
}

var sinfoFields = fields[*group]{
	{letter: "P", names: "Partition", header: "PARTITION", value: (*group).marked},
	{letter: "R", names: "PartitionName", header: "PARTITION", value: func(g *group) string { return g.name }},
	{letter: "a", names: "Available", header: "AVAIL", value: (*group).availability},
	{letter: "D", names: "Nodes", header: "NODES", value: func(g *group) string { return decimal(len(g.nodes)) }},
	{letter: "N", names: "NodeList", header: "NODELIST", value: func(g *group) string {
		return slurm.CompressHosts(slices.SortedFunc(slices.Values(nodeNames(g.nodes)), compareNatural))
	}},
	{letter: "n", names: "NodeHost", header: "HOSTNAMES", value: common(func(n *node) string { return string(n.ID) })},
	{letter: "o", names: "NodeAddr", header: "NODE_ADDR", value: common(func(n *node) string { return n.Hostname })},
	{letter: "t", names: "StateCompact", header: "STATE", value: common(func(n *node) string { return n.state().short })},
	{letter: "T", names: "StateLong State", header: "STATE", value: common(func(n *node) string { return n.state().long })},
	{letter: "E", names: "Reason", header: "REASON", value: common((*node).reason)},
	{letter: "H", names: "TimeStamp", header: "TIMESTAMP", value: common(func(n *node) string { return stamp(timeOf(n.LostAt), "Unknown") })},
	{letter: "A", names: "NodeAI", header: "NODES(A/I)", value: func(g *group) string {
		allocated, idle, _ := g.tallyNodes()
		return fmt.Sprintf("%d/%d", allocated, idle)
	}},
	{letter: "F", names: "NodeAIOT", header: "NODES(A/I/O/T)", value: func(g *group) string { return withTotal(g.tallyNodes()) }},
	{letter: "c", names: "CPUs", header: "CPUS", value: least((*node).cpus)},
	{letter: "C", names: "CPUsState", header: "CPUS(A/I/O/T)", value: func(g *group) string { return withTotal(g.tally((*node).cpus, (*node).usedCPUs)) }},
	{letter: "O", names: "CPUsLoad", header: "CPU_LOAD", value: extremes((*node).load)},
	{letter: "X", names: "Sockets", header: "SOCKETS", value: least((*node).cpus)},
	{letter: "z", names: "SocketCoreThread", header: "S:C:T", value: func(g *group) string { return least((*node).cpus)(g) + ":1:1" }},
	{letter: "m", names: "Memory", header: "MEMORY", value: least((*node).memory)},
	{letter: "e", names: "FreeMem", header: "FREE_MEM", value: extremes((*node).freeMemory)},
	{names: "AllocMem", header: "ALLOCMEM", value: common(func(n *node) string { return decimal(n.usedMemory()) })},
	{letter: "G", names: "Gres", header: "GRES", value: common(func(n *node) string { return n.gres(n.Resources) })},
	{names: "GresUsed", header: "GRES_USED", value: common(func(n *node) string { return n.gres(n.used) })},
	{letter: "f", names: "Features", header: "AVAIL_FEATURES", value: common((*node).features)},
	{letter: "b", names: "features_act", header: "ACTIVE_FEATURES", value: common((*node).features)},
	{letter: "v", names: "Version", header: "VERSION", value: common(func(n *node) string { return n.AgentVersion })},

	// Settings that Entropy does not have, as Slurm prints them when they are unset.
	{letter: "l", names: "Time", header: "TIMELIMIT", value: func(g *group) string { return g.maxTime(shortDuration, "infinite") }},
	{letter: "L", names: "DefaultTime", header: "DEFAULTTIME", value: func(g *group) string { return g.defaultTime(shortDuration, "n/a") }},
	{letter: "s", names: "Size", header: "JOB_SIZE", value: fixed[*group]("1-infinite")},
	{letter: "r", names: "Root", header: "ROOT", value: fixed[*group]("no")},
	{letter: "h", names: "OverSubscribe", header: "OVERSUBSCRIBE", value: fixed[*group]("NO")},
	{letter: "g", names: "Groups", header: "GROUPS", value: fixed[*group]("all")},
	{letter: "S", names: "AllocNodes", header: "ALLOCNODES", value: fixed[*group]("all")},
	{letter: "B", names: "MaxCPUsPerNode", header: "MAX_CPUS_PER_NODE", value: fixed[*group]("UNLIMITED")},
	{letter: "M", names: "PreemptMode", header: "PREEMPT_MODE", value: fixed[*group]("OFF")},
	{letter: "I", names: "PriorityJobFactor", header: "PRIO_JOB_FACTOR", value: fixed[*group]("1")},
	{letter: "p", names: "PriorityTier", header: "PRIO_TIER", value: fixed[*group]("1")},
	{letter: "d", names: "Disk", header: "TMP_DISK", value: fixed[*group]("0")},
	{letter: "w", names: "Weight", header: "WEIGHT", value: fixed[*group]("1")},
	{letter: "Y", names: "Cores", header: "CORES", value: fixed[*group]("1")},
	{letter: "Z", names: "Threads", header: "THREADS", value: fixed[*group]("1")},
	{letter: "u", names: "User", header: "USER", value: fixed[*group]("Unknown")},
	{letter: "U", names: "UserLong", header: "USER", value: fixed[*group]("Unknown")},
	{letter: "V", names: "Cluster", header: "CLUSTER", value: fixed[*group](clusterName)},
}
