package worker

import (
	"maps"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/timelimits"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// describe builds the node's registration.
func (n *Node) describe() jobs.Registration {
	outdated := n.exec != nil && (n.exec.outdated() || n.renewal.pauses(time.Now())) // read first, because the supervisor may be replaced meanwhile
	n.toldOutdated.Store(outdated)
	host, _ := os.Hostname()
	labels := map[string]string{"os": runtime.GOOS, "arch": runtime.GOARCH}
	devices := n.devices()
	if len(devices) > 0 {
		labels[jobs.ResourceGPU] = devices[0].Label()
	}
	maps.Copy(labels, n.conf.Labels)
	delete(labels, jobs.LabelContainer) // this and the following labels are only detected, never configured
	delete(labels, alarms.LabelRuntimeDown)
	if r := n.runtime(); r != nil {
		labels[jobs.LabelContainer] = r.Kind
	} else if kind := n.expectedRuntime(); kind != "" {
		labels[alarms.LabelRuntimeDown] = kind
	}
	delete(labels, jobs.LabelConsole)
	if n.exec != nil && n.exec.consoles() {
		labels[jobs.LabelConsole] = "yes"
	}
	delete(labels, jobs.LabelSecrets)
	if n.supportsSecrets() {
		labels[jobs.LabelSecrets] = "yes"
	}
	delete(labels, jobs.LabelNodes)
	if n.supportsMultiNode() {
		labels[jobs.LabelNodes] = "yes"
	}
	delete(labels, jobs.LabelSignals)
	if n.signals() {
		labels[jobs.LabelSignals] = "yes"
	}
	delete(labels, jobs.LabelActors)
	if n.conf.Server != nil && n.supportsSecrets() && n.signals() {
		labels[jobs.LabelActors] = "yes"
	}
	if delete(labels, jobs.LabelTrees); n.supportsTrees() {
		labels[jobs.LabelTrees] = "yes"
	}
	if delete(labels, jobs.LabelBatch); n.supportsBatch() {
		labels[jobs.LabelBatch] = "yes"
	}
	hello := n.supervisorHello()
	for label, has := range map[string]bool{jobs.LabelHere: hello.Here, jobs.LabelPools: hello.Pools, jobs.LabelReuse: hello.Reuse,
		tunnel.LabelExec: hello.Exec, slurm.LabelLocks: hello.Locks} {
		if delete(labels, label); has {
			labels[label] = "yes"
		}
	}
	if delete(labels, timelimits.Label); n.changesLimits() {
		labels[timelimits.Label] = "yes"
	}
	if delete(labels, alarms.LabelSupervisor); outdated {
		labels[alarms.LabelSupervisor] = "outdated"
	}
	if delete(labels, labelAllowlist); n.allow != nil {
		labels[labelAllowlist] = "yes"
	}
	recorded := n.accounts.describe(labels, n.exec != nil)
	return jobs.Registration{Nonce: entropy.NewID(), KeyHash: n.conf.KeyHash, BootID: n.conf.bootID, SpoolID: n.spoolID(),
		Hostname: host, Version: n.conf.Version, Slots: n.conf.Slots, Labels: labels, Resources: n.resources(), Devices: n.gpus.register(devices),
		Handlers: slices.Sorted(maps.Keys(n.conf.Handlers)), Origin: n.origin, Accounts: recorded}
}

// labelAllowlist tells the Python client that the worker may refuse a script's own interpreter and variables.
const labelAllowlist = "entropy.allowlist"

// resources returns the node's capacity: the detected resources, overridden by the configured ones.
func (n *Node) resources() entropy.Resources {
	memory, _ := system.Memory()
	r := entropy.Resources{entropy.ResourceCPU: entropy.Amount(runtime.NumCPU()) * entropy.Unit, jobs.ResourceMemory: entropy.Amount(memory) * entropy.Unit}
	r[jobs.ResourceGPU] = n.gpuCount()
	maps.Copy(r, n.conf.Resources)
	maps.DeleteFunc(r, func(_ string, a entropy.Amount) bool { return a == 0 })
	return r
}

// spoolID returns the ID of the command spool, or of the handler spool if the node runs no commands.
// Each completion carries the ID of its own spool.
func (n *Node) spoolID() string { return n.executors()[0].spoolID() }
