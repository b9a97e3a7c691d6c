package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Shell runs scripts for /bin/sh on one host, or on this machine.
type Shell struct {
	// Account is the user and group ID of the commands if root runs the tests. 0 is root.
	// On this machine, the account must be able to enter the directory $TMPDIR.
	Account int

	bed    *Bed
	holder int    // the process that holds the host's namespaces; 0 on this machine
	listen string // where a control plane listens; "" is a free loopback port
}

// As returns a shell on the same host for another account.
func (s *Shell) As(account int) *Shell {
	other := *s
	other.Account = account
	return &other
}

// Command returns a command that runs a script in the bed's directory. It is killed if it hangs.
func (s *Shell) Command(script string) *exec.Cmd {
	args, env := []string{"/bin/sh", "-c", script}, slices.Clone(s.bed.Env)
	attributes := new(syscall.SysProcAttr)
	if id := strconv.Itoa(s.Account); s.holder != 0 {
		args = append([]string{"nsenter", "--target", strconv.Itoa(s.holder), "--net", "--mount", "--uts",
			"--setuid", id, "--setgid", id, "env", "-C", s.bed.Dir}, args...)
		env = append(env, "TMPDIR=/tmp")
	} else if s.Account != 0 && os.Geteuid() == 0 {
		attributes.Credential = &syscall.Credential{Uid: uint32(s.Account), Gid: uint32(s.Account)}
	}
	ctx, cancel := context.WithTimeout(context.Background(), await.Within(5*time.Minute)) // not t.Context, which ends before cleanups run
	s.bed.TB.Cleanup(cancel)
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Dir, c.Env, c.SysProcAttr = s.bed.Dir, env, attributes
	return c
}

// Sh runs a script that must succeed, and returns its standard output.
func (s *Shell) Sh(format string, args ...any) string {
	s.bed.TB.Helper()
	var stderr strings.Builder
	script := fmt.Sprintf(format, args...)
	c := s.Command(script)
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		s.bed.TB.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}

// Try runs a script that may fail, and returns its standard output and error.
func (s *Shell) Try(format string, args ...any) (string, error) {
	out, err := s.Command(fmt.Sprintf(format, args...)).CombinedOutput()
	return string(out), err
}

// Until repeats a script until it succeeds, and returns its combined output.
func (s *Shell) Until(format string, args ...any) (out string) {
	s.bed.TB.Helper()
	what := func() string { return fmt.Sprintf(format, args...) + ": " + out }
	await.UntilWithin(s.bed.TB, 90*time.Second, what, func() bool {
		var err error
		out, err = s.Try(format, args...)
		return err == nil
	})
	return out
}

// Start runs one command in the background. Its output is appended to NAME.log in the bed's directory.
func (s *Shell) Start(name, command string) *Process {
	s.bed.TB.Helper()
	return start(s.bed.TB, s.Command("exec "+command), filepath.Join(s.bed.Dir, name+".log"))
}

// Control starts a control plane with the data directory "control", waits until it serves, and
// makes it the server of all commands. The bus, gossip and discovery are off unless flags turn them on.
func (s *Shell) Control(flags string) *Process {
	s.bed.TB.Helper()
	return s.serve("control", flags)
}

// Up is like Control, but also runs a worker in the same process.
func (s *Shell) Up(flags string) *Process {
	s.bed.TB.Helper()
	return s.serve("up", flags).stopInOrder()
}

func (s *Shell) serve(command, flags string) *Process {
	s.bed.TB.Helper()
	listen := s.listen
	if listen == "" {
		listen = testenv.FreeAddress(s.bed.TB)
	}
	p := s.Start("control", fmt.Sprintf("entropy %s --data control --listen %s --no-bus --no-gossip --no-discovery %s", command, listen, flags))
	s.bed.Env = append(s.bed.Env, "ENTROPY_SERVER="+p.URL(), "ENTROPY_TOKEN_FILE="+s.bed.Dir+"/control/admin.token")
	return p
}

// Worker starts a worker of the bed's control plane, with a data directory of the same name, and
// waits until it has registered.
func (s *Shell) Worker(name, flags string) *Process {
	s.bed.TB.Helper()
	return s.WorkerUnder("", name, flags)
}

// WorkerUnder is like Worker, but starts it through a wrapper command.
func (s *Shell) WorkerUnder(wrapper, name, flags string) *Process {
	s.bed.TB.Helper()
	p := s.Start(name, wrapper+fmt.Sprintf(" entropy worker --name %s --data %[1]s --token-file control/worker.token "+
		"--no-gossip --no-discovery --container-runtime none %s", name, flags)).stopInOrder()
	p.Await(`"registered"`)
	return p
}

// stopInOrder gives a worker time to remove its cgroups before it is killed at the end of the test.
func (p *Process) stopInOrder() *Process {
	p.t.Cleanup(func() {
		p.Signal(syscall.SIGTERM)
		p.Signal(syscall.SIGCONT)
		select {
		case <-p.ended:
		case <-time.After(await.Scaled(10 * time.Second)):
		}
	})
	return p
}
