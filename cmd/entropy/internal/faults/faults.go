// Package faults does to the processes of a node of the fabric what happens to real
// machines: it takes their power, stands them still, cuts them off, slows them down, fills
// their disk. Everything it did it can undo.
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

// process is one of /proc.
type process struct {
	pid, parent int
	state       byte
	argv        []string
}

// Node is a worker or a control plane on this machine, known by its data directory.
type Node struct {
	dir string
	log string // where its output goes once it was started again

	mu      sync.Mutex
	argv    []string // of its agent, and how that was started
	env     []string
	cwd     string
	stopped []int // processes that stand still
	slow    chan struct{}
	slowed  sync.WaitGroup
	filled  string
}

// Find finds the processes of the node with a data directory. CodeNotFound when it does not
// run, CodeForbidden when it is somebody else's.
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

// roles are the commands by which the fabric's own programs are known.
var roles = []string{"worker", "control", "up", "supervisor"}

func fields(b []byte) []string { return strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00") }

// processes returns the agent, 0 when there is none, and all processes of the node: programs
// of the fabric that name its directory or have a file open there, and what they started.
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
			continue // an editor, say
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

// read reads what /proc says of a process that lives.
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

// named reports whether the command line of a process names the directory, or what is in it.
func (n *Node) named(proc string, args []string) bool {
	cwd, _ := os.Readlink(filepath.Join(proc, "cwd")) // somebody else's cannot be read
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
	fds, _ := os.ReadDir(filepath.Join(proc, "fd")) // somebody else's cannot be read, and is none of ours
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

// Kill ends everything at once, as a power cut does.
func (n *Node) Kill() error {
	for range 10 { // what was started meanwhile goes, too
		_, all, err := n.processes()
		if err != nil || len(all) == 0 {
			return err
		}
		if err := errors.Join(signal(all, syscall.SIGSTOP), signal(all, syscall.SIGKILL)); err != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond) // until the kernel has buried them
	}
	return fmt.Errorf("processes of %s do not end", n.dir)
}

// Stop lets everything stand still.
func (n *Node) Stop() error { return n.still(false) }

// Cut lets nobody hear the node: its agent stands still, and its jobs go on.
func (n *Node) Cut() error { return n.still(true) }

func (n *Node) still(agentOnly bool) error {
	agent, all, err := n.processes()
	if err != nil {
		return err
	}
	if agentOnly {
		all = []int{agent}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stopped = append(n.stopped, all...)
	return signal(all, syscall.SIGSTOP)
}

// slice is how long a slow node runs and stands still in turns.
const slice = 50 * time.Millisecond

// Slow gives everything half of its processor time.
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
				_ = signal(all, syscall.SIGCONT) // who has ended needs none
				continue
			}
			_ = signal(all, syscall.SIGSTOP)
		}
	})
	return nil
}

// spare is what a full disk has left, in bytes.
const spare = 1 << 20

// Fill fills the disk that the node's directory is on. It is refused for the disk of the
// whole system, which others need.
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

// Heal undoes everything: it starts the node again if it does not run.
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

// start starts the agent as it was started.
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
