package fabric_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// hosts is a lab whose processes run on isolated hosts.
type hosts struct {
	*lab
	bed *testbed.Bed
	all map[string]*testbed.Host
}

// newHosts returns a lab with no hosts yet. It skips the test if this machine cannot create isolated hosts.
func newHosts(t *testing.T, env ...string) *hosts {
	t.Helper()
	testenv.Root(t, "create namespaces")
	bed := testbed.New(t)
	bed.Install("fabric.test", os.Args[0])
	bed.Env = append(bed.Env, fmt.Sprint(await.SlownessVariable, "=", await.Slowness()))
	return &hosts{&lab{t: t, dir: bed.Dir, listen: "0.0.0.0:7600", ttl: 8 * time.Second, env: env}, bed, map[string]*testbed.Host{}}
}

// host adds a host. Each string in plugs adds a network interface, and gives the bridge to connect it to and its
// address, as in "br0 10.77.0.1/24".
func (h *hosts) host(name string, plugs ...string) {
	h.t.Helper()
	h.all[name] = h.bed.AddUnpluggedHost(name)
	for _, plug := range plugs {
		bridge, address, _ := strings.Cut(plug, " ")
		h.all[name].Plug(bridge, address)
	}
}

// readdress replaces the address of a host.
func (h *hosts) readdress(host, address string) {
	h.t.Helper()
	h.all[host].Sh("ip addr flush dev eth0 && ip addr add %s/24 dev eth0", address)
}

// on runs the test binary on a host, in one of the roles of TestMain.
func (h *hosts) on(host, role string, env ...string) *testbed.Process {
	h.t.Helper()
	return h.all[host].Start(host, fmt.Sprintf("env %s %s=%s fabric.test", strings.Join(slices.Concat(h.env, env), " "), roleEnv, role))
}

func (h *hosts) control() {
	h.t.Helper()
	h.ctl = h.on("ctl", "control", "DIR="+h.path("control"), "LISTEN="+h.listen, "TTL="+h.ttl.String())
	eventually(h.t, 30*time.Second, func() bool { _, err := h.client().Status(context.Background()); return err == nil },
		func() string { return "the control plane does not serve" })
}

// workerOn starts a worker on a host. The worker gets a token but no server address, so it must discover the control
// plane.
func (h *hosts) workerOn(host string) *labWorker {
	h.t.Helper()
	w := &labWorker{l: h.lab, name: host, slots: 2}
	w.agent = h.on(host, "worker", "DIR="+w.dir(), "SERVER=", "NAME="+host, "SLOTS=2",
		"TOKEN_FILE="+filepath.Join(h.path("control"), fabric.WorkerTokenFile))
	h.t.Cleanup(w.killAll)
	return w
}

