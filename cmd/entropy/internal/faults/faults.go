// Package faults injects faults into a local worker or control plane. It simulates a power loss, a freeze, a network
// partition, a slow CPU or a full disk. [Node.Heal] undoes every fault.
package faults

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// process describes a process found in /proc.
type process struct {
	pid, parent int
	state       byte
	argv        []string
}

// Node is a worker or a control plane on this machine, identified by its data directory.
type Node struct {
	dir string
	log string // file for the node's output after a restart

	mu      sync.Mutex
	argv    []string // command line of the node's main process, for restarting it
	env     []string
	cwd     string
	stopped []int // PIDs that were sent SIGSTOP
	slow    chan struct{}
	slowed  sync.WaitGroup
	filled  string
}

// Find returns the running node that uses the data directory dir. It returns CodeNotFound if there is none, and
// CodeForbidden if the node belongs to another user.
func Find(dir string) (*Node, error) {
	abs, err := filepath.Abs(dir)
	if err == nil {
		abs, err = filepath.EvalSymlinks(abs)
	}
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "%v", err).WithHint("name the data directory of a node on this machine")
	}
	n := &Node{dir: abs, log: filepath.Join(os.TempDir(), "entropy-"+filepath.Base(abs)+".log")}
	agent, _, err := n.processes()
	if err != nil {
		return nil, err
	}
	if agent == 0 {
		return nil, entropy.Errorf(entropy.CodeNotFound, "no entropy process works with %s", abs).WithHint("start the node first; it must be on this machine")
	}
	proc := filepath.Join("/proc", strconv.Itoa(agent))
	argv, err1 := os.ReadFile(filepath.Join(proc, "cmdline"))
	env, err2 := os.ReadFile(filepath.Join(proc, "environ"))
	cwd, err3 := os.Readlink(filepath.Join(proc, "cwd"))
	exe, err4 := os.Readlink(filepath.Join(proc, "exe"))
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return nil, entropy.Errorf(entropy.CodeForbidden, "process %d cannot be looked at: %v", agent, err).WithHint("run this as the user of the node")
	}
	n.argv, n.env, n.cwd = fields(argv), fields(env), cwd
	n.argv[0] = strings.TrimSuffix(exe, " (deleted)")
	return n, nil
}

// roles lists the subcommands that identify a process as part of a node.
var roles = []string{"worker", "control", "up", "supervisor"}

func fields(b []byte) []string { return strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00") }

// processes returns the PID of the node's main process (its agent), or 0 if that is not running. It also returns the
// PIDs of all the node's processes. These are the entropy processes that have the data directory in their arguments or
// a file open in it, together with their descendants.
func (n *Node) processes() (agent int, all []int, err error) {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return 0, nil, err
	}
	children := map[int][]process{}
	var roots []process
	for _, d := range dirs {
		p, ok := read(d)
		if !ok || p.pid == os.Getpid() {
			continue
		}
		children[p.parent] = append(children[p.parent], p)
		if len(p.argv) > 1 && (n.named(d, p.argv[1:]) || n.holds(d)) {
			roots = append(roots, p)
		}
	}
	for _, p := range roots {
		i := slices.IndexFunc(p.argv[1:], func(w string) bool { return slices.Contains(roles, w) })
		if i < 0 {
			continue // an unrelated program, such as an editor
		}
		if agent == 0 && p.argv[i+1] != "supervisor" {
			agent = p.pid
		}
		for queue := []int{p.pid}; len(queue) > 0; queue = queue[1:] {
			if slices.Contains(all, queue[0]) {
				continue
			}
			all = append(all, queue[0])
			for _, c := range children[queue[0]] {
				queue = append(queue, c.pid)
			}
		}
	}
	return agent, all, nil
}

// read parses a process's /proc directory. It returns false if the process has exited.
func read(dir string) (p process, ok bool) {
	stat, err := os.ReadFile(filepath.Join(dir, "stat"))
	if err != nil {
		return p, false
	}
	_, rest, _ := strings.Cut(string(stat[strings.LastIndexByte(string(stat), ')'):]), " ")
	f := strings.Fields(rest)
	if len(f) < 2 || f[0] == "Z" || f[0] == "X" {
		return p, false
	}
	p.state = f[0][0]
	p.pid, _ = strconv.Atoi(filepath.Base(dir))
	p.parent, _ = strconv.Atoi(f[1])
	argv, err := os.ReadFile(filepath.Join(dir, "cmdline"))
	p.argv = fields(argv)
	return p, err == nil
}

