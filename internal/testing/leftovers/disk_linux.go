package leftovers

import (
	"errors"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// SmallDisk mounts a file system of the given size, such as "4m", until the test ends. It makes the test an integration test.
func SmallDisk(t testing.TB, size string) string {
	t.Helper()
	testenv.Root(t, "mount a small file system")
	dir := t.TempDir()
	err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size)
	if errors.Is(err, syscall.EPERM) {
		testenv.Missing(t, "mounting a small file system is not permitted here")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}
