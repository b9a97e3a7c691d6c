package pristine

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

func setNoDump(dir *os.File) error {
	const noDump = 0x40
	flags, err := unix.IoctlGetUint32(int(dir.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(int(dir.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noDump))
}

func setAttribute(name, value string) func(*os.File) error {
	return func(dir *os.File) error { return unix.Fsetxattr(int(dir.Fd()), name, []byte(value), 0) }
}

// proves W-6: every modification of a directory is detected, even within one tick of a coarse clock.
func TestReuseCarriesNothingOver(t *testing.T) {
	const readOnlyACL = "\x02\x00\x00\x00" + "\x01\x00\x04\x00\xff\xff\xff\xff" + "\x04\x00\x00\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"
	for name, touch := range map[string]func(*os.File) error{
		"file":               func(dir *os.File) error { return os.WriteFile(dir.Name()+"/x", nil, 0o600) },
		"mode":               func(dir *os.File) error { return dir.Chmod(0o717) },
		"removal":            func(dir *os.File) error { return os.Remove(dir.Name()) },
		"extended attribute": setAttribute("user.note", "x"),
		"default ACL":        setAttribute("system.posix_acl_default", readOnlyACL),
		"inode flag":         setNoDump,
	} {
		for _, clock := range []string{"native", "coarse"} {
			t.Run(name+"/"+clock, func(t *testing.T) {
				path := t.TempDir()
				dir, err := os.Open(path)
				if err != nil {
					t.Fatal(err)
				}
				defer dir.Close()
				m := New(path, 0, clock == "native" && Precise(path))
				if !m.Holds(path) {
					t.Fatal("an untouched directory counts as changed")
				}
				if err := touch(dir); unsupported(err) {
					t.Skip(err)
				} else if err != nil {
					t.Fatal(err)
				}
				if now, _ := statusOf(path); clock == "coarse" {
					m.status.modified, m.status.changed = now.modified, now.changed
				}
				if m.Holds(path) {
					t.Error("the change was not noticed")
				}
			})
		}
	}
}

// proves W-6: files that existed before the Mark was created count as a modification.
func TestFilledBefore(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/x", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if m := New(dir, 0, true); m.Holds(dir) {
		t.Error("a directory with a file counts as empty")
	}
}

// A signal makes Linux return only the first entries of a directory, which may be "." and "..".
func TestSignalsHideNoEntries(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var signals sync.WaitGroup
	var done atomic.Bool
	defer signals.Wait()
	defer done.Store(true)
	process, thread := os.Getpid(), unix.Gettid()
	signals.Go(func() {
		for !done.Load() {
			unix.Tgkill(process, thread, unix.SIGURG)
			runtime.Gosched()
		}
	})
	for range 20 { // the order of entries may depend on their names
		dir := t.TempDir()
		if err := errors.Join(os.Chmod(dir, 0o700), os.WriteFile(filepath.Join(dir, filepath.Base(dir)), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		for range 200 {
			if m := New(dir, 0, true); Empty(dir) || m.Holds(dir) {
				t.Fatal("a directory with a file counts as empty")
			}
		}
	}
}
