package fabric_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/cluster/bus/bustest"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// roleEnv selects which process of a lab the test binary runs as; see TestMain.
const roleEnv = "ENTROPY_TEST_ROLE"

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the heaps are small, and frequent collections cost a tenth of the CPU time
	bustest.Main()
	if len(os.Args) > 1 && os.Args[1] == "supervisor" {
		os.Exit(fabric.SupervisorMain(os.Args[2:]))
	}
	switch os.Getenv(roleEnv) {
	case "control":
		os.Exit(playControl())
	case "worker":
		os.Exit(playWorker())
	case "victim":
		playVictim()
	case "burn":
		playBurn()
	}
	os.Exit(leftovers.Run(m))
}

func playControl() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	ttl, _ := time.ParseDuration(os.Getenv("TTL"))
	beat, _ := time.ParseDuration(os.Getenv("HEARTBEAT")) // "" means the default
	c, err := fabric.OpenControl(ctx, fabric.ControlConfig{DataDir: os.Getenv("DIR"), Listen: os.Getenv("LISTEN"), LeaseTTL: ttl, Heartbeat: beat, Gossip: fabric.GossipConfig{Profile: os.Getenv("PROFILE"), Listen: os.Getenv("GOSSIP")},
		NoDiscovery: os.Getenv("NO_DISCOVERY") != "", Rules: fabric.RulesConfig{File: os.Getenv("RULES")}, Version: "test", Logger: testLogger(), CommitMark: commitMark(os.Getenv("MARK"))})
	if err == nil {
		fmt.Println("control plane at", c.URL())
		err = c.Run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "control:", err)
		return 1
	}
	return 0
}

func playWorker() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	slots, _ := strconv.Atoi(os.Getenv("SLOTS"))
	w, err := fabric.OpenWorker(ctx, fabric.WorkerConfig{DataDir: os.Getenv("DIR"), Server: os.Getenv("SERVER"), TokenFile: os.Getenv("TOKEN_FILE"),
		Name: entropy.WorkerID(os.Getenv("NAME")), Slots: slots, Labels: map[string]string{"host": os.Getenv("NAME")}, Logger: testLogger(),
		Handlers: map[string]worker.Handler{"noop": func(context.Context, *worker.Run) (any, error) { return nil, nil }}})
	if err == nil {
		err = w.Run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "worker:", err)
		return 1
	}
	return 0
}

// playBurn runs two busy loops per CPU until it is killed.
func playBurn() {
	n := 2 * runtime.NumCPU()
	runtime.GOMAXPROCS(n)
	for range n - 1 {
		go spin()
	}
	spin()
}

func spin() {
	for i := uint64(1); ; i = i*6364136223846793005 + 1442695040888963407 {
		if i == 0 {
			return // never reached; keeps the compiler from removing the loop
		}
	}
}

func testLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// commitMark returns a hook that records whether a journal commit is in flight, in the first byte of a memory-mapped
// file. The test can read that byte even after it has killed the process.
func commitMark(path string) func(bool) {
	if path == "" {
		return nil
	}
	page, err := mapPage(path)
	if err != nil {
		panic(err)
	}
	return func(inFlight bool) {
		page[0] = 0
		if inFlight {
			page[0] = 1
		}
	}
}

