package supervisor

import (
	"bytes"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// client is an interactive client attached to a job's console.
type client struct {
	peer     *tunnel.Peer
	out, err bytes.Buffer // complete once peer is done
}

// stay attaches a client to an assignment's console.
func stay(t *testing.T, e *Engine, id entropy.AssignmentID) *client {
	t.Helper()
	c, err := e.consoles.find(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	me := new(client)
	me.peer = tunnel.New(tunnel.Config{Out: 1, In: []io.Writer{&me.out, &me.err}, OnlyIn: true})
	t.Cleanup(me.peer.Close)
	near, far := net.Pipe()
	go c.peer.Serve(far)
	go me.peer.Serve(near)
	return me
}

func withConsole(it StartItem, tty bool) StartItem {
	it.Assignment.Spec.Console = &entropy.Console{TTY: tty, Rows: 33, Cols: 111}
	return it
}

// A job with a console does not start until its client attaches. It reads the client's input, and all its output goes
// to both the client and the logs.
func TestConsoleBeginsWithItsClient(t *testing.T) {
	everyWay(t, func(t *testing.T, e *Engine) {
		begin(t, e, withConsole(sh("a", "cat; echo to-stderr >&2; exit 3"), false), withConsole(sh("b", "echo ran"), false))
		if l := e.consoles.unattended(); len(l) != 2 {
			t.Errorf("without a client are %+v", l)
		}
		e.Stop([]jobs.StopDirective{{AssignmentID: "b", Reason: entropy.ReasonCancel}})
		if x := nextExit(t, e, 0); x.ID() != "b" || x.Completion.Reason != entropy.ReasonCancel || x.Stdout > 0 {
			t.Errorf("canceled before its client came: %+v", x)
		}
		c := stay(t, e, "a")
		_, _ = io.WriteString(c.peer.Out(0), "hello")
		_ = c.peer.Out(0).Close()
		x := nextExit(t, e, 1)
		await.Value(t, "the end of the output", c.peer.Done())
		if c.out.String() != "hello" || c.err.String() != "to-stderr\n" || x.Completion.ExitCode == nil || *x.Completion.ExitCode != 3 {
			t.Errorf("the client got %q and %q, the exit is %+v", c.out.String(), c.err.String(), x.Completion)
		}
		if b, _ := os.ReadFile(e.root.Dir("a").Log("stdout")); string(b) != "hello" {
			t.Errorf("the log has %q", b)
		}
	})
}

// An interactive shell ignores TERM. Stopping it also hangs up its terminal, so it exits without KILL.
func TestConsoleHangsUp(t *testing.T) {
	e := testEngine(t, t.TempDir())
	it := withConsole(sh("a", `trap '' TERM; trap 'echo bye; exit 7' HUP; stty size; echo ready; while :; do read x; done`), true)
	it.Assignment.Spec.Grace = entropy.Duration(await.Within(await.Limit))
	begin(t, e, it)
	c := stay(t, e, "a")
	await.Until(t, "stty has ended", func() bool { // otherwise the shell prints a hangup message for stty
		b, _ := os.ReadFile(e.root.Dir("a").Log("stdout"))
		return strings.Contains(string(b), "ready")
	})
	e.Stop([]jobs.StopDirective{{AssignmentID: "a", Reason: entropy.ReasonCancel}})
	x := nextExit(t, e, 0)
	await.Value(t, "the end of the output", c.peer.Done())
	if c.out.String() != "33 111\r\nready\r\nbye\r\n" || x.Completion.ExitCode == nil || *x.Completion.ExitCode != 7 {
		t.Errorf("it wrote %q, the exit is %+v", c.out.String(), x.Completion)
	}
}

// A job ends, with all its output, even if a process outside it holds its terminal open.
func TestConsoleEndsWhileItsTerminalIsOpen(t *testing.T) {
	testenv.Integration(t)
	if runtime.GOOS != "linux" {
		t.Skip("terminals support deadlines only on Linux")
	}
	e := testEngine(t, t.TempDir())
	begin(t, e, withConsole(sh("a", "tty; read x; seq 3000"), true))
	c := stay(t, e, "a")
	await.Until(t, "the job names its terminal", func() bool { return strings.HasSuffix(logOf(t, e, "a", "stdout"), "\n") })
	held, err := os.OpenFile(strings.TrimSpace(logOf(t, e, "a", "stdout")), os.O_WRONLY|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	c.peer.Resize(40, 120) // must not switch the terminal to blocking mode
	_, _ = io.WriteString(c.peer.Out(0), "\n")
	x := nextExit(t, e, 0).Completion
	await.Value(t, "the end of the output", c.peer.Done())
	if x.Outcome != jobs.OutcomeSucceeded || !strings.HasSuffix(c.out.String(), "\n3000\r\n") {
		t.Errorf("%d bytes of output, %+v", c.out.Len(), x)
	}
}

// A detachable job starts without its client after a while, and does not count as abandoned.
func TestDetachableConsole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := withConsole(sh("a", "true"), false).Assignment
		a.Spec.Env = map[string]string{propagate.Detachable: "1"}
		all, c, began := newConsoles(), newConsole(&a, nil), time.Now()
		defer c.peer.Close()
		all.add(c)
		if err := c.await(nil, nil); err != nil || time.Since(began) != detachTimeout || len(all.unattended()) > 0 {
			t.Errorf("after %s, %v are without a client: %v", time.Since(began), all.unattended(), err)
		}
		if _, err := c.tap(0).Write(make([]byte, 4*tunnel.Window)); err != nil {
			t.Error(err)
		}
	})
}
