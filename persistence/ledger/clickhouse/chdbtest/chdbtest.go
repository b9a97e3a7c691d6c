// Package chdbtest starts a ClickHouse server for tests and benchmarks. It runs the chdb engine in a separate process
// and implements enough of the HTTP protocol for clickhouse-go. Timings reflect the engine alone, with no real
// network and one query at a time.
package chdbtest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Server is a ClickHouse test server, which may be running or stopped.
type Server struct {
	Addr string // HOST:PORT; unchanged by a restart
	Dir  string // the data directory

	lib, bin string
	password string
	cmd      *exec.Cmd
	stdin    io.Closer
}

// URL returns the URL to which clients connect.
func (s *Server) URL() string { return "http://" + s.Addr }

// Start starts a server and kills it when the test ends. It skips the test if the engine is unsupported on this
// machine or cannot be downloaded. In CI, a failed download fails the test.
func Start(t testing.TB) *Server { return StartWith(t, "") }

// StartWith is like [Start], but sets a password for the user "default".
func StartWith(t testing.TB, password string) *Server {
	t.Helper()
	testenv.Integration(t)
	ctx, done := context.WithTimeout(context.Background(), 8*time.Minute)
	defer done()
	if _, err := Library(ctx); err != nil {
		if os.Getenv("CI") != "" && !errors.Is(err, ErrUnsupported) {
			t.Fatalf("the engine of ClickHouse: %v", err)
		}
		testenv.Missing(t, "the ClickHouse engine is not available: %v", err)
	}
	s, err := launch(ctx, testenv.FreeAddress(t), t.TempDir(), password)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Kill)
	return s
}

// Launch starts a server with its data in dir.
func Launch(ctx context.Context, dir, password string) (*Server, error) {
	return launch(ctx, "127.0.0.1:0", dir, password)
}

func launch(ctx context.Context, addr, dir, password string) (*Server, error) {
	lib, err := Library(ctx)
	if err != nil {
		return nil, err
	}
	bin, err := build()
	if err != nil {
		return nil, err
	}
	s := &Server{Addr: addr, Dir: dir, lib: lib, bin: bin, password: password}
	return s, s.Restart()
}

// build builds the server once per process, without the race detector, which would see the engine's memory. It
// unlinks the binary, so that nothing is left behind, and returns a path to its open file descriptor.
var build = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "chdbserver-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a leftover in a temporary folder
	bin := filepath.Join(dir, "chdbserver")
	out, err := exec.Command("go", "build", "-o", bin, "github.com/entropy-fabric/entropy/persistence/ledger/clickhouse/chdbtest/server").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build the server: %w\n%.2000s", err, out)
	}
	program, err = os.Open(bin)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), program.Fd()), nil // use this process's descriptor: a child may overwrite its copy before exec
})

// program is the server binary, kept open for the life of this process.
var program *os.File

// Restart starts a stopped server again, with the same address and data.
func (s *Server) Restart() error {
	cmd := exec.Command(s.bin, "-lib", s.lib, "-data", s.Dir, "-listen", s.Addr, "-password", s.password)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return fmt.Errorf("the server did not start: %w", errors.Join(err, cmd.Wait()))
	}
	s.cmd, s.stdin, s.Addr = cmd, in, strings.TrimSpace(line)
	return nil
}

// Kill stops the server with SIGKILL, as in a crash. It is idempotent.
func (s *Server) Kill() {
	if s.cmd == nil {
		return
	}
	_ = s.cmd.Process.Kill() // it may have exited already
	_ = s.cmd.Wait()         // it was killed
	_ = s.stdin.Close()      // the process is gone
	s.cmd = nil
}

// CPUTime returns the CPU time that the server has used since it started.
func (s *Server) CPUTime() (time.Duration, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.cmd.Process.Pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(b), ") ") // skip the command name
	f := strings.Fields(rest)
	if len(f) < 13 {
		return 0, fmt.Errorf("%q is no state of a process", b)
	}
	user, err := strconv.ParseInt(f[11], 10, 64) // proc(5): utime and stime, in hundredths of a second
	system, err2 := strconv.ParseInt(f[12], 10, 64)
	return time.Duration(user+system) * 10 * time.Millisecond, errors.Join(err, err2)
}
