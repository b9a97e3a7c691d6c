package supervisor

import (
	"os"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// resources is the number of resource limits in Linux.
const resources = 16

// inheritanceFor returns the umask and limits that jobs should inherit from this process, and whether the supervisor
// is unable to apply them.
func inheritanceFor(h Hello) (in *Inheritance, impossible bool) {
	if in = inheritanceOf(os.Getpid()); in == nil {
		return nil, false
	}
	if h.Ceiling == nil || len(*h.Ceiling) != resources {
		return nil, true
	}
	// Go raises its own soft limit on open files and restores it in children, so read the original from a child.
	if out, err := exec.Command("/bin/sh", "-c", "ulimit -Sn").Output(); err == nil {
		if n, err := strconv.ParseUint(strings.TrimSpace(string(out)), 10, 64); err == nil {
			in.Limits[unix.RLIMIT_NOFILE].Soft = n
		}
	}
	for i, l := range in.Limits {
		impossible = impossible || l.Hard > (*h.Ceiling)[i]
	}
	return in, impossible
}

// inheritanceOf returns the umask and limits of a process; nil if they cannot be read.
func inheritanceOf(pid int) *Inheritance {
	umask, ok := octalField("/proc/"+strconv.Itoa(pid)+"/status", "Umask:")
	limits := limitsOf(pid)
	if !ok || limits == nil {
		return nil
	}
	return &Inheritance{Umask: umask, Limits: limits}
}

func limitsOf(pid int) []Limit {
	limits := make([]Limit, resources)
	for i := range limits {
		var l unix.Rlimit
		if unix.Prlimit(pid, i, nil, &l) != nil {
			return nil
		}
		limits[i] = Limit{Soft: l.Cur, Hard: l.Max}
	}
	return limits
}

// octalField reads the named octal field from a file in /proc, and reports whether it succeeded.
func octalField(path, name string) (int, bool) {
	b, err := os.ReadFile(path)
	_, rest, found := strings.Cut(string(b), "\n"+name)
	text, _, _ := strings.Cut(rest, "\n")
	n, perr := strconv.ParseInt(strings.TrimSpace(text), 8, 32)
	return int(n), err == nil && found && perr == nil
}

// ownCeiling returns the highest hard limits that this process can give to a child.
func ownCeiling() (ceiling []uint64) {
	unlimited := privileged()
	for _, l := range limitsOf(0) {
		if unlimited {
			l.Hard = unix.RLIM_INFINITY
		}
		ceiling = append(ceiling, l.Hard)
	}
	return ceiling
}

// privileged reports whether this process may raise hard limits. Unlike mayRaise, it changes
// no limit to find out.
func privileged() bool {
	var data [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0])
	return err == nil && data[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// adopt applies the limits to this process, so that its next children inherit them.
func (in *Inheritance) adopt() {
	if in == nil {
		return
	}
	for i, l := range in.Limits {
		var now unix.Rlimit
		if unix.Prlimit(0, i, &unix.Rlimit{Cur: l.Soft, Max: l.Hard}, nil) != nil && unix.Prlimit(0, i, nil, &now) == nil {
			_ = unix.Prlimit(0, i, &unix.Rlimit{Cur: min(l.Soft, now.Max), Max: now.Max}, nil) // get as close as allowed
		}
	}
}
