package worker

import (
	"maps"
	"os"
	"runtime"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// describe returns what the node tells the fabric about itself and its machine.
func (n *Node) describe() entropy.Registration {
	outdated := n.exec != nil && n.exec.outdated() // first: the supervisor may be replaced meanwhile
	n.toldOutdated.Store(outdated)
	host, _ := os.Hostname()
	labels := map[string]string{"os": runtime.GOOS, "arch": runtime.GOARCH}
	devices := n.devices()
	if len(devices) > 0 {
		labels[entropy.ResourceGPU] = devices[0].Label()
	}
	maps.Copy(labels, n.conf.Labels)
	delete(labels, entropy.LabelContainer) // only what was found counts
	if r := n.runtime(); r != nil {
		labels[entropy.LabelContainer] = r.Kind
	}
	delete(labels, entropy.LabelConsole) // likewise
	if n.exec != nil && n.exec.consoles() {
		labels[entropy.LabelConsole] = "yes"
	}
	delete(labels, entropy.LabelSecrets) // likewise
	if n.secretive() {
		labels[entropy.LabelSecrets] = "yes"
	}
	delete(labels, entropy.LabelNodes) // likewise
	if n.joins() {
		labels[entropy.LabelNodes] = "yes"
	}
	delete(labels, entropy.LabelSignals) // likewise
	if n.signals() {
		labels[entropy.LabelSignals] = "yes"
	}
	delete(labels, entropy.LabelActors) // likewise
	if n.conf.Server != nil && n.secretive() && n.signals() {
		labels[entropy.LabelActors] = "yes"
	}
	delete(labels, entropy.LabelTrees) // likewise
	if n.trees() {
		labels[entropy.LabelTrees] = "yes"
	}
	delete(labels, entropy.LabelBatch) // likewise
	if n.batches() {
		labels[entropy.LabelBatch] = "yes"
	}
	delete(labels, slurm.LabelLocks) // likewise
	if n.supervisorHello().Locks {
		labels[slurm.LabelLocks] = "yes"
	}
	delete(labels, labelSupervisor) // likewise
	if outdated {
		labels[labelSupervisor] = "outdated"
	}
	return entropy.Registration{Nonce: entropy.NewID(), KeyHash: n.conf.KeyHash, BootID: n.conf.bootID, SpoolID: n.spoolID(),
		Hostname: host, Version: n.conf.Version, Slots: n.conf.Slots, Labels: labels, Resources: n.resources(), Devices: n.gpus.register(devices),
		Handlers: slices.Sorted(maps.Keys(n.conf.Handlers)), Origin: n.origin}
}

// resources returns what the node has to give: what is detected, and in its place
// or beside it what is configured.
func (n *Node) resources() entropy.Resources {
	memory, _ := system.Memory()
	r := entropy.Resources{entropy.ResourceCPU: entropy.Amount(runtime.NumCPU()) * entropy.Unit, entropy.ResourceMemory: entropy.Amount(memory) * entropy.Unit}
	r[entropy.ResourceGPU] = n.gpuCount()
	maps.Copy(r, n.conf.Resources)
	maps.DeleteFunc(r, func(_ string, a entropy.Amount) bool { return a == 0 })
	return r
}

// spoolID returns the id of the commands' spool, or of the handlers' where the
// node runs no commands. Every completion names its own.
func (n *Node) spoolID() string { return n.executors()[0].spoolID() }
