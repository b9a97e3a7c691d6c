package fabric_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
)

// at reports whether a node is a live gossip member at the given address, and at no other.
func (h *hosts) at(name, role, host string) bool {
	all, err := h.client().Members(context.Background())
	living := slices.DeleteFunc(all.Members, func(m auth.Member) bool {
		return m.State != auth.MemberAlive || m.Role != role || role == "worker" && m.Name != name
	})
	return err == nil && len(living) == 1 && strings.HasPrefix(living[0].Address, host+":")
}

// proves C-1, C-2: when the address of a running worker changes, and then that of the control plane, each rejoins
// gossip at its new address automatically. The running job stays on its worker.
func TestAddressChanges(t *testing.T) {
	t.Parallel()
	h := newHosts(t, "PROFILE=fast")
	h.host("ctl", "br0 10.77.0.1/24")
	h.host("w1", "br0 10.77.0.11/24")
	h.host("w2", "br0 10.77.0.12/24")
	for _, name := range []string{"ctl", "w1", "w2"} {
		h.all[name].DisableIPv6() // the test changes and checks only the IPv4 address
	}
	h.control()
	h.workerOn("w1")
	h.workerOn("w2")
	h.await(15*time.Second, "not both are there", func() bool { return h.at("w1", "worker", "10.77.0.11") && h.at("w2", "worker", "10.77.0.12") })
	id := h.submit(h.client(), entropy.JobSpec{Command: []string{"sleep", "600"}, Require: map[string]string{"host": "w1"}})
	h.await(20*time.Second, "the job does not run", func() bool { return h.job(id).State == entropy.Running })
	h.readdress("w1", "10.77.0.81")
	took := h.await(40*time.Second, "w1 is not a member at its new address", func() bool { return h.at("w1", "worker", "10.77.0.81") && h.seen("w1") })
	t.Logf("a worker at another address: there, and there only, after %s", took)
	h.readdress("ctl", "10.77.0.91")
	took = h.await(40*time.Second, "not all are members after the control plane's address has changed", func() bool {
		return h.at("", "control", "10.77.0.91") && h.seen("w1") && h.seen("w2")
	})
	t.Logf("the control plane at another address: all there after %s", took)
	next := h.submit(h.client(), entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"host": "w2"}})
	took = h.await(40*time.Second, "w2 does no more work", func() bool { return h.job(next).State == entropy.Succeeded })
	t.Logf("a job went to a worker and back %s later", took)
	h.await(40*time.Second, "the job is not its worker's own", func() bool { return h.job(id).State == entropy.Running })
	if j := h.job(id); j.Attempt != 1 || j.Losses != 0 {
		t.Errorf("attempt %d, %d losses", j.Attempt, j.Losses)
	}
}

// proves C-2: a control plane that listens on all interfaces can start before the network is up, and is reachable once
// its host has an address.
func TestBeforeTheNetwork(t *testing.T) {
	t.Parallel()
	h := newHosts(t, "PROFILE=fast")
	h.host("ctl")
	h.control()
	if !h.at("", "control", "127.0.0.1") {
		t.Error("alone it is no member at the loopback")
	}
	h.all["ctl"].Plug("br0", "10.77.0.1/24")
	h.await(30*time.Second, "it is no member at its address", func() bool { return h.at("", "control", "10.77.0.1") })
}