// named reports whether any of args is the data directory or a path inside it.
func (n *Node) named(proc string, args []string) bool {
	cwd, _ := os.Readlink(filepath.Join(proc, "cwd")) // fails for another user's process
	return slices.ContainsFunc(args, func(arg string) bool {
		if _, value, ok := strings.Cut(arg, "="); ok {
			arg = value
		}
		if arg == "" || !strings.Contains(arg, "/") && !filepath.IsAbs(arg) && cwd == "" {
			return false
		}
		if !filepath.IsAbs(arg) {
			arg = filepath.Join(cwd, arg)
		}
		return arg == n.dir || strings.HasPrefix(arg, n.dir+"/")
	})
}

// holds reports whether a process has a file open below the directory.
func (n *Node) holds(proc string) bool {
	fds, _ := os.ReadDir(filepath.Join(proc, "fd")) // fails for another user's process, which is not part of the node
	return slices.ContainsFunc(fds, func(fd os.DirEntry) bool {
		file, err := os.Readlink(filepath.Join(proc, "fd", fd.Name()))
		return err == nil && strings.HasPrefix(file, n.dir+"/")
	})
}

func signal(pids []int, s syscall.Signal) (err error) {
	for _, pid := range pids {
		if e := syscall.Kill(pid, s); e != nil && !errors.Is(e, syscall.ESRCH) {
			err = errors.Join(err, fmt.Errorf("process %d: %w", pid, e))
		}
	}
	return err
}

// Kill simulates a power loss by killing all of the node's processes at once.
func (n *Node) Kill() error {
	for range 10 { // repeat to catch processes started in the meantime
		_, all, err := n.processes()
		if err != nil || len(all) == 0 {
			return err
		}
		if err := errors.Join(signal(all, syscall.SIGSTOP), signal(all, syscall.SIGKILL)); err != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond) // give the processes time to exit
	}
	return fmt.Errorf("processes of %s do not end", n.dir)
}

// Stop freezes all of the node's processes with SIGSTOP.
func (n *Node) Stop() error { return n.freeze(false) }

// Cut simulates a network partition by freezing only the node's main process. The node's jobs keep running.
func (n *Node) Cut() error { return n.freeze(true) }

func (n *Node) freeze(agentOnly bool) error {
	agent, all, err := n.processes()
	if err != nil {
		return err
	}
	if agentOnly {
		all = slices.DeleteFunc(all, func(pid int) bool { return pid != agent })
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stopped = append(n.stopped, all...)
	return signal(all, syscall.SIGSTOP)
}

// slice is the interval at which a slowed node alternates between running and stopped.
const slice = 50 * time.Millisecond

// Slow halves the CPU time of all of the node's processes.
func (n *Node) Slow() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.slow != nil {
		return nil
	}
	quit := make(chan struct{})
	n.slow = quit
	n.slowed.Go(func() {
		turn := time.NewTicker(slice)
		defer turn.Stop()
		for still := false; ; {
			select {
			case <-quit:
				return
			case <-turn.C:
			}
			_, all, err := n.processes()
			if still = !still; err != nil || !still {
				_ = signal(all, syscall.SIGCONT) // some may have exited
				continue
			}
			_ = signal(all, syscall.SIGSTOP)
		}
	})
	return nil
}

// spare is the number of bytes that Fill leaves free.
const spare = 1 << 20

// Fill fills the file system that holds the data directory. It refuses to fill the root file system, which other
// programs need.
func (n *Node) Fill() error {
	var own, root syscall.Stat_t
	free, err := system.Free(n.dir)
	if err := errors.Join(syscall.Stat(n.dir, &own), syscall.Stat("/", &root), err); err != nil {
		return err
	}
	if own.Dev == root.Dev {
		return entropy.Errorf(entropy.CodeInvalid, "%s is on the disk of the whole system, which is not filled", n.dir).
			WithHint("put the node's data on a file system of its own")
	}
	name := filepath.Join(n.dir, ".filled")
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	n.mu.Lock()
	n.filled = name
	n.mu.Unlock()
	return errors.Join(unix.Fallocate(int(f.Fd()), 0, 0, max(free-spare, 1)), f.Close())
}

// Heal undoes all faults and restarts the node if it is not running.
func (n *Node) Heal() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.slow != nil {
		close(n.slow)
		n.slowed.Wait()
		n.slow = nil
		if _, all, err := n.processes(); err == nil {
			n.stopped = append(n.stopped, all...)
		}
	}
	if n.filled != "" {
		os.Remove(n.filled)
		n.filled = ""
	}
	err := signal(n.stopped, syscall.SIGCONT)
	n.stopped = nil
	agent, _, looked := n.processes()
	if err = errors.Join(err, looked); err != nil || agent != 0 {
		return err
	}
	return n.start()
}

// start restarts the node's main process with its original arguments, environment and working directory.
func (n *Node) start() error {
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(n.argv[0], n.argv[1:]...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = n.env, n.cwd, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s again: %w", n.dir, err)
	}
	go cmd.Wait() //nolint:errcheck // it outlives this program
	return nil
}
