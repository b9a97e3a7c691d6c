package hostcheck

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
)

// TestMain gives the tests a temporary directory that an ordinary account can enter.
func TestMain(m *testing.M) {
	if urls := os.Getenv(envExecutor); urls != "" {
		runExecutor(urls)
	}
	leftovers.Main()
	err := os.Setenv("TMPDIR", "/tmp")
	dir, gerr := leftovers.Guard("hosts")
	if err = errors.Join(err, gerr, os.Chmod(dir, 0o711)); err != nil {
		fmt.Fprintln(os.Stderr, "hostcheck:", err)
		os.Exit(1)
	}
	code := leftovers.Run(m)
	leftovers.Sweep(dir)
	os.Exit(code)
}

// nobody runs the programs if the tests run as root, whom RLIMIT_NPROC does not bind.
const nobody = 65534

// lab is a directory in which an ordinary account runs entropy.
type lab struct {
	*testing.T
	dir  string
	env  []string
	tick *time.Ticker // paces polls that start a process
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newLab(t *testing.T) *lab {
	t.Parallel()
	return openLab(t)
}

func openLab(t *testing.T) *lab {
	binary := program.Entropy(t)
	dir, err := os.MkdirTemp("", "lab") // TestMain removes it, and what still runs there
	must(t, err)
	must(t, os.Chmod(dir, 0o777))
	if out, err := exec.Command("cp", binary, dir+"/entropy").CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	return &lab{t, dir, []string{"HOME=" + dir, "PATH=" + dir + ":/usr/bin:/bin", "GORACE=" + os.Getenv("GORACE"), "ENTROPY_TOKEN_FILE=" + dir + "/control/admin.token"}, time.NewTicker(time.Second)}
}

func (l *lab) command(script string) *exec.Cmd {
	c := exec.CommandContext(await.Context(l, 5*time.Minute), "/bin/sh", "-c", script)
	c.Dir, c.Env, c.SysProcAttr = l.dir, l.env, &syscall.SysProcAttr{}
	if os.Geteuid() == 0 {
		c.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return c
}

// sh runs a script that must succeed, and returns its standard output.
func (l *lab) sh(format string, args ...any) string {
	l.Helper()
	var stderr strings.Builder
	c := l.command(fmt.Sprintf(format, args...))
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		l.Fatalf("%s: %v\n%s%s", c.Args[2], err, out, &stderr)
	}
	return string(out)
}

// start runs a server until the test ends. Its output goes to NAME.log.
func (l *lab) start(name, command string) (pid int) {
	c := l.command("exec " + command + " >" + name + ".log 2>&1")
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	c.WaitDelay = await.Within(10 * time.Second)
	must(l.T, c.Start())
	l.Cleanup(func() {
		_ = c.Wait() // it is stopped by the end of the test's context
		if l.Failed() {
			l.Logf("%s.log:\n%s", name, l.read(name+".log"))
		}
	})
	return c.Process.Pid
}

func (l *lab) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(l.dir, name)) // it may not exist yet
	return string(b)
}

// control starts a control plane, makes it the default server, and returns its address.
func (l *lab) control(flags string) (pid int, address string) {
	pid = l.start("control", "entropy control --data control --listen 127.0.0.1:0 --no-bus --no-gossip --no-discovery --lease-ttl 10m "+flags)
	await.Until(l, "the control plane", func() bool { return strings.Contains(l.read("control.log"), "join workers with") })
	url := strings.TrimSpace(l.read("control/control.url"))
	l.env = append(l.env, "ENTROPY_SERVER="+url)
	_, address, _ = strings.Cut(url, "://")
	return pid, address
}

// worker starts a worker and waits until it has registered.
func (l *lab) worker(flags string) (pid int) {
	must(l.T, os.RemoveAll(l.dir+"/worker.log"))
	pid = l.start("worker", "entropy worker --name w --data worker --slots 4 --no-gossip --no-discovery --container-runtime none "+flags)
	await.Until(l, "the worker", func() bool { return strings.Contains(l.read("worker.log"), `"registered"`) })
	return pid
}

// submit submits a job that may run only once. It writes an artifact of so many lines and
// the file ID.started. When ID.go exists, it prints those lines, writes ID.printed and exits with a code.
func (l *lab) submit(id string, lines, code int) {
	l.Helper()
	l.sh(`entropy submit --id %s --no-retry --artifact copy -- sh -c '
		seq %d >copy; touch $0.started; until test -e $0.go; do sleep 0.05; done
		cat copy; touch $0.printed; exit %d' $PWD/%[1]s`, id, lines, code)
}

// verify waits for a job of submit, and checks its outcome, its output and its artifact.
func (l *lab) verify(id string, lines, code int) {
	l.Helper()
	var j entropy.Job
	must(l.T, json.Unmarshal([]byte(l.sh("entropy wait %s >/dev/null 2>&1; entropy job %[1]s -o json", id)), &j))
	want := entropy.Succeeded
	if code != 0 {
		want = entropy.Failed
	}
	if j.State != want || j.Attempt != 1 || j.Losses != 0 || j.ExitCode == nil || *j.ExitCode != code {
		l.Fatalf("want exit code %d in one attempt:\n%s", code, l.sh("entropy job %s", id))
	}
	l.sh("seq %d >want; entropy logs %s 2>/dev/null | cmp - want && entropy artifacts get %[2]s -O %[2]s.out && cmp %[2]s.out/copy want", lines, id)
}
