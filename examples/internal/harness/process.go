package harness

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Process is one line of the process table.
type Process struct {
	PID, Parent int
	Command     string // argv, joined by spaces
	Dir         string // its working directory
	Environ     string
	state       byte
}

// prSetChildSubreaper is PR_SET_CHILD_SUBREAPER of <linux/prctl.h>.
const prSetChildSubreaper = 36

// AdoptOrphans makes this process the parent of every descendant whose own parent dies, including daemons. Everything
// that a demo starts thus remains its descendant and cannot be left running unnoticed.
func AdoptOrphans() error {
	if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, prSetChildSubreaper, 1, 0); errno != 0 {
		return fmt.Errorf("become the parent of orphans: %w", errno)
	}
	return nil
}

// Descendants returns every living process below this one, parents first. It reaps orphans that have ended, except for
// the given PIDs, which the caller waits for itself.
func Descendants(known []int) ([]Process, error) {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return nil, err
	}
	children := map[int][]Process{}
	for _, d := range dirs {
		if p, ok := readProcess(d); ok {
			children[p.Parent] = append(children[p.Parent], p)
		}
	}
	self := os.Getpid()
	var out []Process
	for queue := []int{self}; len(queue) > 0; queue = queue[1:] {
		for _, p := range children[queue[0]] {
			if p.state == 'Z' || p.state == 'X' {
				if p.Parent == self && !slices.Contains(known, p.PID) {
					syscall.Wait4(p.PID, nil, syscall.WNOHANG, nil)
				}
				continue
			}
			p.readDetails() // only for descendants, to keep the scan fast
			out = append(out, p)
			queue = append(queue, p.PID)
		}
	}
	return out, nil
}

// readProcess reads a process's stat file. It returns false if the process has exited.
func readProcess(dir string) (Process, bool) {
	stat, err := os.ReadFile(filepath.Join(dir, "stat"))
	end := bytes.LastIndexByte(stat, ')') // the command name may itself contain ')'
	if err != nil || end < 0 {
		return Process{}, false
	}
	fields := strings.Fields(string(stat[end+1:]))
	if len(fields) < 2 {
		return Process{}, false
	}
	p := Process{state: fields[0][0]}
	p.PID, _ = strconv.Atoi(filepath.Base(dir))
	p.Parent, _ = strconv.Atoi(fields[1])
	return p, true
}

// readDetails reads the process's command line, working directory and environment. They stay empty if it has exited.
func (p *Process) readDetails() {
	dir := filepath.Join("/proc", strconv.Itoa(p.PID))
	argv, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
	p.Command = strings.TrimSpace(string(bytes.ReplaceAll(argv, []byte{0}, []byte{' '})))
	p.Dir, _ = os.Readlink(filepath.Join(dir, "cwd"))
	environ, _ := os.ReadFile(filepath.Join(dir, "environ"))
	p.Environ = string(environ)
}
