package runas

import "golang.org/x/sys/unix"

// On macOS jobs run by the worker's account: the kernel lends a thread no other user's rights
// on files, without which a worker must not touch what a job's account controls.

func setRights(int, int) error { return errRights }

// CanChange reports whether this process may run others by accounts that are not its own.
func CanChange() bool { return false }

func (p *Pool) setLock(int, int16) error { return ErrNone }

// Access reports, as access(2) does, whether the account may use a file.
func (a *Account) Access(path string, mode uint32) error { return unix.Access(path, mode) }
