package tree

import (
	"golang.org/x/sys/unix"
)

// clone makes a copy that shares its blocks with the original, as APFS can, and reports whether it succeeded.
func clone(from, to string) bool { return unix.Clonefile(from, to, unix.CLONE_NOFOLLOW) == nil }
