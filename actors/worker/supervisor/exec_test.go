package supervisor

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// execClient is the client of a command beside assignment "a".
type execClient struct {
	t              *testing.T
	peer           *tunnel.Peer
	stdout         *bufio.Reader
	stderr, status bytes.Buffer
	served         chan struct{} // closed when the engine has finished with the command
}

// beside starts a command once the job has printed "ready".
func beside(t *testing.T, e *Engine, command ...string) *execClient {
	t.Helper()
	await.Until(t, "the job is ready", func() bool { return strings.Contains(logOf(t, e, "a", "stdout"), "ready") })
	r, w := io.Pipe()
	c := &execClient{t: t, stdout: bufio.NewReader(r), served: make(chan struct{})}
	c.peer = tunnel.New(tunnel.Config{Out: 1, In: []io.Writer{w, &c.stderr, &c.status}, OnlyIn: true})
	near, far := net.Pipe()
	go c.peer.Serve(near)
	go func() {
		defer close(c.served)
		e.exec(t.Context(), far, &execBody{AssignmentID: "a", Exec: &jobs.Exec{Command: command}})
	}()
	t.Cleanup(func() { r.Close(); c.leave() })
	return c
}

func (c *execClient) leave() {
	c.peer.Close()
	await.Value(c.t, "the end of the command", c.served)
}

// number reads a line with a number.
func (c *execClient) number() int {
	c.t.Helper()
	line, _ := c.stdout.ReadString('\n')
	n, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil {
		_, exit := c.finish()
		c.t.Fatalf("%v: %+v %s", err, exit, &c.stderr)
	}
	return n
}

func (c *execClient) finish() (stdout string, exit tunnel.Exit) {
	c.t.Helper()
	rest, _ := io.ReadAll(c.stdout)
	await.Value(c.t, "the exit status", c.peer.Done())
	if err := json.Unmarshal(c.status.Bytes(), &exit); err != nil {
		c.t.Fatal(err)
	}
	return string(rest), exit
}

const untilDone = "echo ready; until [ -e done ]; do sleep 0.02; done"

// A command's processes end with it, with its client and with the job, whose result and log show nothing of them.
func TestExecLifetime(t *testing.T) {
	testenv.Integration(t)
	everyWay(t, func(t *testing.T, e *Engine) {
		begin(t, e, sh("a", untilDone))
		const stubborn = `trap '' HUP TERM; setsid sleep 600 & echo $!; `
		c := beside(t, e, "sh", "-c", stubborn+"head -c 3000000 /dev/zero; echo oops >&2; exit 3")
		child := c.number()
		if out, exit := c.finish(); len(out) != 3000000 || exit != (tunnel.Exit{Code: 3}) || c.stderr.String() != "oops\n" || !gone(child) {
			t.Errorf("%d bytes, %+v, stderr %q, child gone: %t", len(out), exit, &c.stderr, gone(child))
		}
		c = beside(t, e, "sh", "-c", stubborn+"yes")
		child = c.number()
		if c.leave(); !gone(child) {
			t.Error("a process outlived its client")
		}
		if _, exit := beside(t, e, "sh", "-c", "kill -KILL 0").finish(); exit != (tunnel.Exit{Code: 137}) {
			t.Errorf("after killing its group: %+v", exit)
		}
		c = beside(t, e, "sh", "-c", stubborn+"touch done; yes") // its client reads nothing until the job has ended
		child = c.number()
		if x := nextExit(t, e, 0).Completion; x.Outcome != jobs.OutcomeSucceeded || strings.Contains(strings.Join(x.Notes, ""), "processes") || !gone(child) {
			t.Errorf("%+v, child gone: %t", x, gone(child))
		}
		if _, exit := c.finish(); exit.Code != 137 || exit.Error == nil {
			t.Errorf("after the job's end: %+v", exit)
		}
		if log := logOf(t, e, "a", "stdout") + logOf(t, e, "a", "stderr"); log != "ready\n" {
			t.Errorf("the job's log has %.100q", log)
		}
	})
}

