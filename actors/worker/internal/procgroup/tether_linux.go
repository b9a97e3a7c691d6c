package procgroup

import "golang.org/x/sys/unix"

// Tether is a pipe that kills a process group when either end is closed; see F_SETSIG in fcntl(2).
type Tether []int

// KillAtExit has the kernel kill a process group when this process ends or closes the tether.
func KillAtExit(group int) (Tether, error) {
	t := make(Tether, 2)
	if err := unix.Pipe2(t, unix.O_CLOEXEC); err != nil {
		return nil, err
	}
	for _, set := range [][2]int{{unix.F_SETOWN, -group}, {unix.F_SETSIG, int(unix.SIGKILL)}, {unix.F_SETFL, unix.O_ASYNC}} {
		for _, fd := range t {
			if _, err := unix.FcntlInt(uintptr(fd), set[0], set[1]); err != nil {
				t.release()
				return nil, err
			}
		}
	}
	return t, nil
}

// Close kills the group.
func (t Tether) Close() {
	for _, fd := range t {
		_ = unix.Close(fd) // nothing was written, so an error loses no data
	}
}

// release closes the tether without killing the group.
func (t Tether) release() {
	for _, fd := range t {
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0) // it cannot fail for an open pipe
	}
	t.Close()
}
