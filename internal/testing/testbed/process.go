package testbed

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// Process is a program that runs in the background until the test ends.
type Process struct {
	t      testing.TB
	cmd    *exec.Cmd // the current run
	ended  chan struct{}
	log    string // the file that collects the output of all runs
	offset int    // where the current run's output starts
}

// Start starts a command, and collects its standard output and error in a log.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	return start(t, cmd, filepath.Join(t.TempDir(), "log"))
}

func start(t testing.TB, cmd *exec.Cmd, log string) *Process {
	t.Helper()
	p := &Process{t: t, cmd: cmd, log: log}
	p.Restart()
	t.Cleanup(func() {
		p.Kill()
		if text := p.Log(); t.Failed() && text != "" {
			t.Logf("%s wrote:\n%s", cmd, text[max(0, len(text)-5000):])
		}
	})
	return p
}

// Restart runs the same command again. The process must have ended.
func (p *Process) Restart() {
	p.t.Helper()
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	check(p.t, err)
	defer log.Close()
	p.offset += len(p.Log())
	cmd := &exec.Cmd{Path: p.cmd.Path, Args: p.cmd.Args, Env: p.cmd.Env, Dir: p.cmd.Dir,
		SysProcAttr: p.cmd.SysProcAttr, Stdout: log, Stderr: log}
	check(p.t, cmd.Start())
	ended := make(chan struct{})
	p.cmd, p.ended = cmd, ended
	go func() {
		_ = cmd.Wait() // Process.Wait reports the exit code
		close(ended)
	}()
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Log returns the output since the last start.
func (p *Process) Log() string {
	text, _ := os.ReadFile(p.log) // the test may have removed it
	return string(text[min(p.offset, len(text)):])
}

// Signal sends a signal, unless the process has ended.
func (p *Process) Signal(s syscall.Signal) { _ = p.cmd.Process.Signal(s) }

// Wait waits for the process to end, and returns its exit code, or -1 if a signal ended it.
func (p *Process) Wait() int {
	p.t.Helper()
	await.Value(p.t, "the end of "+p.cmd.String(), p.ended)
	return p.cmd.ProcessState.ExitCode()
}

// Stop sends a signal, and waits as Wait does.
func (p *Process) Stop(s syscall.Signal) int {
	p.t.Helper()
	p.Signal(s)
	return p.Wait()
}

// Kill ends the process with SIGKILL. Its children keep running.
func (p *Process) Kill() { p.Stop(syscall.SIGKILL) }

// Await waits until the log matches a regular expression, and returns the last capture group, or the whole match if
// there is no group. The test fails if the process ends first.
func (p *Process) Await(pattern string) string {
	p.t.Helper()
	expression := regexp.MustCompile(pattern)
	var match []string
	await.Until(p.t, pattern+" in the output of "+p.cmd.String(), func() (ended bool) {
		select {
		case <-p.ended:
			ended = true
		default:
		}
		match = expression.FindStringSubmatch(p.Log())
		return match != nil || ended
	})
	if match == nil {
		p.t.Fatalf("%s ended with %d before it wrote %s", p.cmd, p.Wait(), pattern)
	}
	return strings.TrimSpace(match[len(match)-1])
}

// URL waits until a control plane serves, and returns its address.
func (p *Process) URL() string {
	p.t.Helper()
	return p.Await(`(?:control plane|Entropy is up) at (https?://\S*\d)`)
}