// A command gets its client's signals, but not the job's checkpoint signal. Its ports count as the job's.
func TestExecSignals(t *testing.T) {
	testenv.Integration(t)
	everyWay(t, func(t *testing.T, e *Engine) {
		begin(t, e, sh("a", untilDone))
		c := beside(t, e, "sh", "-c", `trap 'exit 1' USR1; trap 'exit 7' INT; echo $$; while :; do sleep 0.02; done`)
		if pid := c.number(); !slices.Contains(e.processes("a"), pid) {
			t.Error("the job's processes lack the command")
		}
		if sent, err := e.Signal(Signal{AssignmentID: "a", Name: "SIGUSR1", Handled: true}); sent || err != nil {
			t.Errorf("the checkpoint signal was sent: %t, %v", sent, err)
		}
		c.peer.Signal("SIGINT")
		if _, exit := c.finish(); exit != (tunnel.Exit{Code: 7}) {
			t.Errorf("%+v", exit)
		}
	})
}

func TestExecSeesWhatTheJobSees(t *testing.T) {
	guarded(t, func(t *testing.T, e *Engine) {
		const describe = "id; pwd; umask; readlink /proc/self/ns/mnt; cat /proc/self/cgroup /proc/self/limits; grep -e NoNewPrivs -e ^Cap /proc/self/status; " +
			"env | grep -v " + envExec + " | sort; "
		it := own(sh("a", describe+untilDone))
		it.Limits.Tame, it.GPUs.Environ, it.Secrets = true, []string{"CUDA_VISIBLE_DEVICES=1"}, map[string][]byte{"KEY": []byte("k")}
		begin(t, e, it)
		got, exit := beside(t, e, "sh", "-c", describe+"echo ready >/dev/stdout").finish()
		if want := logOf(t, e, "a", "stdout"); got != want || exit != (tunnel.Exit{}) {
			t.Errorf("%+v; the command sees\n%s\nthe job sees\n%s", exit, got, want)
		}
		beside(t, e, "touch", "done")
		nextExit(t, e, 0)
	})
}

func TestExecSuspendsTheGroupKill(t *testing.T) {
	g := &cgroup{path: t.TempDir(), has: cgroupLimits{memory: 1 << 30}}
	if err := os.WriteFile(g.path+"/memory.oom.group", nil, 0o644); err != nil { // the kernel creates a real cgroup's files
		t.Fatal(err)
	}
	r := &run{tree: &tree{cgroup: g}}
	for want, list := range map[string][]*execution{"0": {{}}, "1": nil} {
		r.setExecutions(list)
		if got, err := os.ReadFile(g.path + "/memory.oom.group"); string(got) != want {
			t.Errorf("with %d commands, memory.oom.group is %q, %v", len(list), got, err)
		}
	}
}

func TestExecInContainer(t *testing.T) {
	testenv.Release(t, "containers")
	onEach(t, func(t *testing.T, e *Engine, rt *container.Runtime) {
		it := boxed(rt, "a", "print", "ready", "await", "done")
		it.Assignment.Spec.Env = map[string]string{"MINE": "yes"}
		begin(t, e, it)
		c := beside(t, e, "/box", "pwd", "env", "exit", "3")
		if out, exit := c.finish(); !strings.HasPrefix(out, "/entropy/work\n") || !strings.Contains(out, "\nMINE=yes\n") || exit != (tunnel.Exit{Code: 3}) {
			t.Fatalf("%+v: %s%s", exit, out, &c.stderr)
		}
		waiting := func() *execClient {
			c := beside(t, e, "/box", "print", "1", "wait")
			c.number()
			return c
		}
		c = waiting()
		c.peer.Signal("SIGINT")
		if _, exit := c.finish(); exit != (tunnel.Exit{Code: 130}) {
			t.Errorf("after SIGINT: %+v", exit)
		}
		before := e.processes("a")
		c = waiting()
		during := e.processes("a")
		c.leave()
		if after := slices.DeleteFunc(slices.Clone(during), gone); len(during) < len(before)+2 || len(after) != len(before) {
			t.Errorf("processes before the command %v, with it %v, after its client left %v", before, during, after)
		}
		c = waiting()
		beside(t, e, "/box", "write", "done", "x")
		if x := nextExit(t, e, 0).Completion; x.Outcome != jobs.OutcomeSucceeded {
			t.Errorf("%+v", x)
		}
		if _, exit := c.finish(); exit.Code == 0 {
			t.Errorf("after the job's end: %+v", exit)
		}
	})
}
