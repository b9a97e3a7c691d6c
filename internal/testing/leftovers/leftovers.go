// Package leftovers cleans up after a test run or demo, even one that is killed. It removes processes, mounts,
// directories and network namespaces. A separate guard process waits for the run to exit and then does the cleanup.
//
// A run keeps all its files under one directory. Its processes are identified by that path in their command line,
// environment or working directory.
package leftovers

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// guardVariable passes the run's directory to the guard, and to child processes, which then start no guard of their own.
const guardVariable = "ENTROPY_GUARDED"

// shm is Linux's in-memory file system.
const shm = "/dev/shm"

// Run runs a package's tests with a guarded temporary directory, and returns their exit code. A TestMain whose tests
// start processes should end with os.Exit(leftovers.Run(m)), after it has handled any helper-process modes.
func Run(m *testing.M) int {
	Main() // does not return if a parent test process started this one as its cleanup guard
	hideEngines()
	if os.Getenv(guardVariable) != "" { // a parent process has already started a guard
		return m.Run()
	}
	dir, err := Guard("et") // a short name, because socket paths are limited to 108 bytes
	if err != nil {
		fmt.Fprintln(os.Stderr, "what these tests leave when they are killed stays:", err)
		return m.Run()
	}
	code := m.Run()
	Sweep(dir)
	return code
}

// NoEngines holds environment variables that hide the machine's container engines from the tests' workers, which would
// otherwise probe them. Each points to a path that cannot exist. For podman that is its configuration file, without
// which it does not start. A test that sets up an engine overrides these variables.
var NoEngines = []string{"CONTAINERS_CONF=" + nowhere, "DOCKER_HOST=unix://" + nowhere, "CONTAINERD_ADDRESS=" + nowhere}

const nowhere = os.DevNull + "/none"

func hideEngines() {
	for _, entry := range NoEngines {
		name, value, _ := strings.Cut(entry, "=")
		_ = os.Setenv(name, value)
	}
	for _, name := range []string{"DOCKER_CONTEXT", "CONTAINER_HOST", "CONTAINER_CONNECTION"} {
		_ = os.Unsetenv(name)
	}
}

// Guard creates a directory and sets it as TMPDIR for this process and its children. It also starts the guard, which
// calls [Sweep] on the directory when this process exits. The program must call [Main] first.
func Guard(prefix string) (dir string, err error) {
	if dir, err = os.MkdirTemp("", prefix); err != nil {
		return "", err
	}
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	guard := exec.Command(self)
	guard.Env = []string{guardVariable + "=:" + dir, "PATH=" + os.Getenv("PATH")}
	guard.Dir, guard.SysProcAttr = "/", &syscall.SysProcAttr{Setsid: true}
	end, err := guard.StdinPipe() // closed when this process exits
	if err == nil {
		err = guard.Start()
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(dir))
	}
	keep = end
	return dir, errors.Join(os.Setenv("TMPDIR", dir), os.Setenv(guardVariable, dir))
}

// keep holds the write end of the guard's pipe.
var keep io.Closer //nolint:unused // else it would be collected, and closed

// Main runs the guard and exits if this process was started as one. Otherwise it returns immediately.
func Main() {
	dir, ok := strings.CutPrefix(os.Getenv(guardVariable), ":")
	if !ok {
		return
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	Sweep(dir)
	os.Exit(0)
}

// Memory returns a temporary directory in memory, or on disk if that is not possible. It is for tests that simulate disk
// faults on thousands of copies of their data.
func Memory(t testing.TB) string {
	run := os.Getenv(guardVariable)
	if run == "" {
		return t.TempDir()
	}
	parent := filepath.Join(shm, filepath.Base(run))
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Sweep kills the processes that belong to dir, unmounts everything under it, and removes it. It also deletes test
// network namespaces whose creators have exited.
func Sweep(dir string) {
	jobs := jobsOf(dir)
	for range 200 { // a killed process may have just started another
		n := killAll(dir)
		for _, j := range jobs {
			n += killAll(j)
		}
		if n == 0 {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	for _, j := range jobs {
		_ = os.RemoveAll(j)
	}
	unmount(dir)
	removeNamespaces()
	_ = os.RemoveAll(filepath.Join(shm, filepath.Base(dir)))
	if os.RemoveAll(dir) != nil { // without root, a read-only directory cannot be emptied
		_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, _ error) error {
			if d != nil && d.IsDir() {
				_ = os.Chmod(path, 0o700)
			}
			return nil
		})
		_ = os.RemoveAll(dir)
	}
}

// jobsOf returns the job directories that workers under dir created elsewhere, for jobs that run under separate
// accounts. Each has a file that names its worker's directory.
func jobsOf(dir string) (jobs []string) {
	for _, parent := range []string{filepath.Dir(dir), "/var/lib", "/var/tmp"} {
		files, _ := filepath.Glob(filepath.Join(parent, "entropy-jobs-*", "worker"))
		for _, file := range files {
			if b, err := os.ReadFile(file); err == nil && strings.HasPrefix(string(b), dir+"/") {
				jobs = append(jobs, filepath.Dir(file))
			}
		}
	}
	return jobs
}

// killAll kills the processes that belong to dir, and returns how many there were.
func killAll(dir string) (n int) {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() || !belongs(pid, dir) {
			continue
		}
		if syscall.Kill(pid, syscall.SIGKILL) == nil {
			n++
		}
	}
	return n
}

func belongs(pid int, dir string) bool {
	proc := filepath.Join("/proc", strconv.Itoa(pid))
	stat, err := os.ReadFile(filepath.Join(proc, "stat"))
	if err != nil || bytes.Contains(stat, []byte(") Z ")) { // ignore zombies
		return false
	}
	if cwd, err := os.Readlink(filepath.Join(proc, "cwd")); err == nil && (cwd == dir || strings.HasPrefix(cwd, dir+"/")) {
		return true
	}
	for _, file := range []string{"cmdline", "environ"} {
		if b, err := os.ReadFile(filepath.Join(proc, file)); err == nil && bytes.Contains(b, []byte(dir)) {
			return true
		}
	}
	return false
}

// unmount unmounts everything under dir, innermost first.
func unmount(dir string) {
	b, _ := os.ReadFile("/proc/self/mounts")
	var below []string
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && strings.HasPrefix(f[1], dir+"/") {
			below = append(below, f[1])
		}
	}
	slices.Reverse(below)
	for _, path := range below {
		_ = exec.Command("umount", "--lazy", path).Run()
	}
}

// namespace matches the name of a test network namespace, and captures the PID of its creator.
var namespace = regexp.MustCompile(`^ent(\d+)\D`)

func removeNamespaces() {
	entries, _ := os.ReadDir("/run/netns")
	for _, e := range entries {
		m := namespace.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		if pid, _ := strconv.Atoi(m[1]); syscall.Kill(pid, 0) == syscall.ESRCH {
			_ = exec.Command("ip", "netns", "del", e.Name()).Run()
		}
	}
}
