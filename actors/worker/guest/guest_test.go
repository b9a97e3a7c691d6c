package guest

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain lets the test binary act as a guest (the server that runs commands on a node of a multi-node job), and as
// the client that sends it those commands.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == Argument {
		os.Exit(Main(os.Args[2:]))
	}
	os.Exit(leftovers.Run(m))
}

// attempt simulates a job on two nodes, called members. It holds the credential files of both, and the guest process
// that accepts commands on the second.
type attempt struct {
	passes [2]string
	guest  *exec.Cmd
	log    *bytes.Buffer
}

func newAttempt(t *testing.T) *attempt {
	t.Helper()
	var err error
	port := testenv.FreePort(t)
	places, keys := make([]jobs.MemberPlace, 2), make([][]byte, 2)
	for i := range places {
		places[i] = jobs.MemberPlace{Address: "127.0.0.1", Port: port}
		if keys[i], places[i].Key, err = NewKey(); err != nil {
			t.Fatal(err)
		}
	}
	a := &attempt{log: new(bytes.Buffer)}
	for i := range places {
		a.passes[i] = filepath.Join(t.TempDir(), "pass")
		p := Pass{Rank: i, Key: keys[i], Places: places}
		if err := p.Write(a.passes[i]); err != nil {
			t.Fatal(err)
		}
	}
	a.guest = exec.Command(os.Args[0], Argument, Serve, a.passes[1])
	a.guest.Stderr = a.log
	if err := a.guest.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = a.guest.Process.Kill() // the process may have exited already
		_ = a.guest.Wait()
	})
	return a
}

// start returns a local command that runs the given shell words on the guest.
func (a *attempt) start(words ...string) *exec.Cmd {
	return exec.Command(os.Args[0], append([]string{Argument, Start, a.passes[0]}, words...)...)
}

// proves J-13: a remote command's standard streams and exit code are relayed to the process that started it.
func TestStart(t *testing.T) {
	t.Parallel()
	a := newAttempt(t)
	cmd := a.start("-x", "alice@member-1", "read x; echo", `"$x";`, "echo bad >&2;", "exit 7")
	var out, bad bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader("two  words\n"), &out, &bad
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != 7 || out.String() != "two  words\n" || bad.String() != "bad\n" {
		t.Errorf("%v, output %q, errors %q", err, &out, &bad)
	}
	said, err := a.start("member-2", "true").CombinedOutput()
	if err == nil || !strings.Contains(string(said), "not a member") {
		t.Errorf("%v: %s", err, said)
	}
}

// proves S-4: only member 0 of the same attempt can start commands on a guest.
func TestOnlyTheFirstMember(t *testing.T) {
	t.Parallel()
	a, other := newAttempt(t), newAttempt(t)
	stranger, err := readPass(other.passes[0])
	if err != nil {
		t.Fatal(err)
	}
	mine, err := readPass(a.passes[0])
	if err != nil {
		t.Fatal(err)
	}
	stranger.Places[1] = mine.Places[1] // the stranger knows the guest's address and public key
	forged := filepath.Join(t.TempDir(), "pass")
	if err := stranger.Write(forged); err != nil {
		t.Fatal(err)
	}
	mark := filepath.Join(t.TempDir(), "mark")
	said, err := exec.Command(os.Args[0], Argument, Start, forged, "member-1", "touch "+mark).CombinedOutput()
	if err == nil {
		t.Errorf("it was taken: %s", said)
	}
	if _, err := os.Stat(mark); err == nil {
		t.Error("the command of a stranger ran")
	}
}

// proves J-14: a remote command ends when the process that started it ends. A guest that is told to stop waits for its commands.
func TestEnds(t *testing.T) {
	t.Parallel()
	a := newAttempt(t)
	file := func(name string) string { return filepath.Join(t.TempDir(), name) }
	pid, ended := file("pid"), file("ended")
	long := func(trap string) *exec.Cmd {
		cmd := a.start("member-1", "trap '"+trap+"' TERM; echo $$ > "+pid+".new; mv "+pid+".new "+pid+"; while :; do sleep 0.05; done")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		await.Until(t, "the command runs", func() bool { _, err := os.Stat(pid); return err == nil })
		return cmd
	}
	cmd := long("exit 0")
	text, err := os.ReadFile(pid)
	if err != nil {
		t.Fatal(err)
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	await.Until(t, "the command has ended with its starter", func() bool { return n > 0 && syscall.Kill(n, 0) != nil })
	if err := os.Remove(pid); err != nil {
		t.Fatal(err)
	}
	cmd = long("touch " + ended + "; exit 0")
	text, err = os.ReadFile(pid)
	if err != nil {
		t.Fatal(err)
	}
	n, _ = strconv.Atoi(strings.TrimSpace(string(text)))
	_ = a.guest.Process.Signal(syscall.SIGTERM)
	_ = syscall.Kill(n, syscall.SIGTERM) // the worker also sends SIGTERM to every process of the run
	if err := a.guest.Wait(); err != nil {
		t.Errorf("the guest ended with %v: %s", err, a.log)
	}
	if _, err := os.Stat(ended); err != nil {
		t.Error("the guest did not wait for its command")
	}
	_ = cmd.Wait()
}

// When a remote task is killed, the job's first node checks at once whether the guest on the task's node still answers.
// If the guest was signaled too, as in a host shutdown, it must not answer. Otherwise the interrupted job would count
// as a success.
func TestShutdownIsKnownBeforeTheTaskEnds(t *testing.T) {
	t.Parallel()
	p, err := readPass(newAttempt(t).passes[0])
	if err != nil {
		t.Fatal(err)
	}
	code, err := p.run(1, Command{Shell: "kill $PPID $$", Task: true, Stdin: strings.NewReader(""), Stdout: os.Stdout, Stderr: os.Stderr})
	if answers := p.Answers(1, true); code != 128+int(syscall.SIGTERM) || err != nil || answers {
		t.Errorf("exit code %d, error %v, the guest answers: %t", code, err, answers)
	}
}

// In a host shutdown, a task may get SIGTERM and exit, even with code 0, before the guest gets its own SIGTERM. The
// guest therefore waits briefly for that signal before it reports how the task ended.
func TestATaskWaitsForTheShutdownSignal(t *testing.T) {
	t.Parallel()
	for _, task := range []string{"kill $$", "trap 'exit 0' TERM; sleep 1; kill $$"} { // exit 0 causes a wait only after a long enough run
		client, server := net.Pipe()
		go serveCommand(server, func(grace time.Duration) bool { return grace > 0 })
		end, err := (&Command{Shell: task, Stdin: strings.NewReader(""), Stdout: os.Stdout, Stderr: os.Stderr}).exchange(client, new(atomic.Bool))
		if client.Close(); err != nil || !end.Stopped {
			t.Errorf("%s: ended as %+v, error %v", task, end, err)
		}
	}
}
