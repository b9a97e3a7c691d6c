package worker

import (
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// describe builds the node's registration.
func (n *Node) describe() jobs.Registration {
	outdated := n.exec != nil && (n.exec.outdated() || n.renewal.pauses(time.Now())) // read first, because the supervisor may be replaced meanwhile
	level := n.level()
	n.toldOutdated.Store(outdated)
	n.toldLevel.Store(int64(level))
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
	labels[jobs.LabelLevel] = strconv.Itoa(level)
	if delete(labels, jobs.LabelHandlersOnly); n.exec == nil {
		labels[jobs.LabelHandlersOnly] = "yes"
	}
	if delete(labels, alarms.LabelSupervisor); outdated {
		labels[alarms.LabelSupervisor] = "outdated"
	}
	if delete(labels, labelAllowlist); n.allow != nil {
		labels[labelAllowlist] = "yes"
	}
	n.gpus.register(devices)
	recorded := n.accounts.describe(labels, n.exec != nil)
	return jobs.Registration{Nonce: entropy.NewID(), KeyHash: n.conf.KeyHash, BootID: n.conf.bootID, SpoolID: n.spoolID(),
		Hostname: host, Version: n.conf.Version, Slots: n.conf.Slots, Labels: labels, Resources: n.resources(), Devices: devices,
		Handlers: slices.Sorted(maps.Keys(n.conf.Handlers)), Origin: n.origin, Accounts: recorded}
}

// labelAllowlist tells the Python client that the worker may refuse a script's own interpreter and variables.
const labelAllowlist = "entropy.allowlist"

// resources returns the node's capacity: the detected resources, overridden by the configured ones.
func (n *Node) resources() entropy.Resources {
	memory, _ := system.Memory()
	r := entropy.Resources{entropy.ResourceCPU: entropy.Amount(runtime.NumCPU()) * entropy.Unit, jobs.ResourceMemory: entropy.Amount(memory) * entropy.Unit}
	r[jobs.ResourceGPU] = entropy.Amount(len(n.devices())) * entropy.Unit
	maps.Copy(r, n.conf.Resources)
	maps.DeleteFunc(r, func(_ string, a entropy.Amount) bool { return a == 0 })
	return r
}

// spoolID returns the ID of the command spool, or of the handler spool if the node runs no commands.
// Each completion carries the ID of its own spool.
func (n *Node) spoolID() string { return n.executors()[0].spoolID() }
