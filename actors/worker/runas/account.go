// Package runas lets a privileged worker run jobs under other accounts. It looks up accounts, allocates per-job user
// IDs, and lets the worker access a job's files with the job's permissions rather than its own.
package runas

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Account is the operating system account that a job runs as. The zero value is the worker's own account.
type Account struct {
	UID    int    `json:"uid,omitempty"` // 0 means the worker's account, not root
	GID    int    `json:"gid,omitempty"`
	Groups []int  `json:"groups,omitempty"` // supplementary groups
	Name   string `json:"name,omitempty"`
	Home   string `json:"home,omitempty"` // home directory; "" if the account has none
	Shell  string `json:"shell,omitempty"`
	// Own requests a UID and GID that no other running job has. A [Pool] allocates them.
	Own bool `json:"own,omitempty"`
	// Allotted marks a user's lasting account, whose UID comes from the control plane and whose home the worker manages.
	// Several jobs may have it at once, so its UID does not identify a job.
	Allotted bool `json:"allotted,omitempty"`
}

// Worker reports whether the account is the worker's own.
func (a *Account) Worker() bool { return a.UID == 0 && !a.Own }

// String returns "uid:gid".
func (a *Account) String() string { return fmt.Sprintf("%d:%d", a.UID, a.GID) }

// Credential returns the credentials for starting a process as the account, or nil for the worker's own.
func (a *Account) Credential() *syscall.Credential {
	if a.UID == 0 {
		return nil
	}
	c := &syscall.Credential{Uid: uint32(a.UID), Gid: uint32(a.GID)}
	for _, g := range a.Groups {
		c.Groups = append(c.Groups, uint32(g))
	}
	return c
}

// Do runs f with the account's file system permissions. They apply only to the calling goroutine.
func (a *Account) Do(f func() error) error {
	if a.UID == 0 {
		return f()
	}
	runtime.LockOSThread() // credentials are per thread; if restoring them fails, the thread stays locked and exits with the goroutine
	own, err := unix.Getgroups()
	if err != nil {
		return fmt.Errorf("switch to user %s: %w", a, err)
	}
	if err = a.take(); err == nil {
		err = f()
	}
	if restore(own) == nil {
		runtime.UnlockOSThread()
	}
	return err
}

// errRights means that setfsuid or setfsgid had no effect. Those calls do not return errors themselves.
var errRights = errors.New("the kernel did not change the thread's credentials")

func (a *Account) take() error {
	if err := unix.Setgroups(a.Groups); err != nil { // affects only this thread, unlike syscall.Setgroups
		return fmt.Errorf("switch to user %s: %w", a, err)
	}
	return setRights(a.UID, a.GID)
}

func restore(groups []int) error {
	if err := setRights(os.Geteuid(), os.Getegid()); err != nil {
		return err
	}
	return unix.Setgroups(groups)
}
