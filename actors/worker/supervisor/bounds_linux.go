package supervisor

import (
	"encoding/json"
	"errors"
	"os"
	"os/signal"
	"runtime"

	"golang.org/x/sys/unix"
)

// becomeTame sets no_new_privs on this thread, so that the programs it starts cannot gain privileges.
func becomeTame() { _ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) }

// dropInheritable empties this thread's inheritable capabilities, the only set that survives a change of user.
func dropInheritable() {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if unix.Capget(&header, &data[0]) == nil && data[0].Inheritable|data[1].Inheritable != 0 {
		data[0].Inheritable, data[1].Inheritable = 0, 0
		_ = unix.Capset(&header, &data[0]) // dropping is always allowed
	}
}

// bind lowers this process's rlimits for its next child to inherit, and returns a function that restores them.
func (w *warden) bind(b *bounds) (undo func()) {
	var was [3]unix.Rlimit
	set := func(i, resource int, to uint64, hard bool) {
		if unix.Prlimit(0, resource, nil, &was[i]) != nil {
			return
		}
		now := was[i]
		if now.Cur = min(to, now.Max); hard {
			now.Max = now.Cur
		}
		_ = unix.Prlimit(0, resource, &now, nil) // lowering is always allowed
	}
	if b.Tame {
		set(0, unix.RLIMIT_CORE, 0, false)
	}
	if b.FileSize > 0 {
		set(1, unix.RLIMIT_FSIZE, b.FileSize, w.hard)
	}
	if b.Processes > 0 {
		set(2, unix.RLIMIT_NPROC, b.Processes, w.hard)
	}
	return func() {
		for i, resource := range []int{unix.RLIMIT_CORE, unix.RLIMIT_FSIZE, unix.RLIMIT_NPROC} {
			if was[i] != (unix.Rlimit{}) {
				_ = unix.Prlimit(0, resource, &was[i], nil)
			}
		}
	}
}

// mayRaise reports whether this process can raise its hard limits. It tests with RLIMIT_LOCKS, which Linux has
// ignored since 2.4.
func mayRaise() bool {
	var was unix.Rlimit
	if unix.Prlimit(0, unix.RLIMIT_LOCKS, nil, &was) != nil || was.Max == 0 {
		return false
	}
	lower := unix.Rlimit{Cur: min(was.Cur, was.Max-1), Max: was.Max - 1}
	return unix.Prlimit(0, unix.RLIMIT_LOCKS, &lower, nil) == nil && unix.Prlimit(0, unix.RLIMIT_LOCKS, &was, nil) == nil
}

// tame reports whether this thread has no_new_privs set.
func tame() bool {
	n, err := unix.PrctlRetInt(unix.PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0)
	return err == nil && n == 1
}

// subject is the test process of [Engine.Try]. It prints its limits, and then allocates the given number of bytes.
func subject(take int) error {
	signal.Ignore(unix.SIGXFSZ)
	var size unix.Rlimit
	if err := unix.Prlimit(0, unix.RLIMIT_FSIZE, nil, &size); err != nil {
		return err
	}
	fd, err := unix.MemfdCreate("trial", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	found := Found{UID: os.Geteuid(), Tame: tame(), FileSize: errors.Is(unix.Ftruncate(fd, trialFileSize+1), unix.EFBIG), Firm: size.Max == trialFileSize}
	if err := json.NewEncoder(os.Stdout).Encode(found); err != nil {
		return err
	}
	b := make([]byte, take)
	for i := 0; i < len(b); i += os.Getpagesize() {
		b[i] = 1
	}
	runtime.KeepAlive(b)
	return nil
}