func mapPage(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(4096); err != nil {
		return nil, err
	}
	return syscall.Mmap(int(f.Fd()), 0, 4096, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
}

// lab is a test cluster: a control plane and workers that run as separate processes on loopback.
type lab struct {
	t      *testing.T
	dir    string
	listen string
	env    []string // settings of all its processes, KEY=VALUE
	ttl    time.Duration
	mark   []byte
	ctl    *testbed.Process
	url    string

	mu sync.Mutex
	cl *entropy.Client // cached client for url
}

func newLab(t *testing.T, ttl time.Duration, env ...string) *lab {
	t.Helper()
	l := &lab{t: t, dir: t.TempDir(), listen: testenv.FreeAddress(t), ttl: ttl, env: env}
	var err error
	if l.mark, err = mapPage(l.path("mark")); err != nil {
		t.Fatal(err)
	}
	l.startControl()
	return l
}

func (l *lab) path(name string) string { return filepath.Join(l.dir, name) }

// start runs the test binary in one of the roles of TestMain.
func (l *lab) start(role string, env ...string) *testbed.Process {
	l.t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = slices.Concat(os.Environ(), l.env, env, []string{roleEnv + "=" + role})
	return testbed.Start(l.t, cmd)
}

// startControl starts the control plane and waits until it serves.
func (l *lab) startControl() {
	l.t.Helper()
	l.ctl = l.start("control", "DIR="+l.path("control"), "LISTEN="+l.listen, "TTL="+l.ttl.String(), "MARK="+l.path("mark"))
	l.url = l.ctl.URL()
}

// labWorker is a worker of the lab: agent, supervisor and jobs.
type labWorker struct {
	l     *lab
	name  string
	agent *testbed.Process
	slots int
}

func (l *lab) worker(name string, slots int) *labWorker {
	l.t.Helper()
	w := &labWorker{l: l, name: name, slots: slots}
	w.startAgent()
	l.t.Cleanup(w.killAll)
	return w
}

func (w *labWorker) startAgent() {
	w.agent = w.l.start("worker", "DIR="+w.dir(), "SERVER="+w.l.url, "NAME="+w.name, "SLOTS="+strconv.Itoa(w.slots),
		"TOKEN_FILE="+filepath.Join(w.l.path("control"), fabric.WorkerTokenFile))
}

func (w *labWorker) dir() string { return w.l.path("worker-" + w.name) }

// pids returns the PIDs of the worker's supervisor, its jobs, or both, for the argument "supervisor", "jobs" or "all".
// It recognizes them by the worker's directory in their command line or environment. The agent is never included.
func (w *labWorker) pids(what string) []int {
	var pids []int
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() || pid == w.agent.Pid() {
			continue
		}
		cmdline, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		environ, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "environ"))
		isSupervisor := bytes.Contains(cmdline, []byte("supervisor")) && bytes.Contains(cmdline, []byte(w.dir()))
		isJob := bytes.Contains(environ, []byte("ENTROPY_ARTIFACT_DIR="+w.dir()))
		if what != "jobs" && isSupervisor || what != "supervisor" && isJob && !isSupervisor {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (w *labWorker) signal(s syscall.Signal, what string) {
	for _, pid := range w.pids(what) {
		_ = syscall.Kill(pid, s) // it may be gone already
	}
}

// killAll simulates a power cut by killing all of the worker's processes.
func (w *labWorker) killAll() {
	w.agent.Kill()
	for range 5 { // a supervisor may have been starting something
		w.signal(syscall.SIGKILL, "all")
	}
}

// freeze suspends all of the worker's processes, and thaw resumes them.
func (w *labWorker) freeze() {
	w.agent.Signal(syscall.SIGSTOP)
	w.signal(syscall.SIGSTOP, "all")
}

func (w *labWorker) thaw() {
	w.signal(syscall.SIGCONT, "all")
	w.agent.Signal(syscall.SIGCONT)
}

// client returns a client that is cached until the control plane's address changes. Otherwise each poll would leave a
// connection open.
func (l *lab) client() *entropy.Client {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cl != nil && l.cl.Server() == l.url {
		return l.cl
	}
	token, err := os.ReadFile(filepath.Join(l.path("control"), fabric.AdminTokenFile))
	if err != nil {
		l.t.Fatal(err)
	}
	if l.cl, err = entropy.NewClient(entropy.ClientConfig{Server: l.url, Token: string(token)}); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(l.cl.CloseIdle)
	return l.cl
}

func (l *lab) submit(c *entropy.Client, spec entropy.JobSpec) entropy.JobID {
	l.t.Helper()
	r, err := c.Submit(context.Background(), []entropy.Submission{{ID: entropy.JobID(entropy.NewID()), Spec: spec}})
	if err != nil {
		l.t.Fatal(err)
	}
	if r[0].Error != nil {
		l.t.Fatal(r[0].Error)
	}
	return r[0].ID
}

// until waits for a job to satisfy ok, at most 60 s.
func (l *lab) until(c *entropy.Client, id entropy.JobID, what string, ok func(*entropy.Job) bool) *entropy.Job {
	l.t.Helper()
	var last *entropy.Job
	eventually(l.t, 60*time.Second, func() bool {
		j, err := c.Job(context.Background(), id)
		if err != nil {
			return false
		}
		last = j
		return ok(j)
	}, func() string { return fmt.Sprintf("job %s: waiting for %s, it is %+v", id, what, last) })
	return last
}

func (l *lab) untilState(c *entropy.Client, id entropy.JobID, s entropy.State) *entropy.Job {
	l.t.Helper()
	return l.until(c, id, string(s), func(j *entropy.Job) bool { return j.State == s })
}

// byTier chooses a duration by test tier, as testenv.Count does for counts.
func byTier(quick, full time.Duration) time.Duration {
	return time.Duration(testenv.Count(uint64(quick), uint64(full)))
}

// eventually polls ok until it holds.
func eventually(t *testing.T, limit time.Duration, ok func() bool, what func() string) {
	t.Helper()
	// Most conditions cost a request, so the pause grows with the time already waited.
	began := time.Now()
	var next time.Time
	await.UntilWithin(t, limit, what, func() bool {
		if time.Now().Before(next) {
			return false
		}
		holds := ok()
		next = time.Now().Add(min(time.Since(began)/4, 100*time.Millisecond))
		return holds
	})
}
