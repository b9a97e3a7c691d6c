package userdb

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/mnt"

const nscdDir = "/var/run/nscd"

// hostNamespace is the mount namespace that this process started in; nil until it is needed.
var hostNamespace atomic.Pointer[os.File]

// host returns the namespace that this process started in. The calling thread must be in it.
func host() (Namespace, error) {
	if hostNamespace.Load() == nil {
		f, err := os.Open(threadNamespace)
		if err != nil {
			return 0, err
		}
		hostNamespace.CompareAndSwap(nil, f)
	}
	return Namespace(hostNamespace.Load().Fd()), nil
}

// Within calls f in the namespace. Unless that is 0, the caller must stay locked to its thread for good: afterwards, the
// thread has its own umask, and its working directory is the root.
func (n Namespace) Within(f func() error) error {
	if n == 0 {
		return f()
	}
	back, err := host()
	if err == nil {
		err = cmp.Or(unix.Unshare(unix.CLONE_FS), unix.Setns(int(n), unix.CLONE_NEWNS))
	}
	if err != nil {
		return fmt.Errorf("enter a mount namespace: %w", err)
	}
	defer func() {
		if err := unix.Setns(int(back), unix.CLONE_NEWNS); err != nil {
			panic(fmt.Errorf("return to the host's mount namespace: %w", err)) // later jobs would start in the wrong one
		}
	}()
	return f()
}

// Do is like [Namespace.Within] for any goroutine.
func (n Namespace) Do(f func() error) error {
	if n == 0 {
		return f()
	}
	var t thread
	select {
	case t = <-idleThreads:
	default:
		t = make(thread)
		go t.serve()
		if err := t.call(probe); err != nil {
			close(t)
			return err
		}
	}
	err := t.call(func() error { return n.Within(f) })
	select {
	case idleThreads <- t:
	default:
		close(t)
	}
	return err
}

// thread runs functions on an OS thread that no other goroutine uses. Closing it ends that thread.
type thread chan func()

// idleThreads are reused, because a process at its task limit cannot replace a thread that has ended.
var idleThreads = make(chan thread, 256)

func (t thread) serve() {
	runtime.LockOSThread()
	for f := range t {
		f()
	}
}

func (t thread) call(f func() error) error {
	done := make(chan error)
	t <- func() { done <- f() }
	return <-done
}

// Derive returns a copy of the namespace, which receives its mounts but passes none back. It calls fill inside the
// copy. The caller must close the result.
func (n Namespace) Derive(fill func(Namespace) error) (derived Namespace, err error) {
	base, err := host()
	if err != nil {
		return 0, err
	}
	err = cmp.Or(n, base).Do(func() (err error) {
		if derived, err = separate(); err != nil {
			return err
		}
		if err = fill(derived); err != nil {
			unix.Close(int(derived))
			derived = 0
		}
		return err
	})
	return derived, err
}

// separate moves the calling thread into a copy of its namespace, from which no mount propagates back.
func separate() (Namespace, error) {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return 0, sysctlLimit("create a mount namespace", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return 0, fmt.Errorf("separate the jobs' mounts from the host's: %w", err)
	}
	fd, err := unix.Open(threadNamespace, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return Namespace(max(fd, 0)), err
}

// withinHost calls f in the host's namespace, and returns there even if f leaves it.
func withinHost(f func() error) error {
	n, err := host()
	if err != nil {
		return err
	}
	return n.Within(f)
}

// probe checks that the calling thread can switch namespaces. After an error, the thread must not be used.
func probe() error {
	before, err := os.Stat("/")
	if err != nil {
		return err
	}
	return withinHost(func() error {
		if after, err := os.Stat("/"); err != nil || os.SameFile(before, after) {
			return err
		}
		return errors.New("jobs would leave the worker's chroot")
	})
}

// sysctlLimit reports the failure of a call that a sysctl limits. It hides the errno, which would look like a passing
// shortage of disk space or descriptors, so that no job waits for it to end.
func sysctlLimit(action string, err error) error { return errors.New(action + ": " + err.Error()) }

// view is a mount namespace for jobs. It receives mounts from the host, but passes none back.
type view struct {
	fd      Namespace
	mounted [2]*os.File // the table files that cover Files
	users   int
	origin  string // the hostState that it was copied from
}

// stale reports whether the host may have changed in a way that has not reached n, which may be nil.
func (n *view) stale() bool { return n == nil || n.origin == "" || n.origin != hostState() }

// hostState describes the parts of the host that a view does not follow: the mounts whose parent is not shared, and
// nscd's directory. It returns "" after an error.
func hostState() string {
	mounts, err := os.ReadFile("/proc/thread-self/mountinfo")
	if err != nil {
		return ""
	}
	lines, shared := strings.Split(string(mounts), "\n"), map[string]bool{}
	for _, line := range lines {
		fields, _, _ := strings.Cut(line, " - ")
		id, _, _ := strings.Cut(fields, " ")
		shared[id] = strings.Contains(fields, " shared:")
	}
	var nscd unix.Stat_t
	_ = unix.Stat(nscdDir, &nscd) // most hosts have none
	state := fmt.Appendln(nil, nscd.Ino)
	for _, line := range lines {
		_, rest, _ := strings.Cut(line, " ")
		if parent, _, _ := strings.Cut(rest, " "); !shared[parent] {
			state = append(state, line...)
		}
	}
	return string(state)
}

// newView copies the host's namespace. It has the requirements of [Namespace.Within].
func newView() (*view, error) {
	n := &view{origin: hostState()}
	return n, withinHost(func() (err error) {
		if n.fd, err = separate(); err != nil {
			return err
		}
		// The C library would accept nscd's answer that the account does not exist.
		if err = unix.Mount("entropy", nscdDir, "tmpfs", unix.MS_RDONLY, ""); err == nil || err == unix.ENOENT {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, "") // so that derived namespaces get new copies of Files
		}
		if err != nil {
			unix.Close(int(n.fd))
			return fmt.Errorf("prepare the jobs' mounts: %w", err)
		}
		return nil
	})
}

// mount covers Files[i] with a table's current file. It has the requirements of [Namespace.Within].
func (n *view) mount(i int, t *table) error {
	return n.fd.Within(func() error {
		if n.mounted[i] != nil {
			_ = unix.Unmount(t.host, unix.MNT_DETACH) // the kernel has done so if the host's file was replaced
			n.mounted[i] = nil
		}
		if err := unix.Mount(t.path, t.host, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("mount a copy of %s: %w", t.host, err)
		}
		n.mounted[i] = t.file
		return nil
	})
}
