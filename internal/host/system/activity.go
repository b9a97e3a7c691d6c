package system

// Activity is what a process is doing at one moment. It is known only on Linux.
type Activity struct {
	Name   string
	Busy   bool   // a thread is running, or waits for a CPU or a disk
	Pipe   uint64 // the inode of the pipe that is its standard input, or 0
	Unread int    // the bytes in that pipe
}

// ActivityOf returns what a process is doing. Pipe and Unread need the rights of the process's account.
func ActivityOf(pid int) Activity { return activityOf(pid) }

// Failed reports whether a process that has ended, and was not reaped, is known to have failed. It needs the rights of the
// process's account.
func Failed(pid int) bool { return failed(pid) }