// client returns a client that connects over loopback on the control plane's host.
func (h *hosts) client() *entropy.Client {
	h.t.Helper()
	token, err := os.ReadFile(filepath.Join(h.path("control"), fabric.AdminTokenFile))
	if err != nil {
		token = []byte("not-yet")
	}
	c, err := entropy.NewClient(entropy.ClientConfig{Server: "https://127.0.0.1:7600", Token: strings.TrimSpace(string(token)),
		HTTPClient: &http.Client{Transport: &http.Transport{DialContext: h.all["ctl"].Dial, DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}}) // safe, because the test runs both client and server
	if err != nil {
		h.t.Fatal(err)
	}
	return c
}

// seen reports whether a worker is alive by its heartbeats and by gossip.
func (h *hosts) seen(name string) bool {
	ctx := context.Background()
	workers, err := h.client().Workers(ctx)
	members, err2 := h.client().Members(ctx)
	if err != nil || err2 != nil {
		return false
	}
	alive := false
	for _, w := range workers {
		alive = alive || string(w.ID) == name && w.State == jobs.WorkerAlive
	}
	for _, m := range members.Members {
		if alive && m.Name == name && m.State == auth.MemberAlive {
			return true
		}
	}
	return false
}

func (h *hosts) state(name string) jobs.WorkerState {
	all, err := h.client().Workers(context.Background())
	for _, w := range all {
		if err == nil && string(w.ID) == name {
			return w.State
		}
	}
	return ""
}

func (h *hosts) await(within time.Duration, what string, ok func() bool) time.Duration {
	h.t.Helper()
	at := time.Now()
	eventually(h.t, within, ok, func() string {
		workers, _ := h.client().Workers(context.Background())
		for _, w := range workers {
			what += fmt.Sprintf("\nworker %s %s", w.ID, w.State)
		}
		members, err := h.client().Members(context.Background())
		return fmt.Sprintf("%s\nmembers %+v, %v", what, members, err)
	})
	return time.Since(at)
}

// run drains the other workers so that only the named one takes jobs. It then submits a job and waits until it runs.
func (h *hosts) run(name string, spec entropy.JobSpec) entropy.JobID {
	h.t.Helper()
	for _, other := range []string{"w1", "w2", "w3", "w4"} {
		if other != name {
			h.mode(other, jobs.WorkerDrain)
		}
	}
	r, err := h.client().Submit(context.Background(), []entropy.Submission{{ID: entropy.JobID(entropy.NewID()), Spec: spec}})
	if err != nil || r[0].Error != nil {
		h.t.Fatal(err, r)
	}
	h.await(20*time.Second, "the job does not run", func() bool { return h.job(r[0].ID).State == entropy.Running })
	return r[0].ID
}

func (h *hosts) mode(name string, mode entropy.WorkerMode) {
	h.t.Helper()
	if _, err := h.client().SetWorker(context.Background(), entropy.WorkerID(name), mode, entropy.Operation{ID: entropy.NewID()}); err != nil {
		h.t.Fatal(err)
	}
}

func (h *hosts) job(id entropy.JobID) *entropy.Job {
	j, err := h.client().Job(context.Background(), id)
	if err != nil {
		return new(entropy.Job)
	}
	return j
}

// proves C-1, C-2, C-4, L-4, H-1: workers on separate hosts discover the control plane with only a token. One of them
// can reach it only through its second network interface. Disconnected workers are lost and recover as documented, and
// a control plane that restarts at another address is found again.
func TestSeveralHosts(t *testing.T) {
	t.Parallel()
	h := newHosts(t, "PROFILE=fast")
	names := []string{"w1", "w2", "w3", "w4"}
	h.host("ctl", "br0 10.77.0.1/24")
	for i, name := range names[:3] {
		h.host(name, fmt.Sprintf("br0 10.77.0.1%d/24", i))
	}
	h.host("w4", "br1 10.78.0.13/24", "br0 10.77.0.13/24") // its first address is on the wrong network
	h.control()
	for _, name := range names {
		h.workerOn(name)
	}
	all := func() bool {
		for _, name := range names {
			if !h.seen(name) {
				return false
			}
		}
		return true
	}
	t.Logf("4 workers, one of them on two networks, found the control plane %s after their start", h.await(15*time.Second, "not all are there", all))
	moves := func() {
		h.move()
		h.await(30*time.Second, "not all found the control plane that moved", all)
	}
	_ = h.step("CableCut", h.cutAndHeal) && h.step("Flapping", h.flap) && h.step("OneWay", h.oneWay) &&
		h.step("UDPBlocked", h.blocked) && h.step("ControlMoves", moves)
}

// proves C-1, C-4: a control plane is connected to two isolated networks, with one worker on each. Both workers stay
// alive according to heartbeats and to gossip. They can probe each other only through the control plane. A busy machine
// may delay those probes briefly, but no worker may be lost.
func TestDualHomedControl(t *testing.T) {
	t.Parallel()
	h := newHosts(t, "PROFILE=fast")
	h.host("ctl", "br0 10.77.0.1/24", "br1 10.78.0.1/24")
	h.host("w1", "br0 10.77.0.11/24")
	h.host("w2", "br1 10.78.0.12/24")
	h.control()
	h.workerOn("w1")
	h.workerOn("w2")
	both := func() bool { return h.seen("w1") && h.seen("w2") }
	t.Logf("both there after %s", h.await(15*time.Second, "not both are there", both))
	looks, away, pace := 0, 0, time.NewTicker(100*time.Millisecond)
	defer pace.Stop()
	for end := time.Now().Add(12 * time.Second); time.Now().Before(end); looks++ { // three times the detection time of the "fast" profile
		if h.state("w1") != jobs.WorkerAlive || h.state("w2") != jobs.WorkerAlive {
			t.Fatal("one of them was lost")
		}
		if !both() {
			away++
			h.await(10*time.Second, "who was late for a probe is not back", both)
		}
		<-pace.C
	}
	t.Logf("at %d of %d looks one of them was no member", away, looks)
}

// step runs f as a subtest, and reports whether it passed. Processes that f starts end with the subtest.
func (h *hosts) step(name string, f func()) bool {
	whole := h.t
	defer func() { h.t, h.bed.TB = whole, whole }()
	return whole.Run(name, func(t *testing.T) {
		h.t, h.bed.TB = t, t
		f()
	})
}

// cutAndHeal disconnects a worker until it is LOST. Its job keeps running, and is reattached when the worker reconnects.
func (h *hosts) cutAndHeal() {
	h.t.Helper()
	id := h.run("w1", entropy.JobSpec{Command: []string{"sleep", "600"}})
	h.all["w1"].Cut()
	lost := h.await(20*time.Second, "w1 is not lost", func() bool { return h.state("w1") == jobs.WorkerLost })
	h.all["w1"].Heal()
	back := h.await(30*time.Second, "w1 is not back", func() bool { return h.seen("w1") && h.job(id).State == entropy.Running })
	if j := h.job(id); j.Attempt != 1 || j.Losses != 0 {
		h.t.Errorf("after the cut: attempt %d, %d losses", j.Attempt, j.Losses)
	}
	h.t.Logf("cable pulled: LOST after %s; plugged in: member again, and its job its own, after %s", lost, back)
}

// flap disconnects a worker three times, each too briefly for it to be lost.
func (h *hosts) flap() {
	h.t.Helper()
	for range 3 {
		h.all["w2"].Cut()
		await.Elapse(500 * time.Millisecond)
		h.all["w2"].Heal()
		await.Elapse(500 * time.Millisecond)
	}
	h.await(20*time.Second, "w2 is not there after flapping", func() bool { return h.seen("w2") })
}

// oneWay drops what a worker sends, and delivers what is sent to it.
func (h *hosts) oneWay() {
	h.t.Helper()
	h.all["w3"].DisableIPv6()
	h.all["w3"].Sh("ip route add blackhole 10.77.0.1/32")
	lost := h.await(25*time.Second, "w3 is not lost", func() bool { return h.state("w3") == jobs.WorkerLost })
	h.all["w3"].Sh("ip route del blackhole 10.77.0.1/32")
	back := h.await(30*time.Second, "w3 is not back", func() bool { return h.seen("w3") })
	h.t.Logf("one way cut: LOST after %s, back after %s", lost, back)
}

// blocked drops all gossip traffic to a host. Its worker keeps working, and the host's death is detected only by lease expiry.
func (h *hosts) blocked() {
	h.t.Helper()
	h.host("w5", "br0 10.77.0.15/24")
	h.all["w5"].Drop("udp dport 7601")
	h.all["w5"].Drop("tcp dport 7601")
	w := h.workerOn("w5")
	h.await(20*time.Second, "w5 is not there", func() bool { return h.state("w5") == jobs.WorkerAlive })
	if h.seen("w5") {
		h.t.Error("gossip came through")
	}
	w.killAll()
	lost := h.await(25*time.Second, "w5 is not lost", func() bool { return h.state("w5") == jobs.WorkerLost })
	h.t.Logf("gossip blocked, machine dead: LOST after %s, by its lease of %s", lost, h.ttl)
}

// move gives the control plane's host another address, as after a reboot.
func (h *hosts) move() {
	h.t.Helper()
	h.ctl.Stop(syscall.SIGTERM) // as a service manager does
	h.readdress("ctl", "10.77.0.99")
	at := time.Now()
	h.control()
	h.await(30*time.Second, "nobody found the control plane that moved", func() bool { return h.seen("w2") })
	h.t.Logf("control plane at another address: found again %s after its start", time.Since(at))
}
