// Package runas is by whom a job runs at a worker that may choose: which account, what
// it finds in its environment, and how the worker touches files that such an account
// controls without lending it the worker's rights.
package runas

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Account is by whom a job runs. The zero value is the worker's own account.
type Account struct {
	UID    int    `json:"uid,omitempty"` // never 0, but for the worker's own
	GID    int    `json:"gid,omitempty"`
	Groups []int  `json:"groups,omitempty"` // beside GID
	Name   string `json:"name,omitempty"`
	Home   string `json:"home,omitempty"` // "" means that it has none
	Shell  string `json:"shell,omitempty"`
	// Own asks for a user and a group that no other job has while this one runs; a [Pool]
	// lends them.
	Own bool `json:"own,omitempty"`
}

// Worker reports whether the account is the worker's own.
func (a *Account) Worker() bool { return a.UID == 0 && !a.Own }

// String returns "uid:gid".
func (a *Account) String() string { return fmt.Sprintf("%d:%d", a.UID, a.GID) }

// Credential is what a process of the account is started with; nil for the worker's own.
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

// Do runs f with the account's rights on files: what the account cannot open, f cannot. Only
// what f does in its own goroutine is meant.
func (a *Account) Do(f func() error) error {
	if a.UID == 0 {
		return f()
	}
	runtime.LockOSThread() // what follows is about this thread; one that cannot go back ends with the goroutine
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

// errRights says that the kernel did not do what it was asked to. It returns no error then.
var errRights = errors.New("the kernel did not change the thread's credentials")

func (a *Account) take() error {
	if err := unix.Setgroups(a.Groups); err != nil { // of this thread alone, unlike package syscall's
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
