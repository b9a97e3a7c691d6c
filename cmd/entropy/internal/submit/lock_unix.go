//go:build unix

package submit

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// lockFile waits for the file's exclusive lock, which lasts until the file is closed.
func lockFile(f *os.File) error {
	for {
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
