package filelock

import (
	"os"
	"syscall"
	"testing"
)

func TestCloseReleasesAnInheritedLock(t *testing.T) {
	path := t.TempDir() + "/lock"
	lock := func() File {
		f, err := os.Create(path)
		if err == nil {
			err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		}
		if err != nil {
			t.Fatal(err)
		}
		return File{f}
	}
	f := lock()
	inherited, err := syscall.Dup(int(f.Fd())) // shares the lock, as a child's descriptor does
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	lock().Close()
}
