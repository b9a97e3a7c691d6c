package hostcheck

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

const diskSize = "size=2g"

// mount mounts a separate file system on a directory.
func (l *lab) mount(name string) {
	dir := filepath.Join(l.Dir, name)
	must(l.T, os.Mkdir(dir, 0o700))
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("%s,mode=700,uid=%d", diskSize, testbed.Nobody)); err != nil {
		testenv.Missing(l, "cannot mount a tmpfs: %v", err)
	}
	l.Cleanup(func() { must(l.T, syscall.Unmount(dir, syscall.MNT_DETACH)) })
}

// fill shrinks a file system and fills the rest of it.
func (l *lab) fill(name string) (undo func()) {
	dir := filepath.Join(l.Dir, name)
	var fs syscall.Statfs_t
	must(l.T, syscall.Statfs(dir, &fs))
	const rest = 8 << 20
	must(l.T, syscall.Mount("", dir, "", syscall.MS_REMOUNT, fmt.Sprintf("size=%d", (fs.Blocks-fs.Bfree)*uint64(fs.Bsize)+rest)))
	if os.WriteFile(dir+"/filler", make([]byte, 2*rest), 0o600) == nil {
		l.Fatal("the disk is not full")
	}
	return func() {
		must(l.T, os.Remove(dir+"/filler"))
		must(l.T, syscall.Mount("", dir, "", syscall.MS_REMOUNT, diskSize))
	}
}

// exhaust lowers the given processes' soft limit on a resource, such as "nofile", to 1.
func (l *lab) exhaust(resource string, pids ...int) (undo func()) {
	var restore string
	for _, pid := range pids {
		was := strings.TrimSpace(l.Sh("prlimit --pid %d --%s --output SOFT --noheadings; prlimit --pid %[1]d --%[2]s=1:", pid, resource))
		restore += fmt.Sprintf("prlimit --pid %d --%s=%s: &&", pid, resource, was)
	}
	return func() { l.Sh("%s true", restore) }
}

// supervisor returns the PIDs of the worker's supervisor and of the jobs' parent process.
func (l *lab) supervisor() (pids []int) {
	for field := range strings.FieldsSeq(l.Sh("p=$(cat worker/*/supervisor.lock); echo $p; pgrep -P $p")) {
		pid, err := strconv.Atoi(field)
		must(l.T, err)
		pids = append(pids, pid)
	}
	return pids
}

// TestShortages finishes some jobs and starts others while the control plane, and then a worker, has run out of each
// resource. Every job must have its complete output and the correct outcome.
func TestShortages(t *testing.T) {
	testenv.Root(t, "mount small file systems")
	testenv.Program(t, "prlimit")
	testenv.Program(t, "pgrep")
	l := newLab(t)
	l.mount("control")
	l.mount("worker")
	l.Sh("mkdir -m 700 worker/worker-state; ln -s $PWD/supervisor.log worker/worker-state/") // keep the log off the disk that will be full
	plane, _ := l.control("")
	control, agent := plane.Pid(), l.worker().Pid()
	logs := func() string { return l.Read("control.log") + l.Read("worker.log") + l.Read("supervisor.log") }
	const lines, notUploaded, inMemory, notStarted = 30000, "cannot upload yet", "output waits in memory", "waits to start"
	const printed = ".printed" // a file suffix, not a log message: without descriptors, the supervisor may not see the job end
	for i, c := range []struct {
		name   string
		starve func() (undo func())
		signal string // log text that shows that the shortage keeps the job from finishing; "" if it finishes anyway
		starts bool   // another job is submitted meanwhile
	}{
		{"control-descriptors", func() func() { return l.exhaust("nofile", control) }, notUploaded, false},
		{"control-disk", func() func() { return l.fill("control") }, notUploaded, false},
		{"control-processes", func() func() { return l.exhaust("nproc", control) }, "", false},
		{"agent-descriptors", func() func() { return l.exhaust("nofile", agent) }, notUploaded, false},
		{"supervisor-descriptors", func() func() { return l.exhaust("nofile", l.supervisor()...) }, printed, true},
		{"parent-descriptors", func() func() { return l.exhaust("nofile", l.supervisor()[1]) }, "", true},
		{"worker-disk", func() func() { return l.fill("worker") }, inMemory, false},
		{"worker-processes", func() func() { return l.exhaust("nproc", append(l.supervisor(), agent)...) }, "", true},
	} {
		if testenv.Race && strings.HasSuffix(c.name, "-processes") {
			continue // with the race detector, a program may need a new thread at any time, and Go crashes if it gets none
		}
		t.Log(c.name)
		code, late := i%2*3, c.name+"-late"
		l.submit(c.name, lines, code)
		l.awaitFile(c.name + ".started")
		l.Sh("touch %s.go", late)
		awaitLine := func(text, job string) {
			await.Until(t, text+" of "+job, func() bool { return hasLine(logs(), text, job) })
		}
		undo := c.starve()
		l.Sh("touch %s.go", c.name)
		switch c.signal {
		case "":
			l.verify(c.name, lines, code)
		case printed:
			l.awaitFile(c.name + printed)
		default:
			awaitLine(c.signal, c.name)
		}
		if c.starts {
			l.submit(late, lines, 0)
			awaitLine(notStarted, late)
		}
		undo()
		l.verify(c.name, lines, code)
		if c.starts {
			l.verify(late, lines, 0)
		}
	}
}

func (l *lab) awaitFile(name string) {
	await.Until(l, name, func() bool { _, err := os.Stat(filepath.Join(l.Dir, name)); return err == nil })
}

func hasLine(log, text, job string) bool {
	for line := range strings.Lines(log) {
		if strings.Contains(line, text) && strings.Contains(line, job) {
			return true
		}
	}
	return false
}
